//! Enables and disables gRPC services on a running server, so that the daemon's listeners stay open
//! while its node is promoted or demoted.

use std::convert::Infallible;
use std::sync::{Arc, PoisonError, RwLock};
use std::task::{Context, Poll};

use futures::future::BoxFuture;
use http::{Request, Response};
use tonic::Status;
use tonic::body::Body;
use tonic::service::Routes;
use tower::{Service, ServiceExt as _};

/// A set of gRPC services that can be replaced at run time. Clones share the same services.
#[derive(Clone)]
pub struct ServiceSwitch {
    behind: Arc<RwLock<Option<Routes>>>,
    closed: fn() -> Status,
}

impl ServiceSwitch {
    /// Creates a switch without services. Requests fail with the status that `closed` returns.
    #[must_use]
    pub(crate) fn closed(closed: fn() -> Status) -> Self {
        Self { behind: Arc::default(), closed }
    }

    /// Starts forwarding requests to `routes`.
    pub(crate) fn open(&self, routes: Routes) {
        *self.behind.write().unwrap_or_else(PoisonError::into_inner) = Some(routes);
    }

    /// Removes the services. Requests in progress continue.
    pub(crate) fn close(&self) {
        *self.behind.write().unwrap_or_else(PoisonError::into_inner) = None;
    }

    /// Returns routes that serve `first` at all times and forward all other requests to this
    /// switch.
    #[must_use]
    pub fn routes(&self, first: Routes) -> Routes {
        Routes::from(first.into_axum_router().fallback_service(self.clone()))
    }
}

impl Service<Request<axum::body::Body>> for ServiceSwitch {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Response<Body>, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<axum::body::Body>) -> Self::Future {
        let behind = self.behind.read().unwrap_or_else(PoisonError::into_inner).clone();
        let closed = self.closed;
        Box::pin(async move {
            let Some(routes) = behind else { return Ok(closed().into_http()) };
            match routes.oneshot(request.map(Body::new)).await {
                Ok(response) => Ok(response.map(Body::new)),
                Err(never) => Err(never),
            }
        })
    }
}
