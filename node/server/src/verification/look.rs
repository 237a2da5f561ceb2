//! What a listing of a destination shows, without proving any object.

use seawall_host::probe::mutant;
use seawall_host::time::Instant;
use seawall_proto::database_name::DatabaseName;
use seawall_proto::object_name::{ObjectName, origin_name};
use seawall_proto::position::{Lineage, Txid};
use seawall_replica::state::DatabaseView;

use super::context::Context;
use super::expected::{Expected, Lost, lost, lost_by_cluster};
use super::rivals::Rivals;
use crate::restore::{
    DestinationSource, Listing, RestoreSource, SearchScope, When, competing_lineages, leads_nowhere, list_names,
};

/// Looks at one database at one destination.
pub(super) struct Look<'a> {
    pub(super) context: &'a Context,
    pub(super) database: &'a DatabaseName,
    /// The destination's number.
    pub(super) number: usize,
}

/// What a look found.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Seen {
    pub(super) lost: Lost,
    /// Whether another cluster uploads the database too; `None` if nothing has changed about that.
    pub(super) has_rival: Option<bool>,
}

impl Look<'_> {
    /// `None` if the destination cannot be listed.
    pub(super) async fn take(&self, rivals: &mut Rivals) -> Option<Seen> {
        let named = &self.context.destinations[self.number].named;
        let Some(view) = self.context.replica.database(self.database) else { return Some(Seen::default()) };
        let all = list_names(&*named.destination, self.database).await.ok()?;
        let listed: Vec<(ObjectName, u64)> =
            all.iter().filter_map(|(name, size)| Some((name.parse().ok()?, *size))).collect();
        let names: Vec<ObjectName> = listed.iter().map(|(name, _)| *name).collect();
        let expected = Expected::at(&view, &named.name);
        let Expected { lineage, watermark, .. } = expected;
        let by_cluster = lost_by_cluster(&names, lineage, self.head());
        let base =
            names.iter().any(|name| name.lineage == lineage && name.base.is_some()) && leads_nowhere(&listed, lineage);
        let own_origin = origin_name(lineage);
        let origin = watermark > Txid::NONE && all.iter().all(|(name, _)| *name != own_origin);
        let mut has_rival = None;
        if rivals.observe(&names, lineage, Instant::now()) {
            let source = DestinationSource::new(named.destination.clone(), self.database.clone());
            let listing =
                if self.is_readable() { source.list(SearchScope::Narrow).await } else { Ok(Listing::default()) };
            // After a failure, the next look must find the change again.
            let listing = listing.inspect_err(|_| *rivals = Rivals::default()).ok()?;
            has_rival = Some(self.rivalry(&source, &listing, &view, rivals).await.is_some());
        }
        Some(Seen { lost: Lost { base, origin, by_cluster, ..lost(&names, &expected) }, has_rival })
    }

    /// The newest transaction that the cluster has.
    pub(super) fn head(&self) -> Txid {
        Txid(self.context.replica.database(self.database).map_or(u64::MAX, |view| view.head.txid))
    }

    /// Says which other clusters have uploaded the database there, if they are in the way of a restore.
    pub(super) async fn rivalry(
        &self,
        source: &dyn RestoreSource,
        listing: &Listing,
        view: &DatabaseView,
        rivals: &Rivals,
    ) -> Option<String> {
        let own = Lineage(view.head.lineage);
        let others: Vec<String> = if self.is_readable() {
            let competing = competing_lineages(source, listing, When::Newest).await.into_iter();
            competing.filter(|description| !description.starts_with(&format!("{own}:"))).collect()
        } else {
            let period = self.context.destinations[self.number].named.verification.interval?;
            let others = rivals.in_the_way(view.origin.parent, period, Instant::now());
            others.iter().map(|other| format!("lineage {other}")).collect()
        };
        (!others.is_empty() && !mutant("other-cluster-not-reported")).then(|| {
            format!(
                "another cluster has also uploaded this database here, or still does, so restores may need --lineage \
                 (see `seawall history`): {}",
                others.join(", ")
            )
        })
    }

    /// Nodes cannot read the origins of every cluster at an encrypted destination, nor any commit times.
    fn is_readable(&self) -> bool {
        self.context.destinations[self.number].named.destination.encryption().is_none()
    }
}
