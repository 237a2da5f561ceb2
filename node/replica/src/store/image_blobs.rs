//! Sends images to nodes that lag far behind, and receives them.
//!
//! The sender writes the snapshot segment of an image to a file, so that the bytes stay the same while a peer fetches
//! them. The receiver collects them in a file, so that it can resume. Slow work runs in separate tasks: a peer that
//! gives up and asks again later finds it further along.

mod abandoned;
mod written;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use seawall_host::disk::{self, File, OpenMode};
use seawall_host::task::{self, OwnedTask};
use seawall_host::time;
use seawall_proto::database_name::DatabaseName;
use seawall_proto::position::{Incarnation, PageSize, Position, Txid};
use seawall_proto::v1;
use tokio::sync::Mutex;

use self::abandoned::Abandoned;
use self::written::Written;
use crate::space::OwnSpace;
use crate::store::image::{ImageManifest, ImageStore};

const OUTGOING: &str = "outgoing";
const INCOMING: &str = "incoming";
/// How long an image may take to be folded to the state that a peer needs.
const FOLD_TIMEOUT: Duration = Duration::from_secs(30);
/// A copy is deleted when no peer has asked for it for this long …
const RETENTION: Duration = Duration::from_secs(600);
/// … or for this long when disk space is short.
const RETENTION_WHEN_FULL: Duration = Duration::from_secs(30);
/// How often that is checked.
const SWEEP_EVERY: Duration = Duration::from_secs(10);

/// A blob's bytes, from some offset to its end.
pub(crate) type BlobStream = BoxStream<'static, io::Result<Bytes>>;

/// A state that a node must be able to rebuild from blobs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RequiredState {
    /// The database.
    pub database: DatabaseName,
    /// The incarnation.
    pub incarnation: Incarnation,
    /// The last transaction that it must include.
    pub txid: Txid,
}

/// Sends and receives images.
pub struct ImageBlobs {
    images: ImageStore,
    outgoing: PathBuf,
    incoming: PathBuf,
    written: Arc<Written>,
    /// One import at a time.
    importing: Arc<Mutex<()>>,
    piece_bytes: usize,
    space: OwnSpace,
    _sweeper: OwnedTask,
}

impl ImageBlobs {
    /// How many bytes of a file are read and sent at once by default.
    pub const PIECE_BYTES: usize = 256 << 10;

    /// For the images of a data directory. Deletes the copies that an earlier run made for peers, and keeps what it
    /// received. Files are read and sent `piece_bytes` at a time.
    ///
    /// # Errors
    /// I/O errors.
    pub async fn open(data_dir: &Path, images: ImageStore, space: OwnSpace, piece_bytes: usize) -> io::Result<Self> {
        let (outgoing, incoming) = (data_dir.join(OUTGOING), data_dir.join(INCOMING));
        if disk::exists(&outgoing).await? {
            disk::remove_directory(&outgoing).await?;
        }
        disk::create_directories(&outgoing).await?;
        disk::create_directories(&incoming).await?;
        let (written, importing): (Arc<Written>, _) = (Arc::default(), Arc::default());
        let sweeper = task::spawn_owned(sweep(written.clone(), outgoing.clone(), incoming.clone(), space.clone()));
        Ok(Self { images, outgoing, incoming, written, importing, piece_bytes, space, _sweeper: sweeper })
    }

    /// Lists blobs that reach all of `needs`. They stay readable for as long as a peer may take to fetch them.
    pub(crate) async fn list(&self, needs: Vec<RequiredState>) -> io::Result<Vec<v1::Blob>> {
        let mut blobs = Vec::with_capacity(needs.len());
        for need in needs.into_iter().filter(|need| need.txid != Txid::NONE) {
            let written = self.written.clone();
            let (images, directory, space) = (self.images.clone(), self.outgoing.clone(), self.space.clone());
            let writing = task::spawn(async move {
                let history = (need.database.clone(), need.incarnation);
                let (turn, number) = written.turn(&history);
                let _turn = turn.lock_owned().await;
                let fits = |blob: &v1::Blob| blob.head.as_ref().is_some_and(|head| head.txid >= need.txid.0);
                if let Some(blob) = written.newest(&history).filter(fits) {
                    return Ok(blob);
                }
                // An older copy, which nobody can use any more, must not take space from the new one.
                if let Some(older) = written.take(&history) {
                    disk::remove_file(&directory.join(file_name(&older))).await?;
                }
                let blob = write_down(&images, &directory, &format!("new-{number}"), &need, &written, &space).await?;
                written.put(&history, blob.clone());
                Ok::<_, io::Error>(blob)
            });
            blobs.push(writing.await.map_err(io::Error::other)??);
        }
        Ok(blobs)
    }

    /// How far the image of an incarnation is folded; [`Txid::NONE`] if there is none, or it is quarantined.
    pub(crate) fn folded(&self, database: &DatabaseName, incarnation: Incarnation) -> Txid {
        let status = self.images.get(database, incarnation).map(|image| image.status());
        let sound = status.filter(|status| status.quarantined.is_none());
        sound.map_or(Txid::NONE, |status| status.position.txid)
    }

    /// Reads a blob from `offset` on; `NotFound` if it no longer exists.
    pub(crate) async fn read(&self, id: String, offset: u64) -> io::Result<BlobStream> {
        let blob = self.written.named(&id);
        let blob = blob.ok_or_else(|| io::Error::new(io::ErrorKind::NotFound, format!("there is no blob {id}")))?;
        let file = File::open(&self.outgoing.join(file_name(&blob)), OpenMode::Read).await?;
        // While a peer reads it, it counts as asked for.
        let (written, id) = (self.written.clone(), blob.id.clone());
        let still_asked = move |_: &Bytes| drop(written.named(&id));
        if offset > 0 {
            return Ok(read_from(file, offset, self.piece_bytes).inspect_ok(still_asked).boxed());
        }
        let state = (read_from(file, 0, self.piece_bytes), 0, self.written.clone(), blob);
        let checked = stream::try_unfold(state, |(mut file, checksum, written, blob)| async move {
            if let Some(piece) = file.try_next().await? {
                let checksum = crc32c::crc32c_append(checksum, &piece);
                return Ok(Some((piece, (file, checksum, written, blob))));
            }
            if checksum == blob.crc32c {
                return Ok(None);
            }
            written.forget(&blob);
            Err(io::Error::new(io::ErrorKind::InvalidData, format!("{} is damaged here", blob.id)))
        });
        Ok(checked.inspect_ok(still_asked).boxed())
    }

    /// How many of the blob's bytes are here. All of them only if their checksum is right.
    pub(crate) async fn held(&self, blob: v1::Blob) -> io::Result<u64> {
        let (database, incarnation, manifest) = understand(&blob)?;
        let image = self.images.get(&database, incarnation).map(|image| image.status());
        let folded = image.filter(|status| status.quarantined.is_none()).map(|status| status.position.txid);
        if folded.is_some_and(|txid| txid >= manifest.position.txid) {
            return Ok(blob.size);
        }
        let path = self.incoming.join(file_name(&blob));
        if !disk::exists(&path).await? {
            return Ok(0);
        }
        let here = File::open(&path, OpenMode::Read).await?.len().await?;
        if here < blob.size {
            return Ok(here);
        }
        match self.take_in(blob.clone()).await {
            Ok(()) => Ok(blob.size),
            Err(error) if error.kind() == io::ErrorKind::InvalidData => Ok(0),
            Err(error) => Err(error),
        }
    }

    /// Receives the bytes of `blob` from `offset` on. Fails if they end early, or if the whole blob has another size or
    /// checksum. What arrived is kept for another attempt.
    pub(crate) async fn write(&self, blob: v1::Blob, offset: u64, mut bytes: BlobStream) -> io::Result<()> {
        // The image that is built from the blob needs space, too.
        let (.., manifest) = understand(&blob)?;
        check_room(&self.space, blob.size.saturating_sub(offset).saturating_add(bytes_of(&manifest)))?;
        let file = File::open(&self.incoming.join(file_name(&blob)), OpenMode::OpenOrCreate).await?;
        file.set_len(offset).await?;
        let mut end = offset;
        while let Some(piece) = bytes.try_next().await? {
            if end + piece.len() as u64 > blob.size {
                return Err(invalid(&blob, "longer than announced"));
            }
            let len = piece.len() as u64;
            file.write_at(end, vec![piece]).await?;
            end += len;
        }
        if end < blob.size {
            return Err(io::Error::new(io::ErrorKind::UnexpectedEof, format!("{} ends early", blob.id)));
        }
        file.sync().await?;
        self.take_in(blob).await
    }

    /// Imports a received file as an image, and deletes the file. It is also deleted if it is not what was announced.
    async fn take_in(&self, blob: v1::Blob) -> io::Result<()> {
        let (database, incarnation, manifest) = understand(&blob)?;
        let (images, importing) = (self.images.clone(), self.importing.clone());
        let (path, piece_bytes) = (self.incoming.join(file_name(&blob)), self.piece_bytes);
        let taking = task::spawn(async move {
            let _importing = importing.lock_owned().await;
            if !disk::exists(&path).await? {
                // An earlier attempt, which nobody waited for, has imported it.
                return Ok(());
            }
            let file = File::open(&path, OpenMode::Read).await?;
            let mut checksum = 0;
            let mut pieces = read_from(file.clone(), 0, piece_bytes);
            while let Some(piece) = pieces.try_next().await? {
                checksum = crc32c::crc32c_append(checksum, &piece);
            }
            let outcome = if checksum == blob.crc32c {
                let imported = images.import(&database, incarnation, manifest, read_from(file, 0, piece_bytes)).await;
                imported.map(|_image| ()).map_err(|error| invalid(&blob, &error.to_string()))
            } else {
                Err(invalid(&blob, "its checksum is wrong"))
            };
            disk::remove_file(&path).await?;
            outcome
        });
        taking.await.map_err(io::Error::other)?
    }
}

async fn sweep(written: Arc<Written>, outgoing: PathBuf, incoming: PathBuf, space: OwnSpace) {
    let mut abandoned = Abandoned::default();
    loop {
        time::sleep(SWEEP_EVERY).await;
        written.sweep(&outgoing, if space().has_space() { RETENTION } else { RETENTION_WHEN_FULL }).await;
        abandoned.sweep(&incoming).await;
    }
}

/// Incoming copies leave a part of the reserve to data that cannot wait.
fn check_room(space: &OwnSpace, bytes: u64) -> io::Result<()> {
    let own = space();
    if own.has_space_for_copies(bytes) {
        return Ok(());
    }
    let cause = format!(
        "not enough disk space for a copy of an image: it needs {} MiB, the node's data may use {} MiB more, and half \
         of its reserve of {} MiB is not for copies",
        bytes >> 20,
        own.free >> 20,
        own.reserve >> 20
    );
    Err(io::Error::new(io::ErrorKind::StorageFull, cause))
}

fn bytes_of(manifest: &ImageManifest) -> u64 {
    u64::from(manifest.page_count) * u64::from(manifest.page_size.bytes())
}

async fn write_down(
    images: &ImageStore,
    directory: &Path,
    temporary: &str,
    need: &RequiredState,
    written: &Written,
    space: &OwnSpace,
) -> io::Result<v1::Blob> {
    let image = images.get(&need.database, need.incarnation);
    let image = image.ok_or_else(|| io::Error::other(format!("there is no image of {} yet", need.database)))?;
    let status = image.wait_folded(need.txid, FOLD_TIMEOUT).await.map_err(io::Error::other)?;
    let exported = images.export(&need.database, need.incarnation, status.reading_limit()).await;
    let (manifest, mut bytes) = exported.map_err(io::Error::other)?;
    let (own, copy) = (space(), bytes_of(&manifest));
    if !own.has_space_for_others(copy) {
        // There may be space when the peer asks again.
        written.sweep(directory, RETENTION_WHEN_FULL).await;
        let cause = format!(
            "not enough disk space for a copy of the image of {}: it needs up to {} MiB, the data of the sending node \
             may use {} MiB more, and its reserve of {} MiB is not for copies",
            need.database,
            copy >> 20,
            own.free >> 20,
            own.reserve >> 20
        );
        tracing::warn!("{cause}");
        return Err(io::Error::new(io::ErrorKind::StorageFull, cause));
    }
    let position = manifest.position;
    let mut blob = v1::Blob {
        id: format!("image/{}@{}/{}-{}", need.database, need.incarnation, position.txid, position.checksum),
        size: 0,
        crc32c: 0,
        database: need.database.to_string(),
        head: Some(v1::Head {
            incarnation: need.incarnation.0,
            txid: position.txid.0,
            checksum: position.checksum.0,
            page_size: manifest.page_size.bytes(),
            page_count: manifest.page_count,
            commit_time_ms: manifest.commit_time_ms,
            wal: None,
        }),
    };
    let temporary = directory.join(temporary);
    let file = File::open(&temporary, OpenMode::OpenOrCreate).await?;
    file.set_len(0).await?;
    while let Some(piece) = bytes.try_next().await.map_err(io::Error::other)? {
        blob.crc32c = crc32c::crc32c_append(blob.crc32c, &piece);
        let len = piece.len() as u64;
        file.write_at(blob.size, vec![piece]).await?;
        blob.size += len;
    }
    disk::rename(&temporary, &directory.join(file_name(&blob))).await?;
    Ok(blob)
}

/// A name that no peer can choose.
fn file_name(blob: &v1::Blob) -> String {
    format!("{:08x}-{:08x}-{}", crc32c::crc32c(blob.id.as_bytes()), blob.crc32c, blob.size)
}

fn understand(blob: &v1::Blob) -> io::Result<(DatabaseName, Incarnation, ImageManifest)> {
    let head = blob.head.as_ref().ok_or_else(|| invalid(blob, "it does not name its state"))?;
    let database = blob.database.parse().map_err(|error| invalid(blob, &format!("{error}")))?;
    let manifest = ImageManifest {
        position: Position::from(head),
        page_size: PageSize::new(head.page_size).map_err(|error| invalid(blob, &error.to_string()))?,
        page_count: head.page_count,
        commit_time_ms: head.commit_time_ms,
    };
    Ok((database, Incarnation(head.incarnation), manifest))
}

fn invalid(blob: &v1::Blob, cause: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("{} from a peer cannot be used: {cause}", blob.id))
}

fn read_from(file: File, offset: u64, piece_bytes: usize) -> BlobStream {
    stream::try_unfold((file, offset), move |(file, offset)| async move {
        let piece: Bytes = file.read_at(offset, piece_bytes).await?;
        let next = offset + piece.len() as u64;
        Ok((!piece.is_empty()).then_some((piece, (file, next))))
    })
    .boxed()
}
