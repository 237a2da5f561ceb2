//! Whether Seawall's first copy of the databases fits on its disk. Until it does, nothing is backed up.

use std::path::{Path, PathBuf};
use std::time::Duration;

use indicatif::BinaryBytes;
use seawall_host::{disk, local, task, time};
use seawall_replica::consensus::{DatabaseSizes, Replica};
use seawall_replica::space::FreeSpace;

/// How often a running machine looks whether its databases have outgrown a new volume.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// The free bytes with which databases of these `sizes` can be copied, even if they do not compress. Each one passes
/// through the log on its way to its image.
fn needed(sizes: DatabaseSizes, space: FreeSpace) -> u64 {
    sizes.bytes + space.reserve + sizes.largest.saturating_sub(space.lendable())
}

/// Warns if the disk with `data_dir` may be too small for a first copy of these `files`.
pub(super) async fn warn_before_first_copy(replica: &Replica, data_dir: &Path, files: Vec<PathBuf>) {
    let measure = move || files.iter().filter_map(|path| Some(local::stat(path).ok()??.len)).collect::<Vec<u64>>();
    let lengths = task::blocking(measure).await.unwrap_or_default();
    let Some(&largest) = lengths.iter().max() else { return };
    let sizes = DatabaseSizes { count: lengths.len() as u64, bytes: lengths.iter().sum(), largest };
    let space = replica.space().own.value.free_space();
    // The node may have looked before the files were restored.
    let free = disk::space(data_dir).await.map_or(space.free, |now| now.available.min(space.free));
    let needed = needed(sizes, space);
    if free < needed {
        tracing::warn!(
            "too little disk space for the first copy of {} of databases: that takes up to {} in {}, and {} are free. \
             Unless they compress well, nothing is backed up. Enlarge the volume, or put `data-dir` on another one",
            BinaryBytes(sizes.bytes),
            BinaryBytes(needed),
            data_dir.display(),
            BinaryBytes(free)
        );
    }
}

/// Warns once when the databases have grown so much that they could not be copied again, if Seawall's data was lost.
pub(crate) async fn warn_when_outgrown(replica: Replica) {
    loop {
        time::sleep(CHECK_INTERVAL).await;
        let (sizes, space) = (replica.database_sizes(&|_| true), replica.space().own.value);
        let lacking = needed(sizes, space.free_space()).saturating_sub(space.free + space.used);
        if sizes.bytes > 0 && lacking > 0 {
            return tracing::warn!(
                "the databases have grown to {}. After a redeploy on an empty volume of this size, they may not be \
                 backed up: enlarge it by at least {}",
                BinaryBytes(sizes.bytes),
                BinaryBytes(lacking)
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_largest_database_counts_twice_and_may_borrow_from_the_reserve() {
        let space = FreeSpace { free: 0, reserve: 40, destination_limit: 0 };
        let needed = |bytes, largest| needed(DatabaseSizes { count: 2, bytes, largest }, space);
        assert_eq!([needed(30, 30), needed(100, 100), needed(100, 50), needed(100, 1)], [70, 210, 160, 140]);
    }
}
