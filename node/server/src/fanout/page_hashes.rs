//! Keeps the hashes of a database's pages at a destination, so that another cluster can find out which pages differ from
//! its own, and continue there by uploading only these.

use seawall_destination::Deletion;
use seawall_history::Place;
use seawall_host::time;
use seawall_proto::hash_list::{HASH_BYTES, HASH_LISTS, HashListName};
use seawall_proto::object_name::{Level, ObjectName};
use seawall_proto::position::{Incarnation, Txid};

use super::chore::Chore;
use super::image_source::PageHashes;
use super::merge::create;
use super::sweep::delete_all;
use super::upload::UploadError;
use super::uploader_context::UploaderContext;
use crate::backup::{Backup, Listed};

/// The size in bytes from which a database has hashes at a destination. Smaller ones are uploaded whole in no time.
pub(super) const MIN_DATABASE_BYTES: u64 = 4 << 20;

/// How often to wait for the image of a new database, which may take long to fold.
const ATTEMPTS: u32 = 60;

/// Whether to upload the hashes of a database of this size, if it had `hashed` bytes the last time; 0 if there was none.
/// Besides, new ones come with each snapshot.
pub(super) const fn are_due(database_bytes: u64, hashed: u64) -> bool {
    database_bytes >= MIN_DATABASE_BYTES && database_bytes - database_bytes / 8 > hashed
}

/// The lists of `backup` that are of states of its history.
pub(super) fn lists_of(backup: &Backup) -> impl Iterator<Item = &Listed<HashListName>> {
    backup.hash_lists.iter().filter(|Listed { name: HashListName { state, start, .. }, .. }| {
        let (first, checksum_after) = (Txid(1), state.checksum);
        let snapshot = ObjectName { level: Level::Snapshot, first, last: state.txid, start: *start, checksum_after };
        backup.timeline.place(&snapshot) == Place::History
    })
}

/// The size that the database had when its hashes were last uploaded, in bytes; 0 if they never were.
pub(super) fn last_uploaded(backup: &Backup) -> u64 {
    lists_of(backup).map(|list| list.size / HASH_BYTES * u64::from(list.name.page_size.bytes())).max().unwrap_or(0)
}

/// Begins to upload the hashes of a state, `at_least` or later.
pub(super) fn begin_upload(context: &UploaderContext, incarnation: Incarnation, start: u64, at_least: Txid) -> Chore {
    let own = context.clone();
    Chore::begin(context, async move {
        if let Err(error) = upload(&own, incarnation, start, at_least).await {
            let (database, destination) = (&own.target.database, &own.target.destination);
            tracing::debug!(%database, destination, %error, "cannot upload page hashes before the next snapshot");
        }
    })
}

async fn upload(
    context: &UploaderContext,
    incarnation: Incarnation,
    start: u64,
    at_least: Txid,
) -> Result<(), UploadError> {
    let UploaderContext { limits, images, target, .. } = context;
    let database = &target.database;
    // Wait before taking a turn, so that an image that is behind does not block other databases.
    wait_ready(context, incarnation, at_least).await?;
    let most = limits.destination.windows.upload_bytes;
    let pages = context.log.database(database).map_or(0, |view| view.head.page_count);
    let kib = u32::try_from(most.min(u64::from(pages) * HASH_BYTES) >> 10).unwrap_or(u32::MAX).max(1);
    // Nobody closes these semaphores, so both permits always arrive.
    let Ok(_room) = limits.memory.acquire_many(kib).await else { return Ok(()) };
    let Ok(_turn) = limits.uploads.acquire().await else { return Ok(()) };
    let hashes = images.hashes(database, incarnation, at_least).await.map_err(UploadError::Image)?;
    let PageHashes { state, page_size, bytes, content } = hashes;
    let name = HashListName { state, start, page_size };
    let place = &*limits.destination.destination;
    let created = create(place, &format!("{database}/{name}"), (content, Some(bytes)), most).await;
    created.map_err(UploadError::Image)??;
    if limits.destination.retention.deletion == Deletion::Never {
        return Ok(());
    }
    let listed = place.list(&format!("{database}/{HASH_LISTS}")).await?;
    let is_older = |path: &String| {
        let list = path.strip_prefix(database.as_str()).and_then(|path| path.strip_prefix('/'));
        let list = list.and_then(|list| list.parse::<HashListName>().ok());
        list.is_some_and(|list| (list.start, list.state.txid) < (start, state.txid))
    };
    let older = listed.into_iter().map(|object| object.name).filter(is_older).collect();
    Ok(delete_all((place, &limits.destination.name), database, older).await?)
}

/// Waits until the image has reached `at_least`.
async fn wait_ready(context: &UploaderContext, incarnation: Incarnation, at_least: Txid) -> Result<(), UploadError> {
    let mut backoff = context.options.backoff();
    let mut attempt = 1;
    while let Err(error) = context.images.wait_ready(&context.target.database, incarnation, at_least).await {
        if attempt == ATTEMPTS {
            return Err(UploadError::Image(error));
        }
        attempt += 1;
        time::sleep(backoff.next_wait()).await;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hashes_follow_a_database_that_grows() {
        let mib = |count: u64| count << 20;
        assert!(!are_due(mib(3), 0) && are_due(mib(4), 0));
        assert!(!are_due(mib(80), mib(70)) && are_due(mib(81), mib(70)));
        assert!(!are_due(mib(50), mib(80)), "what it has lost is no new page");
    }
}
