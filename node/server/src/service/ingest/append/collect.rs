//! The hashes of a database's pages at its head, from this node's image, or from another node.

use std::time::Duration;

use futures::TryStreamExt;
use seawall_proto::position::{Incarnation, Position, Txid};
use seawall_proto::v1::{self, append_response as answer};
use seawall_replica::store::image::ImageError;

use super::super::HASHES_AT_ONCE;
use super::super::head_vector::HeadVector;
use super::super::peer_hashes::NoHashes;
use super::{AppendStream, Refusal};

/// How long to wait for the image before looking whether the stream may still go on.
const IMAGE_WAIT: Duration = Duration::from_secs(1);
/// How often to look at an image that is behind, before asking another node.
const OWN_TRIES: u32 = 3;

/// The page hashes at the head, as far as this node's own image has them.
enum Own {
    Vector(Box<HeadVector>),
    /// The image has not reached the head yet.
    Behind,
    /// The image or the disk is damaged, for this reason.
    Unusable(String),
}

impl AppendStream {
    /// The page hashes at the head, from this node's image, or from another node if the image is damaged or stays
    /// behind. The head does not move meanwhile, because this stream has its turn and has proposed nothing.
    pub(super) async fn collect_vector(&self) -> Result<HeadVector, Refusal> {
        let unknown = |message: String| self.refused(answer::Reason::Unknown, message);
        let mut tries = 0;
        loop {
            self.check()?;
            let view = self.shared.replica.database(&self.database);
            let view = view.ok_or_else(|| unknown("the database is gone".to_owned()))?;
            // Commit times are only ordered within a generation.
            let is_own = view.state().generation().0 == view.generation.id;
            let head =
                v1::Head { commit_time_ms: if is_own { view.head.commit_time_ms } else { i64::MIN }, ..view.head };
            if head.txid == Txid::NONE.0 {
                return HeadVector::new(&head, Vec::new()).map_err(unknown);
            }
            let unusable = match self.own_vector(&head).await? {
                Own::Vector(vector) => return Ok(*vector),
                Own::Behind if tries < OWN_TRIES => {
                    tries += 1;
                    continue;
                }
                Own::Behind => None,
                Own::Unusable(cause) => Some(cause),
            };
            let given = self.shared.vector_from_peers(&self.database, &head).await;
            match (given, unusable) {
                (Ok(vector), _) => return Ok(vector),
                (Err(NoHashes { is_lost_everywhere, cause }), Some(unusable)) => {
                    // If other nodes have them, this one will have them soon.
                    let reason = if is_lost_everywhere { answer::Reason::Quarantined } else { answer::Reason::Unknown };
                    return Err(self.refused(reason, format!("{unusable}{cause}")));
                }
                (Err(_), None) => tries = 0,
            }
        }
    }

    /// The page hashes at `head` from the image here.
    async fn own_vector(&self, head: &v1::Head) -> Result<Own, Refusal> {
        let position = Position::from(head);
        let images = &self.shared.images;
        let read = images.reader_from(&self.database, Incarnation(head.incarnation), position.txid, IMAGE_WAIT).await;
        let reader = match read {
            Ok(reader) if reader.manifest().position == position => reader,
            Ok(reader) if reader.manifest().position.txid == position.txid => {
                let held = reader.manifest().position;
                return Ok(Own::Unusable(format!("the leader's image is at {held}, the head at {position}")));
            }
            // The head has moved, or the image is not folded far enough.
            Ok(_) | Err(ImageError::Behind { .. } | ImageError::Recovering { .. } | ImageError::Empty { .. }) => {
                return Ok(Own::Behind);
            }
            Err(error) => return Ok(Own::Unusable(error.to_string())),
        };
        let hashes = match reader.hashes(HASHES_AT_ONCE).try_concat().await {
            Ok(hashes) => hashes,
            Err(error) => return Ok(Own::Unusable(error.to_string())),
        };
        Ok(match HeadVector::new(head, hashes) {
            Ok(vector) => Own::Vector(Box::new(vector)),
            Err(cause) => Own::Unusable(cause),
        })
    }
}
