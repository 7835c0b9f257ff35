//! Gives the cluster an image that was built or imported on this host: its parts go to the nodes that are to keep them, then its names are told.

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

use super::backend::publication;
use super::managers::ask;
use super::{OwnRegistry, now};

/// Pieces of a layer that may wait for the disk, and bytes of one.
const WAITING: usize = 8;
const PIECE: usize = 256 << 10;
/// How often an image that a host brings is offered to its new cluster, and how long after each other.
const TRIES: u32 = 5;
const PAUSE: Duration = Duration::from_secs(3);

impl OwnRegistry {
    /// Gives images that were made or imported here to the cluster, if there is one. They stay on this host in any case.
    ///
    /// # Errors
    /// Why the cluster does not have them.
    pub(crate) async fn take_in(&self, images: &[Image]) -> Result<(), Status> {
        if self.link.place().is_none() {
            return Ok(());
        }
        for image in images {
            if let Err(ApiError { kind, code, message, hint, .. }) = self.share(image).await {
                let why = format!("{} is on this host, but the cluster does not have it yet: {message}", image.names.join(", "));
                let error = ApiError::new(kind, &code, why);
                return Err(error.hint(hint.unwrap_or_else(|| "the same command again: what is done is not done twice".to_owned())).into());
            }
        }
        Ok(())
    }

    /// Gives the cluster the content of an image that a caller from afar has had made. That names mean it is for him to say: this host is believed in
    /// nothing.
    ///
    /// # Errors
    /// As [`OwnRegistry::take_in`].
    pub(crate) async fn offer(&self, image: &Image, names: &[ImageRef]) -> Result<(), Status> {
        let content = |name: &ImageRef| ImageRef { tag: None, digest: Some(image.digest.clone()), ..name.clone() }.to_string();
        self.take_in(&[Image { names: names.iter().map(content).collect(), ..image.clone() }]).await
    }

    /// Gives a cluster that this host has just entered the images that it brings.
    pub fn bring_all(self: &Arc<Self>) {
        let registry = Arc::clone(self);
        tokio::spawn(async move {
            let mut places = registry.link.watch();
            if places.wait_for(Option::is_some).await.is_err() {
                return;
            }
            for image in registry.images.local_images() {
                registry.bring(&image).await;
            }
        });
    }

    async fn bring(&self, image: &Image) {
        let name = image.names.join(", ");
        for left in (0..TRIES).rev() {
            match self.share(image).await {
                Ok(()) => return tracing::info!(image = name, "the cluster has an image that this host brought"),
                // Others may not know this node yet.
                Err(_) if left > 0 => tokio::time::sleep(PAUSE).await,
                Err(error) => tracing::warn!(image = name, %error, "an image that this host brings is not in the cluster: import it again"),
            }
        }
    }

    /// Returns when the image is on enough nodes and its names are known. The names of a host that is no manager count as that host's
    /// (`localhost:4750/NAME`): nobody vouches for them.
    ///
    /// # Errors
    /// What of it cannot be had, stored or told.
    async fn share(&self, image: &Image) -> Result<(), ApiError> {
        let manifest = self.gather(image).await?;
        let contents: Vec<Digest> = manifest.parts.iter().map(|(digest, _)| digest).chain([&manifest.digest]).cloned().collect();
        self.copies.spread(&contents).await.map_err(|error| ApiError::unavailable(error.to_string()))?;
        let by_operator = self.link.place().is_some_and(|place| place.is_manager());
        for named in image.names.iter().filter_map(|name| name.parse::<ImageRef>().ok()) {
            let tags = named.tag.clone().into_iter().collect();
            let mut request = publication(named.cluster_repository(), tags, &manifest);
            request.by_operator = by_operator;
            ask!(self.link, None, publish_image(request))?;
        }
        Ok(())
    }

    /// All parts of an image in the depot, packed.
    pub(super) async fn gather(&self, image: &Image) -> Result<Manifest, ApiError> {
        let bytes = self.images.manifest(&image.digest).map_err(internal)?;
        let manifest = Manifest::from_bytes(&bytes).map_err(internal)?;
        for (digest, size) in manifest.parts.iter().chain([&(manifest.digest.clone(), manifest.size)]) {
            self.take(image, digest, *size).await?;
        }
        Ok(manifest)
    }

    /// Sees to it that a part of an image is in the depot, from wherever it can be had.
    async fn take(&self, image: &Image, digest: &Digest, size: u64) -> Result<(), ApiError> {
        let depot = &self.copies.depot;
        if depot.lease(digest, "", now()).await.map_err(internal)? {
            return Ok(());
        }
        if let Some(part) = self.images.local_blob(&image.digest, &digest.to_string()) {
            return depot.receive(digest, size, pieces(part), now()).await.map_err(internal);
        }
        if self.copies.fetch(digest, size).await.map_err(internal)? {
            return Ok(());
        }
        let again = self.images.fetch_again(&digest.to_string()).await;
        let again = again.map_err(|error| {
            let why = format!("a layer of what {} was built from is packed nowhere any more ({error})", image.names.join(", "));
            ApiError::new(ApiErrorKind::Precondition, cluster_api::status::code::IMAGE, why)
                .hint("import or pull the image that it was built from again")
        })?;
        depot.receive(digest, size, again, now()).await.map_err(internal)
    }
}

pub(super) fn internal(error: impl ToString) -> ApiError {
    ApiError::internal(error.to_string())
}

/// What a thread writes, as a stream.
fn pieces(part: LocalBlob) -> impl Stream<Item = io::Result<Bytes>> + Send {
    let (send, receive) = mpsc::channel(WAITING);
    tokio::task::spawn_blocking(move || {
        let mut writer = io::BufWriter::with_capacity(PIECE, Pieces(send.clone()));
        if let Err(error) = part.write(&mut writer).and_then(|()| writer.flush()) {
            // Who has gone away does not want to know.
            let _ = send.blocking_send(Err(error));
        }
    });
    ReceiverStream::new(receive)
}

struct Pieces(mpsc::Sender<io::Result<Bytes>>);

impl Write for Pieces {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.blocking_send(Ok(Bytes::copy_from_slice(bytes))).map_err(|_| io::ErrorKind::BrokenPipe)?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
