//! What a listing of a destination shows, without proving any object.

use std::sync::Arc;

use seawall_proto::database_name::DatabaseName;
use seawall_proto::object_name::ObjectName;
use seawall_proto::position::Txid;

use super::context::Context;
use super::expected::{Expected, Lost, lost, lost_by_cluster};
use crate::restore::{SourceObject, reachable};

/// Looks at one database at one destination.
pub(super) struct Look<'a> {
    pub(super) context: &'a Context,
    pub(super) database: &'a DatabaseName,
    /// The destination's number.
    pub(super) number: usize,
}

impl Look<'_> {
    /// What is missing; `None` if the destination cannot be listed.
    pub(super) async fn take(&self) -> Option<Lost> {
        let Some(view) = self.context.replica.database(self.database) else { return Some(Lost::default()) };
        let backup = self.context.backup(self.number, self.database).await.ok()?;
        if !self.context.owns(&backup, &view) {
            return Some(Lost::default());
        }
        let here = Arc::from("");
        let objects: Vec<_> = backup.history().map(|it| SourceObject::listed(&here, it.name, it.size)).collect();
        let names: Vec<ObjectName> = objects.iter().map(|object| object.name).collect();
        let expected = Expected::at(&view, &self.context.destinations[self.number].named.name);
        let is_inherited = |last: &Txid| *last >= expected.inherited;
        let base = expected.inherited > Txid::NONE
            && !reachable(&objects, &|_| true).iter().any(|it| is_inherited(it.txids.end()));
        Some(Lost { base, by_cluster: lost_by_cluster(&names, self.head()), ..lost(&names, &expected) })
    }

    /// The newest transaction that the cluster has.
    pub(super) fn head(&self) -> Txid {
        Txid(self.context.replica.database(self.database).map_or(u64::MAX, |view| view.head.txid))
    }
}
