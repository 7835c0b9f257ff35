//! An open connection. It identifies the caller in each request, and sends no change to a cluster of an earlier format.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};

use cluster_api::pb::control_client::ControlClient;
use cluster_api::{pb, versions};
use cluster_types::FormatVersion;
use futures::future::BoxFuture;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::http::{HeaderValue, Request, Response};
use tonic::transport::Channel;
use tower::{Service, ServiceExt as _};

/// An open connection to a daemon or manager.
#[derive(Debug, Clone)]
pub struct Connection {
    channel: Channel,
    /// The header by which a manager identifies the caller.
    identity: Option<(&'static str, HeaderValue)>,
    /// Whether the cluster is known to have this client's format or a later one.
    is_current: Arc<AtomicBool>,
}

impl Connection {
    pub(crate) fn new(channel: Channel) -> Self {
        Self { channel, identity: None, is_current: Arc::default() }
    }

    /// Adds a header that identifies the caller to each request.
    pub(crate) fn with_identity(self, header: &'static str, text: &str) -> Self {
        let identity = HeaderValue::try_from(text).ok().map(|mut value| {
            value.set_sensitive(true);
            (header, value)
        });
        Self { identity, ..self }
    }

    async fn check_format(&self) -> Result<(), Status> {
        if self.is_current.load(Ordering::Relaxed) {
            return Ok(());
        }
        let cluster = ControlClient::new(self.clone()).get_cluster(pb::GetClusterRequest {}).await?;
        if FormatVersion(cluster.get_ref().format) < FormatVersion::CURRENT {
            return Err(versions::upgrade_unfinished("the managers run").into());
        }
        self.is_current.store(true, Ordering::Relaxed);
        Ok(())
    }

    async fn send(self, mut request: Request<Body>) -> Result<Response<Body>, tonic::transport::Error> {
        if versions::waits_for_upgrade(request.uri().path())
            && let Err(status) = self.check_format().await
        {
            return Ok(Status::from(cluster_api::ApiError::from(status)).into_http());
        }
        if let Some((header, value)) = self.identity {
            request.headers_mut().insert(header, value);
        }
        self.channel.oneshot(request).await
    }
}

impl Service<Request<Body>> for Connection {
    type Response = Response<Body>;
    type Error = tonic::transport::Error;
    type Future = BoxFuture<'static, Result<Response<Body>, Self::Error>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        Box::pin(self.clone().send(request))
    }
}
