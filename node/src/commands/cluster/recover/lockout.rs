//! Keeps the nodes that a recovery gives up from writing to destinations, should they return.

use seawall_destination::{Creation, DestinationError, NamedDestination};
use seawall_proto::cluster_uuid::{self, Uuid};
use seawall_proto::object_name::{RECOVERY_MARKS, cluster_of_recovery_mark, recovery_mark_name};
use seawall_replica::consensus::{RecoverError, Survivor, Taken};

use super::REPAIR_OR_REMOVE;
use crate::commands::error::CommandError;

/// The recovery marks that a recovery has to store.
pub(super) struct Lockout<'a> {
    destinations: Vec<&'a NamedDestination>,
    /// The survivor's uuid.
    cluster: Uuid,
    /// That of the last cluster that was recovered from it without the survivor, except for who did it.
    earlier: Option<Uuid>,
    /// The marks that this command has created.
    created: Vec<(&'a NamedDestination, String)>,
}

impl<'a> Lockout<'a> {
    /// Looks for earlier recoveries of the cluster with this uuid.
    pub(super) async fn find(destinations: Vec<&'a NamedDestination>, cluster: Uuid) -> Result<Self, CommandError> {
        let mut earlier = None;
        for named in &destinations {
            let marks = named.destination.list(RECOVERY_MARKS).await.map_err(|error| failure(named, &error))?;
            let given_up = marks.iter().filter_map(|mark| cluster_of_recovery_mark(&mark.name));
            let recovered = given_up.filter_map(|uuid| cluster_uuid::recovered_by(0, uuid));
            earlier = earlier.max(recovered.filter(|uuid| cluster_uuid::continues(uuid, &cluster)).max());
        }
        Ok(Self { destinations, cluster, earlier, created: Vec::new() })
    }

    /// Whether the cluster was recovered before, or somebody began to.
    pub(super) fn has_earlier(&self) -> bool {
        self.earlier.is_some()
    }

    /// Stores the marks, and makes the `survivor` the only member. If that fails, the marks are deleted again.
    pub(super) async fn recover(mut self, survivor: Survivor, taken: &[Taken]) -> Result<(), CommandError> {
        let failure = |error: RecoverError| CommandError::failure(error.to_string());
        let cluster = survivor.uuid_after(self.earlier.unwrap_or(self.cluster)).map_err(failure)?;
        self.store().await?;
        let outcome = survivor.recover(cluster, taken).await;
        // After an I/O error, it may be recovered anyway.
        if outcome.as_ref().is_err_and(|error| !matches!(error, RecoverError::Io(_))) {
            self.undo().await;
        }
        outcome.map_err(failure)
    }

    /// Stores the marks: all of them, or none.
    async fn store(&mut self) -> Result<(), CommandError> {
        let names: Vec<String> = self.earlier.iter().chain([&self.cluster]).map(|it| recovery_mark_name(it)).collect();
        for named in self.destinations.clone() {
            for name in &names {
                match named.destination.create(name, Vec::new()).await {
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
        "not recovered: cannot lock the lost nodes out of the destination {}: {error}. {REPAIR_OR_REMOVE}",
        named.name
    ))
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::sync::Arc;

    use bytes::Bytes;
    use seawall_destination::FileDestination;

    use super::*;

    fn named(above: &Path, name: &str) -> NamedDestination {
        seawall_host::real::install();
        NamedDestination {
            name: name.to_owned(),
            windows: Default::default(),
            retention: Default::default(),
            verification: Default::default(),
            destination: Arc::new(FileDestination::new(&above.join(name).join("backups"))),
        }
    }

    #[tokio::test]
    async fn no_mark_stays_if_one_destination_refuses_its_own() {
        let directory = tempfile::tempdir().unwrap();
        let [working, broken] = ["working", "broken"].map(|name| named(directory.path(), name));
        let mut lockout = Lockout::find(vec![&working, &broken], cluster_uuid::begun_by(1, [7; 6])).await.unwrap();
        seawall_host::disk::replace_file(&directory.path().join("broken"), Bytes::new()).await.unwrap();
        assert!(lockout.store().await.is_err());
        assert_eq!(lockout.created.len(), 1);
        assert!(working.destination.list("").await.unwrap().is_empty());
    }

    #[tokio::test]
    async fn a_recovery_goes_past_the_last_mark_of_its_own_cluster_at_any_destination() {
        let directory = tempfile::tempdir().unwrap();
        let [one, two] = ["one", "two"].map(|name| named(directory.path(), name));
        let after = |count, random| {
            (0..count).fold(cluster_uuid::begun_by(1, random), |uuid, _| cluster_uuid::recovered_by(2, uuid).unwrap())
        };
        let mark = |count| recovery_mark_name(&after(count, [7; 6]));
        // The mark of the survivor's own uuid was deleted.
        for name in [mark(0), mark(2), recovery_mark_name(&after(9, [8; 6])), format!("{}.bak", mark(9))] {
            one.destination.create(&name, Vec::new()).await.unwrap();
        }
        assert!(!Lockout::find(vec![&one, &two], after(3, [7; 6])).await.unwrap().has_earlier());
        let mut lockout = Lockout::find(vec![&one, &two], after(1, [7; 6])).await.unwrap();
        assert_eq!(lockout.earlier.map(|uuid| recovery_mark_name(&uuid)), Some(mark(3)));
        lockout.store().await.unwrap();
        let stored = two.destination.list("").await.unwrap().into_iter().map(|object| object.name);
        assert_eq!(stored.collect::<Vec<_>>(), [mark(1), mark(3)]);
    }
}
