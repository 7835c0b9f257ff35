//! The `Local` gRPC service, which handles requests to this host's daemon on the Unix socket.

use std::sync::Arc;

use cluster_api::pb;
use cluster_api::pb::local_server::LocalServer;
use cluster_distribution::{ImageService, ResponseStream};
use cluster_host::{DaemonError, machine};
use cluster_membership::{Membership, autolock};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::service::Routes;
use tonic::{Request, Response, Status, Streaming};

use crate::containers::Containers;
use crate::doctor;

/// The number of messages buffered for a slow client.
const CHANNEL_CAPACITY: usize = 16;
#[cfg(not(feature = "docker-api"))]
const NO_DOCKER_API: &str = "this daemon was built without the Docker API, which adoptions need";

/// The implementation of the `Local` service.
pub(crate) struct Local {
    membership: Arc<Membership>,
    containers: Containers,
    #[cfg(feature = "docker-api")]
    adoptions: crate::adoptions::Adoptions,
}

impl Local {
    /// Returns the services that the socket always offers.
    pub(crate) async fn routes(membership: Arc<Membership>, containers: Containers) -> Result<Routes, DaemonError> {
        let keyring = membership.host.keyring.clone();
        let local = Self {
            #[cfg(feature = "docker-api")]
            adoptions: crate::adoptions::Adoptions::start(&membership, &containers).await?,
            membership,
            containers,
        };
        let local = LocalServer::new(local).max_decoding_message_size(cluster_types::limits::MAX_MESSAGE_BYTES);
        Ok(autolock::routes(keyring, Routes::new(local)))
    }

    fn images(&self) -> Result<&ImageService, DaemonError> {
        self.containers.images.as_ref().ok_or(DaemonError::NoImages)
    }
}

#[tonic::async_trait]
impl pb::local_server::Local for Local {
    type JoinStream = ResponseStream<pb::JoinResponse>;
    type BuildImageStream = ResponseStream<pb::BuildImageResponse>;
    type PullImageStream = ResponseStream<pb::PullImageResponse>;
    type StreamPushImageStream = ResponseStream<pb::PushImageProgress>;
    type SaveImagesStream = ResponseStream<pb::SaveImagesResponse>;

    async fn status(&self, _: Request<pb::StatusRequest>) -> Result<Response<pb::StatusResponse>, Status> {
        let containers = self.containers.runtime.list().await.map_or(0, |list| list.len());
        let mut status = pb::StatusResponse {
            hostname: machine::hostname(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            containers: u32::try_from(containers).unwrap_or(u32::MAX),
            runtime: if self.containers.embedded.is_some() { "embedded" } else { "fake" }.to_owned(),
            network_error: self.containers.data_path.report().borrow().last_error.clone().unwrap_or_default(),
            ..pb::StatusResponse::default()
        };
        self.membership.describe(&mut status).await;
        Ok(Response::new(status))
    }

    async fn diagnose(&self, _: Request<pb::DiagnoseRequest>) -> Result<Response<pb::DiagnoseResponse>, Status> {
        let status = self.status(Request::new(pb::StatusRequest {})).await?.into_inner();
        Ok(Response::new(doctor::diagnose(&self.membership.host.config, &self.containers, status).await))
    }

    async fn adopt(&self, _request: Request<pb::AdoptRequest>) -> Result<Response<pb::AdoptResponse>, Status> {
        #[cfg(feature = "docker-api")]
        return self.adoptions.handle(_request.into_inner()).await.map(Response::new);
        #[cfg(not(feature = "docker-api"))]
        Err(Status::failed_precondition(NO_DOCKER_API))
    }

    async fn adopt_on_host(&self, _request: Request<pb::AdoptHostMessage>) -> Result<Response<pb::AdoptHostMessage>, Status> {
        #[cfg(feature = "docker-api")]
        return self.adoptions.handle_on_host(_request.into_inner()).await.map(Response::new);
        #[cfg(not(feature = "docker-api"))]
        Err(Status::failed_precondition(NO_DOCKER_API))
    }

    async fn init(&self, request: Request<pb::InitRequest>) -> Result<Response<pb::InitResponse>, Status> {
        Ok(Response::new(self.membership.init(request.into_inner()).await?))
    }

    async fn join(&self, request: Request<pb::JoinRequest>) -> Result<Response<Self::JoinStream>, Status> {
        let (tell, told) = mpsc::channel(CHANNEL_CAPACITY);
        let (membership, request) = (Arc::clone(&self.membership), request.into_inner());
        // Use a separate task, so that a client disconnect does not leave the node partially
        // joined.
        cluster_async::spawn(async move {
            let outcome = membership.join(&request, |check| drop(tell.try_send(Ok(check)))).await;
            let _ = tell.send(outcome.map_err(Status::from)).await;
        });
        Ok(Response::new(ReceiverStream::new(told)))
    }

    async fn leave(&self, request: Request<pb::LeaveRequest>) -> Result<Response<pb::LeaveResponse>, Status> {
        let (membership, force) = (Arc::clone(&self.membership), request.into_inner().force);
        let left = cluster_async::spawn(async move { membership.leave(force).await });
        left.await.map_err(|error| Status::internal(error.to_string()))??;
        let directory = self.membership.host.config.data_dir.join("volumes");
        let volumes =
            cluster_async::spawn_blocking(move || cluster_runtime::volume_names(&directory).unwrap_or_default()).await.unwrap_or_default();
        Ok(Response::new(pb::LeaveResponse { volumes }))
    }

    async fn recover(&self, request: Request<Streaming<pb::RecoverRequest>>) -> Result<Response<pb::RecoverResponse>, Status> {
        let mut pieces = request.into_inner();
        let mut first = pieces.message().await?.ok_or_else(|| Status::invalid_argument("the recovery request is empty"))?;
        let mut backup = std::mem::take(&mut first.backup);
        while let Some(piece) = pieces.message().await? {
            backup.extend(piece.backup);
        }
        let (membership, backup) = (Arc::clone(&self.membership), Some(backup).filter(|backup| !backup.is_empty()));
        // Use a separate task, so that a client disconnect does not interrupt the recovery.
        let recovered = cluster_async::spawn(async move { membership.recover(first, backup).await });
        Ok(Response::new(recovered.await.map_err(|error| Status::internal(error.to_string()))??))
    }

    async fn import_image(&self, request: Request<Streaming<pb::ImportImageRequest>>) -> Result<Response<pb::ImportImageResponse>, Status> {
        self.images()?.import_image(request).await
    }

    async fn build_image(&self, request: Request<Streaming<pb::BuildImageRequest>>) -> Result<Response<Self::BuildImageStream>, Status> {
        self.images()?.build_image(request).await
    }

    async fn pull_image(&self, request: Request<pb::PullImageRequest>) -> Result<Response<Self::PullImageStream>, Status> {
        self.images()?.pull_image(request).await
    }

    async fn tag_image(&self, request: Request<pb::TagImageRequest>) -> Result<Response<pb::TagImageResponse>, Status> {
        self.images()?.tag_image(request).await
    }

    async fn stream_push_image(&self, request: Request<pb::PushImageRequest>) -> Result<Response<Self::StreamPushImageStream>, Status> {
        self.images()?.stream_push_image(request).await
    }

    async fn save_images(&self, request: Request<pb::SaveImagesRequest>) -> Result<Response<Self::SaveImagesStream>, Status> {
        self.images()?.save_images(request).await
    }

    async fn inspect_image(&self, request: Request<pb::InspectImageRequest>) -> Result<Response<pb::InspectImageResponse>, Status> {
        self.images()?.inspect_image(request).await
    }

    async fn list_images(&self, request: Request<pb::ListImagesRequest>) -> Result<Response<pb::ListImagesResponse>, Status> {
        self.images()?.list_images(request).await
    }

    async fn remove_image(&self, request: Request<pb::RemoveImageRequest>) -> Result<Response<pb::RemoveImageResponse>, Status> {
        self.images()?.remove_image(request).await
    }

    async fn prune_images(&self, request: Request<pb::PruneImagesRequest>) -> Result<Response<pb::PruneImagesResponse>, Status> {
        self.images()?.prune_images(request).await
    }

    async fn get_disk_usage(&self, _: Request<pb::GetDiskUsageRequest>) -> Result<Response<pb::GetDiskUsageResponse>, Status> {
        let usage = self.containers.store.usage().await.map_err(Status::failed_precondition)?;
        Ok(Response::new(pb::GetDiskUsageResponse { usage: Some(usage) }))
    }
}
