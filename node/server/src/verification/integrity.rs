//! Has SQLite check a database that is restored from a destination.

use std::io;
use std::path::Path;
use std::sync::Arc;

use seawall_host::disk;
use seawall_proto::database_name::DatabaseName;
use seawall_proto::position::Txid;

use super::context::Context;
use super::pace::PacedSource;
use crate::restore::{DestinationSource, IntegrityCheck, RestoreOptions, Silent, When, restore};

/// Restores a state into the scratch directory and has SQLite check it, if that is configured. Returns the problem, if
/// there is one.
pub(super) async fn check(context: &Context, database: &DatabaseName, number: usize, txid: Txid) -> Option<String> {
    let paced = &context.destinations[number];
    let integrity_check = paced.named.verification.integrity_check;
    if integrity_check == IntegrityCheck::None {
        return None;
    }
    let head = context.replica.database(database)?.head;
    let free_space = context.replica.space().own.value;
    if let Some(problem) =
        lacks_space(u64::from(head.page_count) * u64::from(head.page_size), free_space.free, free_space.reserve)
    {
        return Some(problem);
    }
    let name = file_name(number);
    let output = context.scratch.join(&name);
    if let Err(error) = disk::create_directories(&context.scratch).await {
        return Some(format!("no integrity check: {error}"));
    }
    let source = PacedSource {
        inner: DestinationSource::new(Arc::clone(&paced.named.destination), database.clone()),
        pace: Arc::clone(&paced.pace),
    };
    let options = RestoreOptions {
        when: When::Txid(txid),
        force: true,
        integrity_check,
        resume: false,
        parallelism: 2,
        ..RestoreOptions::new(output)
    };
    let restored = restore(&source, &options, &Silent).await;
    if let Err(error) = clear(&context.scratch, &name).await {
        tracing::warn!(%error, "cannot delete the database that an integrity check restored");
    }
    restored.err().map(|error| format!("the integrity check of txid {txid} failed: {error}"))
}

/// The file that the destination with this number restores to, one database at a time. The name is part of no other
/// destination's, so that [`clear`] can tell their files apart.
fn file_name(number: usize) -> String {
    format!("destination-{number}.db")
}

/// Why there is not enough free space to restore a database of this size, if there is not.
fn lacks_space(bytes: u64, free: u64, reserve: u64) -> Option<String> {
    let left = free.saturating_sub(reserve);
    (bytes > left).then(|| {
        format!(
            "no integrity check: the database has {bytes} bytes, but the leader has only {left} free above its reserve"
        )
    })
}

/// Removes what integrity checks left in `scratch` under names that contain `name`.
pub(super) async fn clear(scratch: &Path, name: &str) -> io::Result<()> {
    if !disk::exists(scratch).await? {
        return Ok(());
    }
    for entry in disk::list(scratch).await?.into_iter().filter(|entry| entry.name.contains(name)) {
        match disk::remove_file(&scratch.join(&entry.name)).await {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_database_is_restored_only_into_what_is_free_above_the_reserve() {
        assert_eq!(lacks_space(100, 150, 50), None);
        assert!(lacks_space(101, 150, 50).unwrap().contains("101 bytes, but the leader has only 100"));
        assert!(lacks_space(1, 10, 50).is_some());
    }

    #[tokio::test]
    async fn a_check_leaves_the_files_of_other_destinations_alone() {
        seawall_host::real::install();
        let scratch = tempfile::tempdir().unwrap();
        for name in [file_name(1), file_name(1) + "-wal", file_name(11)] {
            disk::replace_file(&scratch.path().join(name), bytes::Bytes::new()).await.unwrap();
        }
        clear(scratch.path(), &file_name(1)).await.unwrap();
        let left = disk::list(scratch.path()).await.unwrap().into_iter().map(|entry| entry.name);
        assert_eq!(left.collect::<Vec<_>>(), [file_name(11)]);
    }
}
