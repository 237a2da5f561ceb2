//! Folds segments into an image.

use std::io;

use bytes::Bytes;
use futures::{Stream, StreamExt};
use seawall_host::task;
use seawall_proto::segment::SegmentDecoder;

use super::files::Files;
use super::meta::Meta;
use super::shared::{Loaded, Shared, State};
use super::working::{FoldError, Step, Working};
use super::{ImageError, ImageManifest};

/// One step of folding, on a thread that it may block; `None` if the runtime shuts down.
async fn step(
    mut decoder: SegmentDecoder,
    mut working: Working,
    limit: usize,
) -> Option<((SegmentDecoder, Working), Result<Step, FoldError>)> {
    let is_quick = decoder.is_quick();
    let job = move || {
        let result = working.fold(&mut decoder, limit);
        ((decoder, working), result)
    };
    if is_quick { Some(job()) } else { task::blocking(job).await.ok() }
}

impl Shared {
    fn unusable(&self, cause: String) -> ImageError {
        ImageError::Segment { image: self.name(), cause }
    }

    pub(super) async fn fold(
        &self,
        state: &mut State,
        mut bytes: impl Stream<Item = Result<Bytes, ImageError>> + Send + Unpin,
    ) -> Result<(), ImageError> {
        self.load(state).await?;
        // This is not put back after an error, because it has only half of a segment then.
        let Some(Loaded { mut files, mut working }) = state.loaded.take() else { return Err(self.cancelled()) };
        let mut decoder = SegmentDecoder::new();
        loop {
            let (back, result) =
                step(decoder, working, self.common.fold_bytes).await.ok_or_else(|| self.cancelled())?;
            (decoder, working) = back;
            match result {
                Ok(Step::NeedBytes) => match bytes.next().await {
                    Some(piece) => decoder.push(piece?),
                    None => return Err(self.unusable("it is truncated".to_owned())),
                },
                Ok(Step::Full) => files = Some(self.write(&mut state.meta, files, &mut working).await?),
                Ok(Step::Done) => break,
                Err(FoldError::Segment(cause)) => return Err(self.unusable(cause)),
                Err(FoldError::Mismatch(reason)) => return Err(self.quarantine(state, reason).await),
            }
        }
        state.loaded = Some(Loaded { files, working });
        Ok(())
    }

    pub(super) async fn import(
        &self,
        generation: u64,
        expected: ImageManifest,
        mut bytes: impl Stream<Item = io::Result<Bytes>> + Send + Unpin,
    ) -> Result<Loaded, ImageError> {
        let files = self.io(Files::open(&self.directory, generation).await)?;
        let mut working = Working::new(&Meta::empty(), Vec::new());
        let mut decoder = SegmentDecoder::new();
        loop {
            let (back, result) =
                step(decoder, working, self.common.fold_bytes).await.ok_or_else(|| self.cancelled())?;
            (decoder, working) = back;
            match result {
                Ok(Step::NeedBytes) => match bytes.next().await {
                    Some(piece) => decoder.push(self.io(piece)?),
                    None => return Err(self.unusable("the snapshot is truncated".to_owned())),
                },
                Ok(Step::Full) => {
                    if let Some(dirty) = working.take_dirty() {
                        self.io(files.write(dirty).await)?;
                    }
                }
                Ok(Step::Done) => break,
                Err(FoldError::Segment(cause) | FoldError::Mismatch(cause)) => return Err(self.unusable(cause)),
            }
        }
        if working.manifest() != Some(expected) {
            let cause = format!("it holds {}, but {} was expected", working.position(), expected.position);
            return Err(self.unusable(cause));
        }
        if let Some(dirty) = working.take_dirty() {
            self.io(files.write(dirty).await)?;
        }
        self.io(files.sync(&working, true).await)?;
        Ok(Loaded { files: Some(files), working })
    }
}
