//! Handles the image requests that arrive on the daemon's socket.

use std::sync::{Arc, Mutex, PoisonError};

use cluster_api::{ApiError, ApiErrorKind, FieldError, pb};
use cluster_async::compile_once;
use cluster_build::Builder;
use cluster_image::{Image, ImageError};
use cluster_types::ImageRef;
use cluster_types::image::InvalidImageRef;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};

use crate::build;
use crate::images::{self, Downloads};
use crate::registry::NodeRegistry;

/// The number of messages buffered for a slow client.
const CHANNEL_CAPACITY: usize = 16;

/// The messages of a streaming response.
pub type ResponseStream<T> = ReceiverStream<Result<T, Status>>;

/// Handles the image requests of the `Local` gRPC service.
#[derive(Clone)]
pub struct ImageService {
    /// The builder, with the host's image store.
    pub builder: Builder,
    /// This node's registry.
    pub registry: Arc<NodeRegistry>,
}

impl ImageService {
    /// Imports an archive, and publishes its images in the cluster.
    #[compile_once]
    pub async fn import_image(
        &self,
        request: Request<Streaming<pb::ImportImageRequest>>,
    ) -> Result<Response<pb::ImportImageResponse>, Status> {
        let store = self.builder.images.clone();
        let mut incoming = request.into_inner();
        let first = incoming.message().await?.ok_or_else(|| Status::invalid_argument("the archive is empty"))?;
        let name = Some(first.name).filter(|name| !name.is_empty());
        let (pieces, feeding) = images::receive(first.piece, incoming, |message: pb::ImportImageRequest| message.piece);
        let (imported, ()) = tokio::join!(store.import(pieces, name.as_deref()), feeding);
        let imported = imported.map_err(to_status)?;
        self.registry.publish(&imported).await?;
        Ok(Response::new(pb::ImportImageResponse { images: imported.iter().map(images::image_to_proto).collect() }))
    }

    /// Imports an archive with one image, and stores it in the cluster under the repository of `name`, without
    /// a tag. Returns its digest.
    #[compile_once]
    pub async fn import_untagged(&self, archive: Box<dyn std::io::Read + Send>, name: &ImageRef) -> Result<String, Status> {
        let imported = self.builder.images.import(archive, None).await.map_err(to_status)?;
        let image = imported.first().ok_or_else(|| Status::invalid_argument("the archive has no image"))?;
        self.registry.publish_untagged(image, std::slice::from_ref(name)).await?;
        Ok(image.digest.clone())
    }

    /// Builds an image, and streams the progress.
    #[compile_once]
    pub async fn build_image(
        &self,
        request: Request<Streaming<pb::BuildImageRequest>>,
    ) -> Result<Response<ResponseStream<pb::BuildImageResponse>>, Status> {
        let mut incoming = request.into_inner();
        let order = build::read_order(&mut incoming).await?;
        build::start(self.builder.clone(), Arc::clone(&self.registry), order, incoming, None).map(Response::new)
    }

    /// Pulls an image to this host, and streams the progress.
    #[compile_once]
    pub async fn pull_image(
        &self,
        request: Request<pb::PullImageRequest>,
    ) -> Result<Response<ResponseStream<pb::PullImageResponse>>, Status> {
        let (images, request) = (self.builder.images.clone(), request.into_inner());
        let reference: ImageRef = request.reference.parse().map_err(|error: cluster_types::image::InvalidImageRef| {
            Status::from(ApiError::invalid(vec![cluster_api::FieldError::new("reference", error.to_string())]))
        })?;
        let credentials = images::parse_credentials(&request.credentials);
        let (tell, told) = mpsc::channel(CHANNEL_CAPACITY);
        cluster_async::spawn(async move {
            let (progress, downloads) = (tell.clone(), Mutex::new(Downloads::default()));
            let pulled = images.pull(&reference, credentials, move |step| {
                let (done, total) = downloads.lock().unwrap_or_else(PoisonError::into_inner).record(step);
                // Progress is cumulative, so an update can be dropped for a slow client.
                let _ = progress.try_send(Ok(pb::PullImageResponse { done, total, image: None }));
            });
            let last = pulled.await.map_err(to_status).map(|image| {
                let size = image.size;
                pb::PullImageResponse { done: size, total: size, image: Some(images::image_to_proto(&image)) }
            });
            let _ = tell.send(last).await;
        });
        Ok(Response::new(ReceiverStream::new(told)))
    }

    /// Gives an image another name.
    #[compile_once]
    pub async fn tag_image(&self, request: Request<pb::TagImageRequest>) -> Result<Response<pb::TagImageResponse>, Status> {
        let pb::TagImageRequest { reference, name } = request.into_inner();
        let name = parse_reference("name", &name)?;
        let (image, _hold) = self.registry.ensure_current(&reference).await?;
        let image = self.builder.images.tag(&image.digest, &name).await.map_err(to_status)?;
        self.registry.publish(&[Image { names: vec![name.to_string()], ..image }]).await?;
        Ok(Response::new(pb::TagImageResponse {}))
    }

    /// Pushes an image, and streams the progress.
    #[compile_once]
    pub async fn stream_push_image(
        &self,
        request: Request<pb::PushImageRequest>,
    ) -> Result<Response<ResponseStream<pb::PushImageProgress>>, Status> {
        let pb::PushImageRequest { reference, credentials } = request.into_inner();
        let (to, registry) = (parse_reference("reference", &reference)?, Arc::clone(&self.registry));
        let (send, receive) = mpsc::channel(images::PUSH_PROGRESS_CAPACITY);
        cluster_async::spawn(async move {
            let progress = send.clone();
            let report = move |step| drop(progress.try_send(Ok(images::push_progress(step))));
            tokio::select! {
                pushed = registry.push(&reference, &to, images::parse_credentials(&credentials), report) => {
                    let _ = send.send(pushed.map(images::push_result)).await;
                }
                () = send.closed() => {}
            }
        });
        Ok(Response::new(ReceiverStream::new(receive)))
    }

    /// Streams an archive of images.
    #[compile_once]
    pub async fn save_images(
        &self,
        request: Request<pb::SaveImagesRequest>,
    ) -> Result<Response<ResponseStream<pb::SaveImagesResponse>>, Status> {
        let registry = Arc::clone(&self.registry);
        let (mut found, mut holds) = (Vec::new(), Vec::new());
        for reference in request.into_inner().references {
            let (image, hold) = registry.ensure_current(&reference).await?;
            let name = reference.parse::<ImageRef>().ok().map(|name| name.to_string()).filter(|name| image.names.contains(name));
            found.push((image, name.unwrap_or_default()));
            holds.push(hold);
        }
        let (tell, told) = mpsc::channel(CHANNEL_CAPACITY);
        cluster_async::spawn(async move {
            if let Err(status) = registry.save(&found, &tell).await {
                let _ = tell.send(Err(status)).await;
            }
            drop(holds);
        });
        Ok(Response::new(ReceiverStream::new(told)))
    }

    /// Returns an image's configuration and layers.
    #[compile_once]
    pub async fn inspect_image(&self, request: Request<pb::InspectImageRequest>) -> Result<Response<pb::InspectImageResponse>, Status> {
        let (image, _hold) = self.registry.ensure_current(&request.get_ref().reference).await?;
        let (config, layers) = self.builder.images.configuration(&image.digest).map_err(to_status)?;
        Ok(Response::new(pb::InspectImageResponse { image: Some(images::image_to_proto(&image)), config, layers }))
    }

    /// Lists the images of this host and of the cluster.
    #[compile_once]
    pub async fn list_images(&self, _: Request<pb::ListImagesRequest>) -> Result<Response<pb::ListImagesResponse>, Status> {
        let images = self.builder.images.list().iter().map(images::image_to_proto).collect();
        let (kept, last_error) = match self.registry.cluster_images().await {
            Ok(kept) => (kept, String::new()),
            Err(error) => (Vec::new(), error.message),
        };
        Ok(Response::new(pb::ListImagesResponse { images, kept, last_error }))
    }

    /// Removes an image from this host and from the cluster.
    #[compile_once]
    pub async fn remove_image(&self, request: Request<pb::RemoveImageRequest>) -> Result<Response<pb::RemoveImageResponse>, Status> {
        let reference = &request.get_ref().reference;
        let removed = match self.builder.images.remove(reference).await {
            // The cluster may have an image that this host does not.
            Err(ImageError::Missing(_)) if self.registry.delete(reference).await? => vec![reference.clone()],
            Err(error) => return Err(to_status(error)),
            Ok(removed) => {
                match self.registry.delete(reference).await {
                    // A worker may not delete a user's tag from the cluster, so only the local copy
                    // is removed.
                    Err(error) if error.kind != ApiErrorKind::Denied => return Err(error.into()),
                    _ => {}
                }
                removed.names.into_iter().chain(removed.digests).collect()
            }
        };
        Ok(Response::new(pb::RemoveImageResponse { removed }))
    }

    /// Removes unused images and cache mounts.
    #[compile_once]
    pub async fn prune_images(&self, request: Request<pb::PruneImagesRequest>) -> Result<Response<pb::PruneImagesResponse>, Status> {
        let removed = self.builder.images.prune(request.get_ref().all).await.map_err(to_status)?;
        let freed = removed.freed + self.builder.clear_cache_mounts().await.map_err(build::to_status)?;
        let digests = removed.digests.into_iter().chain(self.registry.prune().await?).collect();
        Ok(Response::new(pb::PruneImagesResponse { names: removed.names, digests, freed }))
    }
}

fn parse_reference(field: &str, text: &str) -> Result<ImageRef, Status> {
    text.parse().map_err(|error: InvalidImageRef| ApiError::from(FieldError::new(field, error.to_string())).into())
}

fn to_status(error: ImageError) -> Status {
    Status::from(images::to_api_error(&error))
}
