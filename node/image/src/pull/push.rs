//! Pushes an image to an external registry: first the missing blobs, then the manifest.
//!
//! Uncompressed layers are gzipped, as in Docker, so the image may have a different digest in the
//! registry. Its ID does not change. An upload has no time limit as long as it makes progress.

use std::collections::HashMap;
use std::io::{self, Write as _};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use cluster_oci::Digest;
use cluster_types::ImageRef;
use flate2::Compression;
use flate2::write::GzEncoder;
use futures::future::BoxFuture;
use futures::stream::{BoxStream, StreamExt as _, TryStreamExt as _};
use reqwest::header::CONTENT_TYPE;
use reqwest::{Body, Method};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use tempfile::NamedTempFile;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tokio_util::io::ReaderStream;

use super::Credentials;
use super::registry::Registry;
use super::retry::Failure;
use super::sources::Purpose;
use crate::config;
use crate::error::ImageError;
use crate::limits::MAX_CONFIG_BYTES;
use crate::manifest::{self, Descriptor, Document, MANIFEST_TYPES};
use crate::store::{Inner, blocking};

/// The size of the chunks that are read from a file.
const CHUNK_BYTES: usize = 64 << 10;
/// The number of bytes between progress reports.
const PROGRESS_INTERVAL_BYTES: u64 = 1 << 20;
/// After the last byte of a blob is sent, we wait this many times the stall timeout for the
/// registry to verify and store the blob.
const COMMIT_TIMEOUT_FACTOR: u32 = 5;
/// The maximum number of layers whose compressed digests are cached.
const MAX_CACHED_DIGESTS: usize = 1024;

/// The content of a blob.
pub type BlobStream = BoxStream<'static, io::Result<Bytes>>;

/// The image to push.
pub struct PushSource {
    /// The raw manifest.
    pub manifest: Vec<u8>,
    /// The manifest's media type.
    pub media_type: String,
    /// Opens a blob by its digest. It may be called several times for one blob.
    pub open: Box<dyn Fn(String) -> BoxFuture<'static, io::Result<BlobStream>> + Send + Sync>,
    /// Receives progress events. It must not block.
    pub report: Arc<dyn Fn(PushProgress) + Send + Sync>,
}

/// The push progress of one blob.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PushProgress {
    /// The blob's digest on this host.
    pub digest: String,
    /// The current stage.
    pub stage: PushStage,
    /// The number of bytes processed so far.
    pub done: u64,
    /// The total number of bytes.
    pub total: u64,
}

/// The stage of a blob's push.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PushStage {
    /// The blob is being compressed.
    Compressing,
    /// The blob is being uploaded.
    Uploading,
    /// The upload is complete.
    Uploaded,
    /// The registry already has the blob.
    Present,
}

/// A blob or manifest as the registry stores it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PushedContent {
    /// The digest in the registry.
    pub digest: String,
    /// The size in bytes.
    pub size: u64,
}

/// The compressed digests and sizes of pushed layers, so that a later push does not need to
/// compress a layer that the registry already has.
#[derive(Default)]
pub(crate) struct CompressedLayers(Mutex<HashMap<String, PushedContent>>);

impl CompressedLayers {
    fn lock(&self) -> MutexGuard<'_, HashMap<String, PushedContent>> {
        let mut layers = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if layers.len() > MAX_CACHED_DIGESTS {
            layers.clear();
        }
        layers
    }
}

/// Pushes the image and returns the digest and size of its manifest in the registry.
pub(crate) async fn push(
    inner: &Inner,
    image: &ImageRef,
    credentials: Option<Credentials>,
    outgoing: PushSource,
) -> Result<PushedContent, ImageError> {
    let Document::Manifest(manifest) = manifest::parse(&outgoing.manifest)? else {
        return Err(invalid("expected a manifest for one platform, but found an image index"));
    };
    let diff_ids = config::parse(&inner.disk.get(&manifest.config.digest, MAX_CONFIG_BYTES)?)?.diff_ids;
    let registry = Registry::external(inner, image.clone(), credentials).await?.for_push().retrying_for(Purpose::Transfer.retry_window());
    let push = Push { inner, registry, outgoing };
    let mut compressed = Vec::new();
    for (position, layer) in manifest.layers.iter().enumerate() {
        if diff_ids.get(position) == Some(&layer.digest) {
            compressed.push((position, push.send_compressed(layer).await?));
        } else {
            push.send_unchanged(layer).await?;
        }
    }
    push.send_unchanged(&manifest.config).await?;
    let bytes = Bytes::from(with_compressed_layers(&push.outgoing, &compressed)?);
    let request = push.registry.request(Method::PUT, &format!("manifests/{}", image.tag.as_deref().unwrap_or("latest")));
    push.registry.call(&request.header(CONTENT_TYPE, &push.outgoing.media_type).body(bytes.clone())).await?;
    Ok(PushedContent { digest: Digest::sha256(&bytes).to_string(), size: bytes.len() as u64 })
}

struct Push<'a> {
    inner: &'a Inner,
    registry: Registry,
    outgoing: PushSource,
}

impl Push<'_> {
    async fn send_unchanged(&self, blob: &Descriptor) -> Result<(), ImageError> {
        let stored = PushedContent { digest: blob.digest.to_string(), size: blob.size };
        if self.is_present(blob, &stored).await? { Ok(()) } else { self.upload(blob, &stored, None).await }
    }

    async fn send_compressed(&self, layer: &Descriptor) -> Result<PushedContent, ImageError> {
        let known = self.inner.compressed.lock().get(layer.digest.as_str()).cloned();
        if let Some(known) = known
            && self.is_present(layer, &known).await?
        {
            return Ok(known);
        }
        let content = self.with_progress(layer, PushStage::Compressing, layer.size, self.open(layer, None).await?, |_| {});
        let file = self.inner.disk.temp_file()?;
        let (stored, file) =
            blocking(move || gzip(content, file).map_err(|error| ImageError::io("failed to compress a layer", error))).await?;
        self.inner.compressed.lock().insert(layer.digest.to_string(), stored.clone());
        if !self.is_present(layer, &stored).await? {
            self.upload(layer, &stored, Some(&file)).await?;
        }
        Ok(stored)
    }

    async fn is_present(&self, blob: &Descriptor, stored: &PushedContent) -> Result<bool, ImageError> {
        match self.registry.call(&self.registry.request(Method::HEAD, &format!("blobs/{}", stored.digest))).await {
            Ok(_) => {
                self.report(blob, PushStage::Present, stored.size);
                Ok(true)
            }
            Err(error) if error.is_unreachable() => Err(error),
            // Treat other errors as "not present". A HEAD response has no body with error details,
            // so if access was denied, we let the upload fail and report the reason.
            Err(_) => Ok(false),
        }
    }

    /// Uploads `file` if given, or else the blob itself. A failed upload is retried from the start.
    async fn upload(&self, blob: &Descriptor, stored: &PushedContent, file: Option<&NamedTempFile>) -> Result<(), ImageError> {
        let mut attempts = 0;
        while let Err(failure) = self.upload_once(blob, stored, file).await {
            attempts += 1;
            let pause = failure.backoff(attempts, self.inner.config.retry_pause).filter(|pause| *pause < Purpose::Transfer.retry_window());
            let Some(pause) = pause else { return Err(failure.error) };
            tracing::info!(error = %failure.error, blob = stored.digest, "an upload failed; retrying");
            sleep(pause).await;
        }
        self.report(blob, PushStage::Uploaded, stored.size);
        Ok(())
    }

    async fn upload_once(&self, blob: &Descriptor, stored: &PushedContent, file: Option<&NamedTempFile>) -> Result<(), Failure> {
        let begun = self.registry.call(&self.registry.request(Method::POST, "blobs/uploads/").body(Bytes::new())).await?;
        let mut url = self.registry.location(&begun)?;
        url.query_pairs_mut().append_pair("digest", &stored.digest);
        let (sent, mut progress) = watch::channel(0);
        let notify = sent.clone();
        let content = self.open(blob, file).await?;
        let content =
            self.with_progress(blob, PushStage::Uploading, stored.size, content, move |done| notify.send_modify(|sent| *sent = done));
        let mut put = std::pin::pin!(self.registry.put(url, Body::wrap_stream(content), stored.size));
        loop {
            let limit = self.inner.config.stall_timeout * if *sent.borrow() < stored.size { 1 } else { COMMIT_TIMEOUT_FACTOR };
            tokio::select! {
                outcome = &mut put => return outcome,
                changed = timeout(limit, progress.changed()) => if changed.is_err() {
                    let reason = format!("the upload of {} made no progress for {} s", stored.digest, limit.as_secs_f32());
                    return Err(Failure::transient(self.registry.unreachable(reason)));
                }
            }
        }
    }

    async fn open(&self, blob: &Descriptor, file: Option<&NamedTempFile>) -> Result<BlobStream, ImageError> {
        let content = match file {
            Some(file) => file.reopen().map(|file| ReaderStream::with_capacity(tokio::fs::File::from_std(file), CHUNK_BYTES).boxed()),
            None => (self.outgoing.open)(blob.digest.to_string()).await,
        };
        content.map_err(|error| ImageError::io(format!("failed to read {}", blob.digest), error))
    }

    /// Wraps a stream to report its progress. `each` is called with the running byte count after
    /// every chunk.
    fn with_progress(
        &self,
        blob: &Descriptor,
        stage: PushStage,
        total: u64,
        content: BlobStream,
        each: impl Fn(u64) + Send + 'static,
    ) -> BlobStream {
        let (report, digest, mut done) = (Arc::clone(&self.outgoing.report), blob.digest.to_string(), 0);
        let count = move |chunk: &Bytes| {
            let before = done;
            done += chunk.len() as u64;
            each(done);
            if before == 0 || before / PROGRESS_INTERVAL_BYTES != done / PROGRESS_INTERVAL_BYTES {
                report(PushProgress { digest: digest.clone(), stage, done, total });
            }
        };
        content.inspect_ok(count).boxed()
    }

    fn report(&self, blob: &Descriptor, stage: PushStage, size: u64) {
        (self.outgoing.report)(PushProgress { digest: blob.digest.to_string(), stage, done: size, total: size });
    }
}

/// Compresses `content` into `file`. The same content always yields the same digest. This function
/// blocks.
fn gzip(content: BlobStream, file: NamedTempFile) -> io::Result<(PushedContent, NamedTempFile)> {
    let mut encoder = GzEncoder::new(io::BufWriter::new(file.as_file()), Compression::default());
    for chunk in futures::executor::block_on_stream(content) {
        encoder.write_all(&chunk?)?;
    }
    encoder.finish()?.flush()?;
    let mut hash = Sha256::new();
    let size = io::copy(&mut file.reopen()?, &mut hash)?;
    Ok((PushedContent { digest: Digest::from_sha256(hash).to_string(), size }, file))
}

/// Returns the manifest with the given layers replaced, or the original bytes if there are none.
fn with_compressed_layers(outgoing: &PushSource, layers: &[(usize, PushedContent)]) -> Result<Vec<u8>, ImageError> {
    if layers.is_empty() {
        return Ok(outgoing.manifest.clone());
    }
    let media_type = match outgoing.media_type == MANIFEST_TYPES[1] {
        true => "application/vnd.docker.image.rootfs.diff.tar.gzip",
        false => "application/vnd.oci.image.layer.v1.tar+gzip",
    };
    let mut manifest: Value = serde_json::from_slice(&outgoing.manifest).map_err(invalid)?;
    for (position, layer) in layers {
        let entry = manifest.pointer_mut(&format!("/layers/{position}")).ok_or_else(|| invalid("a layer is missing"))?;
        *entry = json!({ "mediaType": media_type, "digest": layer.digest, "size": layer.size });
    }
    Ok(manifest.to_string().into_bytes())
}

fn invalid(reason: impl ToString) -> ImageError {
    ImageError::Manifest { what: "manifest", reason: reason.to_string() }
}
