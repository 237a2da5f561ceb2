//! The state machine for Raft: the live state in memory, and snapshots on disk.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::{Stream, StreamExt};
use openraft::alias::{SnapshotMetaOf, SnapshotOf, StoredMembershipOf};
use openraft::storage::{EntryResponder, RaftSnapshotBuilder, RaftStateMachine, Snapshot, SnapshotMeta};
use seawall_host::probe::{mutant, sometimes};
use seawall_host::{task, time};

use super::live_state::{Captured, LiveState};
use super::snapshot::{self, SnapshotFile};
use super::types::{RaftLogId, TypeConfig};
use crate::state::ClusterState;

/// How many entries are applied before the tasks that wait for a change are woken.
const WAKE_EVERY: usize = 64;

/// How often writing the leader's snapshot is retried while the disk is full. An error would stop Raft.
const RETRY_DELAY_WHEN_FULL: Duration = Duration::from_secs(1);

/// How long some mutants delay what must happen at once.
const LATE: Duration = Duration::from_millis(100);

/// The state machine of a node.
pub(super) struct StateMachine {
    live: Arc<LiveState>,
    file: Arc<SnapshotFile>,
}

impl StateMachine {
    pub(super) fn new(live: Arc<LiveState>, file: Arc<SnapshotFile>) -> Self {
        Self { live, file }
    }
}

impl RaftStateMachine<TypeConfig> for StateMachine {
    type SnapshotData = Bytes;
    type SnapshotBuilder = Builder;

    async fn applied_state(&mut self) -> io::Result<(Option<RaftLogId>, StoredMembershipOf<TypeConfig>)> {
        let inner = self.live.lock();
        Ok((inner.last_applied, inner.membership.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<TypeConfig>>> + Unpin + Send,
    {
        let mut since_woken = 0;
        let mut outcome = Ok(());
        while let Some(next) = entries.next().await {
            let (entry, responder) = match next {
                Ok(next) => next,
                Err(error) => {
                    outcome = Err(error);
                    break;
                }
            };
            let response = self.live.apply(&entry);
            if let Some(responder) = responder {
                responder.send(response);
            }
            since_woken += 1;
            if since_woken % WAKE_EVERY == 0 {
                self.live.wake();
            }
        }
        self.live.wake();
        outcome
    }

    async fn get_snapshot_builder(&mut self) -> Builder {
        let (meta, cluster, captured) = self.live.capture();
        Builder { live: self.live.clone(), file: self.file.clone(), meta, cluster, captured }
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMetaOf<TypeConfig>, data: Bytes) -> io::Result<()> {
        let manifest = snapshot::decode(data.clone()).map_err(io::Error::other)?;
        sometimes("snapshot installed");
        // The file comes before the position log, which is rebuilt from it.
        loop {
            match self.file.save(meta, &data).await {
                Err(error) if is_full(&error) => {
                    tracing::error!(%error, "waiting for disk space before installing the leader's snapshot");
                    time::sleep(RETRY_DELAY_WHEN_FULL).await;
                }
                Ok(_) => break,
                Err(error) => return Err(error),
            }
        }
        let index = meta.last_log_id.map_or(0, |id| id.index);
        self.live.positions.load(index, manifest.records.iter()).await.map_err(io::Error::other)?;
        self.live.replace(meta, manifest.cluster);
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<SnapshotOf<TypeConfig, Bytes>>> {
        match self.file.load().await {
            // At startup only the file has the state. Later it is in memory, too.
            Err(error) if error.kind() == io::ErrorKind::InvalidData && self.live.lock().last_applied.is_some() => {
                tracing::warn!(%error, "replacing the damaged snapshot: check the disk");
                self.get_snapshot_builder().await.build_again().await.map(Some)
            }
            other => other,
        }
    }
}

/// Builds a snapshot of the state at the time when the builder was created.
pub(super) struct Builder {
    live: Arc<LiveState>,
    file: Arc<SnapshotFile>,
    meta: SnapshotMetaOf<TypeConfig>,
    cluster: ClusterState,
    captured: Captured,
}

impl Builder {
    async fn encode(&self) -> io::Result<Bytes> {
        let index = self.meta.last_log_id.map_or(0, |id| id.index);
        let held_from = self.live.log.first_held().unwrap_or(0);
        snapshot::encode(index, self.cluster.clone(), self.live.positions.clone(), held_from).await
    }

    /// Builds a snapshot in place of a file that cannot be read. It can be used even if it cannot be written.
    async fn build_again(mut self) -> io::Result<SnapshotOf<TypeConfig, Bytes>> {
        let data = self.encode().await?;
        match self.file.replace(&self.meta, &data).await {
            Ok(true) => self.live.saved(std::mem::take(&mut self.captured)),
            Ok(false) => {}
            Err(error) if is_full(&error) => tracing::warn!(%error, "cannot write a snapshot"),
            Err(error) => return Err(error),
        }
        Ok(Snapshot { meta: self.meta, snapshot: data })
    }
}

impl RaftSnapshotBuilder<TypeConfig> for Builder {
    type SnapshotData = Bytes;

    async fn build_snapshot(&mut self) -> io::Result<SnapshotOf<TypeConfig, Bytes>> {
        sometimes("snapshot of the Raft state built");
        if mutant("apply-not-atomic") {
            time::sleep(LATE).await;
            self.cluster = self.live.lock().cluster.clone();
        }
        let data = self.encode().await?;
        if mutant("purge-before-snapshot") {
            let (file, meta, data) = (self.file.clone(), self.meta.clone(), data.clone());
            task::spawn(async move {
                time::sleep(LATE * 20).await;
                let _ = file.save(&meta, &data).await;
            });
        } else {
            match self.file.save(&self.meta, &data).await {
                Ok(true) => self.live.saved(std::mem::take(&mut self.captured)),
                Ok(false) => {}
                Err(error) if is_full(&error) => {
                    tracing::warn!(%error, "cannot write a snapshot: the log will not shrink until there is disk space");
                    // An empty snapshot is older than any other, so openraft sees no progress. An error would stop
                    // Raft.
                    return Ok(Snapshot { meta: SnapshotMeta::default(), snapshot: Bytes::new() });
                }
                Err(error) => return Err(error),
            }
        }
        Ok(Snapshot { meta: self.meta.clone(), snapshot: data })
    }
}

fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}
