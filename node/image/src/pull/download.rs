//! Downloads one blob. It is moved into the store only after its size and digest are verified.

use std::io::Write;
use std::sync::Arc;

use bytes::Bytes;
use cluster_oci::Digest;
use sha2::{Digest as _, Sha256};
use tempfile::NamedTempFile;
use tokio::sync::mpsc;

use super::ProgressCallback;
use super::blob::BlobReader;
use super::progress::PullProgress;
use super::registry::Registry;
use crate::error::ImageError;
use crate::manifest::Descriptor;
use crate::store::{Inner, blocking};

/// The maximum number of chunks that wait to be written to disk.
const MAX_QUEUED_CHUNKS: usize = 16;
/// The number of bytes between progress reports.
const PROGRESS_INTERVAL_BYTES: u64 = 1 << 20;

/// Downloads a blob unless it is already in the store. The caller must have pinned it.
pub(super) async fn blob(
    inner: &Arc<Inner>,
    registry: &Arc<Registry>,
    content: Descriptor,
    report: &ProgressCallback,
) -> Result<(), ImageError> {
    let digest = content.digest.to_string();
    if inner.disk.blob(&content.digest).exists() {
        report(PullProgress::Present { digest });
        return Ok(());
    }
    let mut reader = BlobReader::open(Arc::clone(registry), &content.digest).await?;
    let (chunks, queue) = mpsc::channel(MAX_QUEUED_CHUNKS);
    // The writer only has access to the temporary file, so it cannot affect the store after this
    // download is canceled.
    let (file, expected) = (inner.disk.temp_file()?, content.clone());
    let writer = cluster_async::spawn(blocking(move || write(file, &expected, queue)));
    let (mut received, mut reported) = (0, 0);
    report(PullProgress::Downloading { digest: digest.clone(), received, total: content.size });
    while let Some(chunk) = reader.next().await? {
        received += chunk.len() as u64;
        if received > content.size {
            return Err(registry.failed(format!("it sent more than the declared {} bytes for {digest}", content.size)));
        }
        // If the writer has failed, its error is returned below.
        if chunks.send(chunk).await.is_err() {
            break;
        }
        if received - reported >= PROGRESS_INTERVAL_BYTES || received == content.size {
            reported = received;
            report(PullProgress::Downloading { digest: digest.clone(), received, total: content.size });
        }
    }
    drop(chunks);
    let file =
        writer.await.unwrap_or_else(|error| Err(ImageError::io("failed to write a downloaded blob", std::io::Error::other(error))))?;
    inner.disk.move_blob(file.path(), &content.digest)
}

/// Writes chunks until the queue is closed, then verifies the size and digest.
fn write(mut file: NamedTempFile, content: &Descriptor, mut queue: mpsc::Receiver<Bytes>) -> Result<NamedTempFile, ImageError> {
    let failed = |error| ImageError::io(format!("failed to write {} to the image store", content.digest), error);
    let (mut hash, mut size) = (Sha256::new(), 0);
    while let Some(chunk) = queue.blocking_recv() {
        hash.update(&chunk);
        size += chunk.len() as u64;
        file.write_all(&chunk).map_err(failed)?;
    }
    let found = Digest::from_sha256(hash);
    if size < content.size || found != content.digest {
        let what = format!("the downloaded blob ({size} of {} bytes)", content.size);
        return Err(ImageError::Digest { what, expected: content.digest.to_string(), found: found.to_string() });
    }
    Ok(file)
}
