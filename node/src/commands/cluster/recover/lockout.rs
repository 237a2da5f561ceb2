//! Keeps the nodes that a recovery gives up from writing to destinations, should they return.

use std::collections::BTreeSet;

use bytes::Bytes;
use seawall_destination::{Creation, DestinationError, NamedDestination};
use seawall_proto::cluster_uuid::{self, LENGTH, Uuid};
use seawall_proto::object_name::recovery_mark_name;
use seawall_replica::consensus::{RecoverError, Survivor, Taken};

use crate::commands::error::CommandError;

/// How many earlier recoveries of the same nodes are looked for.
const MAX_EARLIER: usize = 100;

/// The recovery marks that a recovery has to store.
pub(super) struct Lockout<'a> {
    destinations: Vec<&'a NamedDestination>,
    /// The survivor's uuid, and then those of the clusters that were recovered from it without the survivor.
    given_up: Vec<Uuid>,
    /// The marks that this command has created.
    created: Vec<(&'a NamedDestination, String)>,
}

impl<'a> Lockout<'a> {
    /// Looks for earlier recoveries of the cluster with this uuid.
    pub(super) async fn find(destinations: Vec<&'a NamedDestination>, cluster: Uuid) -> Result<Self, CommandError> {
        let (mut given_up, mut pending) = (Vec::new(), BTreeSet::from([cluster]));
        while given_up.len() <= MAX_EARLIER
            && let Some(uuid) = pending.pop_first()
        {
            given_up.push(uuid);
            for named in &destinations {
                match named.destination.read(&recovery_mark_name(&uuid), 0, LENGTH as u64).await {
                    Ok(content) => {
                        let next = Uuid::try_from(&content[..]).ok();
                        pending.extend(next.filter(|it| cluster_uuid::continues(it, &uuid) && !given_up.contains(it)));
                    }
                    Err(DestinationError::NotFound { .. } | DestinationError::Refused { .. }) => {}
                    Err(error) => return Err(failure(named, &error)),
                }
            }
        }
        Ok(Self { destinations, given_up, created: Vec::new() })
    }

    /// Whether the cluster was recovered before, or somebody began to.
    pub(super) fn has_earlier(&self) -> bool {
        self.given_up.len() > 1
    }

    /// Stores the marks, and makes the `survivor` the only member. If that fails, the marks are deleted again.
    pub(super) async fn recover(mut self, survivor: Survivor, taken: &[Taken]) -> Result<(), CommandError> {
        let failure = |error: RecoverError| CommandError::failure(error.to_string());
        let cluster = survivor.uuid_after(self.last()).map_err(failure)?;
        self.store(cluster).await?;
        let outcome = survivor.recover(cluster, taken).await;
        // After an I/O error, it may be recovered anyway.
        if outcome.as_ref().is_err_and(|error| !matches!(error, RecoverError::Io(_))) {
            self.undo().await;
        }
        outcome.map_err(failure)
    }

    /// The uuid that the recovered cluster has to continue, so that it replaces all of these.
    fn last(&self) -> Uuid {
        let later = |last: Uuid, next: &Uuid| if cluster_uuid::continues(next, &last) { *next } else { last };
        self.given_up.iter().fold(self.given_up[0], later)
    }

    /// Stores the marks, which name the `recovered` cluster: all of them, or none.
    async fn store(&mut self, recovered: Uuid) -> Result<(), CommandError> {
        let names: Vec<String> = self.given_up.iter().map(|uuid| recovery_mark_name(uuid)).collect();
        for named in self.destinations.clone() {
            for name in &names {
                match named.destination.create(name, vec![Bytes::copy_from_slice(&recovered)]).await {
                    Ok(Creation::Created) => self.created.push((named, name.clone())),
                    Ok(Creation::AlreadyExists) => {}
                    Err(error) => {
                        self.undo().await;
                        return Err(failure(named, &error));
                    }
                }
            }
        }
        Ok(())
    }

    async fn undo(&self) {
        for (named, name) in &self.created {
            if let Err(error) = named.destination.delete(name).await {
                eprintln!("seawall: {error}. If the lost nodes return after all, delete {name} at {}", named.name);
            }
        }
    }
}

fn failure(named: &NamedDestination, error: &DestinationError) -> CommandError {
    CommandError::failure(format!(
        "not recovered: cannot lock the lost nodes out of the destination {}: {error}. Repair it, and run this again",
        named.name
    ))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use seawall_destination::FileDestination;

    use super::*;

    #[tokio::test]
    async fn no_mark_stays_if_one_destination_refuses_its_own() {
        seawall_host::real::install();
        let directory = tempfile::tempdir().unwrap();
        let [working, broken] = ["working", "broken"].map(|name| NamedDestination {
            name: name.to_owned(),
            windows: Default::default(),
            retention: Default::default(),
            verification: Default::default(),
            destination: Arc::new(FileDestination::new(&directory.path().join(name).join("backups"))),
        });
        let old = cluster_uuid::begun_by(1, [7; 6]);
        let new = cluster_uuid::recovered_by(2, old).unwrap();
        let mut lockout = Lockout::find(vec![&working, &broken], old).await.unwrap();
        seawall_host::disk::replace_file(&directory.path().join("broken"), Bytes::new()).await.unwrap();
        assert!(lockout.store(new).await.is_err());
        assert_eq!(lockout.created.len(), 1);
        assert!(working.destination.list("").await.unwrap().is_empty());
    }
}
