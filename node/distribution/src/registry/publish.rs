//! Publishes an image that was built or imported on this host: replicates its blobs to the nodes
//! that are assigned to store them, and then registers its names with the managers.

use std::io::{self, Write};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use cluster_api::{ApiError, ApiErrorKind};
use cluster_image::{Image, LocalBlob};
use cluster_registry::{Digest, Manifest};
use cluster_types::ImageRef;
use futures::Stream;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

use super::backend::publish_request;
use super::managers::ask;
use super::{NodeRegistry, now};

/// The number of layer chunks buffered for a slow disk.
const CHANNEL_CAPACITY: usize = 8;
const CHUNK_BYTES: usize = 256 << 10;
/// The number of attempts to publish an existing image after the host has joined a cluster.
const MAX_PUBLISH_ATTEMPTS: u32 = 5;
const RETRY_DELAY: Duration = Duration::from_secs(3);

impl NodeRegistry {
    /// Publishes local images to the cluster, if the host is in one. The images remain on this host
    /// in either case.
    ///
    /// # Errors
    /// An image cannot be published.
    pub(crate) async fn publish(&self, images: &[Image]) -> Result<(), Status> {
        if self.link.local_node().is_none() {
            return Ok(());
        }
        for image in images {
            if let Err(ApiError { kind, code, message, hint, .. }) = self.publish_one(image).await {
                let why = format!("{} is stored on this host but could not be published to the cluster: {message}", image.names.join(", "));
                let error = ApiError::new(kind, &code, why);
                return Err(error
                    .hint(hint.unwrap_or_else(|| "run the command again; completed steps are not repeated".to_owned()))
                    .into());
            }
        }
        Ok(())
    }

    /// Publishes an image that was created for a remote caller, by digest only. The caller must set
    /// the tags, because this host is not trusted to do so.
    ///
    /// # Errors
    /// As for [`NodeRegistry::publish`].
    pub(crate) async fn publish_untagged(&self, image: &Image, names: &[ImageRef]) -> Result<(), Status> {
        let content = |name: &ImageRef| ImageRef { tag: None, digest: Some(image.digest.clone()), ..name.clone() }.to_string();
        self.publish(&[Image { names: names.iter().map(content).collect(), ..image.clone() }]).await
    }

    /// Publishes the host's existing images in the background, after it has created or joined a
    /// cluster.
    pub fn publish_local_images(self: &Arc<Self>) {
        let registry = Arc::clone(self);
        cluster_async::spawn(async move {
            let mut places = registry.link.watch();
            if places.wait_for(Option::is_some).await.is_err() {
                return;
            }
            for image in registry.images.local_images() {
                registry.publish_with_retries(&image).await;
            }
        });
    }

    async fn publish_with_retries(&self, image: &Image) {
        let name = image.names.join(", ");
        for left in (0..MAX_PUBLISH_ATTEMPTS).rev() {
            match self.publish_one(image).await {
                Ok(()) => return tracing::info!(image = name, "published a local image to the cluster"),
                // Other nodes may not have learned about this node yet.
                Err(_) if left > 0 => tokio::time::sleep(RETRY_DELAY).await,
                Err(error) => tracing::warn!(image = name, %error, "failed to publish a local image to the cluster: import it again"),
            }
        }
    }

    /// Replicates an image to enough nodes and registers its names. Names published by a worker are
    /// marked as unverified and belong to that host. They are used as `localhost:4750/NAME`.
    ///
    /// # Errors
    /// Fails if a blob cannot be fetched or replicated, or a name cannot be registered.
    async fn publish_one(&self, image: &Image) -> Result<(), ApiError> {
        let manifest = self.collect_blobs(image).await?;
        let contents: Vec<Digest> = manifest.parts.iter().map(|(digest, _)| digest).chain([&manifest.digest]).cloned().collect();
        self.copies.replicate(&contents).await.map_err(|error| ApiError::unavailable(error.to_string()))?;
        let by_operator = self.link.local_node().is_some_and(|place| place.is_manager());
        for named in image.names.iter().filter_map(|name| name.parse::<ImageRef>().ok()) {
            let tags = named.tag.clone().into_iter().collect();
            let mut request = publish_request(named.cluster_repository(), tags, &manifest);
            request.by_operator = by_operator;
            ask!(self.link, None, publish_image(request))?;
        }
        if !image.names.is_empty() {
            // Without the mark, the image only stays on this host for longer.
            let _ = self.images.mark_as_published(&image.digest).await;
        }
        Ok(())
    }

    /// Ensures that all compressed blobs of an image are in the blob store, and returns its
    /// manifest.
    pub(super) async fn collect_blobs(&self, image: &Image) -> Result<Manifest, ApiError> {
        let bytes = self.images.manifest(&image.digest).map_err(internal)?;
        let manifest = Manifest::from_bytes(&bytes).map_err(internal)?;
        for (digest, size) in manifest.parts.iter().chain([&(manifest.digest.clone(), manifest.size)]) {
            self.ensure_blob(image, digest, *size).await?;
        }
        Ok(manifest)
    }

    /// Ensures that a blob is in the blob store, taking it from the image store, another node or
    /// its original registry.
    async fn ensure_blob(&self, image: &Image, digest: &Digest, size: u64) -> Result<(), ApiError> {
        let blob_store = &self.copies.blob_store;
        if blob_store.lease(digest, "", now()).await.map_err(internal)? {
            return Ok(());
        }
        if let Some(part) = self.images.local_blob(&image.digest, &digest.to_string()) {
            return blob_store.receive(digest, size, stream_blob(part), now()).await.map_err(internal);
        }
        if self.copies.fetch(digest, size).await.map_err(internal)? {
            return Ok(());
        }
        let again = self.images.fetch_again(&digest.to_string()).await;
        let again = again.map_err(|error| {
            let why = format!("a compressed base layer of {} is no longer available ({error})", image.names.join(", "));
            ApiError::new(ApiErrorKind::Precondition, cluster_api::status::code::IMAGE, why).hint("import or pull the base image again")
        })?;
        blob_store.receive(digest, size, again, now()).await.map_err(internal)
    }
}

pub(super) fn internal(error: impl ToString) -> ApiError {
    ApiError::internal(error.to_string())
}

/// Streams a local blob, which is written on a blocking thread.
fn stream_blob(part: LocalBlob) -> impl Stream<Item = io::Result<Bytes>> + Send {
    let (send, receive) = mpsc::channel(CHANNEL_CAPACITY);
    cluster_async::spawn_blocking(move || {
        let mut writer = io::BufWriter::with_capacity(CHUNK_BYTES, ChunkWriter(send.clone()));
        if let Err(error) = part.write(&mut writer).and_then(|()| writer.flush()) {
            // The receiver may already have been dropped.
            let _ = send.blocking_send(Err(error));
        }
    });
    ReceiverStream::new(receive)
}

struct ChunkWriter(mpsc::Sender<io::Result<Bytes>>);

impl Write for ChunkWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.blocking_send(Ok(Bytes::copy_from_slice(bytes))).map_err(|_| io::ErrorKind::BrokenPipe)?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
