//! Streams the page hashes of a position.

use std::time::Duration;

use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use seawall_proto::database_name::DatabaseName;
use seawall_proto::position::{Incarnation, Txid};
use seawall_proto::v1;
use seawall_replica::store::image::ImageError;
use tonic::Status;

use super::receipt::invalid;
use super::{HASHES_AT_ONCE, Shared};

/// How long to wait until the image is folded to the position.
const FOLD_WAIT: Duration = Duration::from_secs(30);

impl Shared {
    pub(super) async fn page_hashes(
        &self,
        request: v1::PageHashesRequest,
    ) -> Result<BoxStream<'static, Result<v1::PageHashesChunk, Status>>, Status> {
        let database: DatabaseName = request.database.parse().map_err(|error| invalid(&error))?;
        let (incarnation, txid) = (Incarnation(request.incarnation), Txid(request.txid));
        if txid == Txid::NONE {
            return Ok(stream::empty().boxed());
        }
        let reader = self.images.reader_from(&database, incarnation, txid, FOLD_WAIT).await;
        let reader = reader.map_err(|error| status(&error))?;
        let held = reader.manifest().position.txid;
        if held != txid {
            let message = format!("the image of {database} is at txid {held} already: read the head again");
            return Err(Status::failed_precondition(message));
        }
        let chunks = reader.hashes(HASHES_AT_ONCE).map_ok(|hashes| v1::PageHashesChunk { hashes });
        Ok(chunks.map_err(|error| status(&error)).boxed())
    }
}

fn status(error: &ImageError) -> Status {
    match error {
        ImageError::Quarantined { .. } => Status::data_loss(error.to_string()),
        _ => Status::unavailable(error.to_string()),
    }
}
