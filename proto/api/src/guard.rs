//! The authorization layer around every gRPC server. It checks each request against the table in
//! `callers`, and passes the caller's identity to the handler.
//!
//! A node has the lesser of the role in its certificate and its current role in the cluster's
//! state. Long-running calls are rechecked periodically, and are terminated if the caller loses
//! access. Requests from unauthenticated clients are limited in size and duration.

mod claim;
mod lasting;

use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use cluster_types::{Access, NamedId, NodeId, Role};
use futures::future::BoxFuture;
use http::{Request, Response};
use http_body_util::{BodyExt as _, LengthLimitError, Limited};
use tonic::Status;
use tonic::body::Body;
use tower::{BoxError, Layer, Service};

use crate::caller::{Caller, FORWARDED, TOKEN};
use crate::callers::CallerKind;
use crate::crowd::{Crowd, Guest};
use crate::identity::Identity;
use claim::Claim;
use lasting::Watch;

/// The maximum size of a request from an unauthenticated client. A certificate request takes a few
/// thousand bytes.
pub const STRANGERS_BYTES: usize = 32 << 10;
/// The timeout of an unauthenticated request. The slowest such request is a network probe.
const STRANGERS_PATIENCE: Duration = Duration::from_secs(15);
/// The maximum number of concurrent unauthenticated requests, per address and in total.
const STRANGERS_CALLS: (usize, usize) = (64, 1_024);

/// The status of a calling node according to the cluster's state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Standing {
    /// The node is a member with this role.
    Member(Role),
    /// The node's certificate is newer than this manager's state. The state has the node in this
    /// role, or does not have it yet.
    Ahead(Option<Role>),
    /// The node's certificate has expired, and the node has already used a newer one.
    Outlived,
    /// The node was removed from the cluster.
    Removed,
}

/// Looks up callers in the cluster's state. It is called for every request, and once per second
/// during a long-running call.
pub trait Register: Send + Sync {
    /// Returns the status of a node. `shown` is its certificate, or `None` if another manager
    /// forwarded the request.
    fn node(&self, node: NodeId, shown: Option<&Identity>) -> Standing;

    /// Returns the id and current access level of a token, or `None` if the token is unknown or no
    /// longer valid.
    fn token(&self, shown: Shown) -> Option<(NamedId, Access)>;
}

/// Identifies an access token.
#[derive(Clone, Copy)]
pub enum Shown {
    /// The secret that the token's holder presented.
    Secret(u128),
    /// The token's id, in a request that another manager forwarded.
    Id(NamedId),
}

/// A function serves as a lookup that accepts no access tokens.
impl<F: Fn(NodeId, Option<&Identity>) -> Standing + Send + Sync> Register for F {
    fn node(&self, node: NodeId, shown: Option<&Identity>) -> Standing {
        self(node, shown)
    }

    fn token(&self, _: Shown) -> Option<(NamedId, Access)> {
        None
    }
}

/// A shared [`IdentityLookup`].
pub type Admit = Arc<dyn Register>;

/// A layer that wraps a service in an [`AuthzService`].
#[derive(Clone)]
pub struct GuardLayer {
    admit: Admit,
    strangers: Arc<Crowd>,
}

impl GuardLayer {
    /// Creates a layer that looks up callers with `admit`.
    #[must_use]
    pub fn new(admit: Admit) -> Self {
        let (each, all) = STRANGERS_CALLS;
        Self { admit, strangers: Crowd::new(each, all) }
    }
}

impl<S> Layer<S> for GuardLayer {
    type Service = Guard<S>;

    fn layer(&self, inner: S) -> Guard<S> {
        Guard { inner, admit: Arc::clone(&self.admit), strangers: Arc::clone(&self.strangers) }
    }
}

/// A service that rejects unauthorized requests and passes on the others.
#[derive(Clone)]
pub struct Guard<S> {
    inner: S,
    admit: Admit,
    strangers: Arc<Crowd>,
}

impl<S, B, R> Service<Request<B>> for Guard<S>
where
    S: Service<Request<Body>, Response = Response<R>>,
    B: http_body::Body<Data = bytes::Bytes, Error: Into<BoxError>> + Send + 'static,
    R: http_body::Body<Data = bytes::Bytes, Error: Into<BoxError>> + Send + 'static,
    S::Future: Send + 'static,
    S::Error: Send + 'static,
{
    type Response = Response<Body>;
    type Error = S::Error;
    type Future = BoxFuture<'static, Result<Response<Body>, S::Error>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(cx)
    }

    fn call(&mut self, mut request: Request<B>) -> Self::Future {
        let claim = Claim::of(&request);
        let caller = match claim.judge(&self.admit) {
            Ok(caller) => caller,
            Err(status) => return Box::pin(async move { Ok(status.into_http()) }),
        };
        request.headers_mut().remove(FORWARDED);
        request.headers_mut().remove(TOKEN);
        request.extensions_mut().insert(caller);
        match caller {
            Caller { kind: CallerKind::Anyone, .. } => {
                let guest = claim.stranger().map(|address| self.strangers.enter(address));
                let call = self.inner.call(request.map(|body| Body::new(Limited::new(body, STRANGERS_BYTES).map_err(too_large))));
                Box::pin(in_time(call, guest))
            }
            // A caller on the Unix socket has full access as long as the connection is open.
            Caller { node: None, token: None, .. } => {
                let call = self.inner.call(request.map(Body::new));
                Box::pin(async move { Ok(call.await?.map(Body::new)) })
            }
            Caller { .. } => {
                let call = self.inner.call(request.map(Body::new));
                Box::pin(Watch::new(claim, Arc::clone(&self.admit)).over(call))
            }
        }
    }
}

/// Converts a body size error to a gRPC status, so that it is reported correctly wherever the body
/// is read.
fn too_large(error: BoxError) -> BoxError {
    if !error.is::<LengthLimitError>() {
        return error;
    }
    let mut status = Status::resource_exhausted(format!("an unauthenticated request is limited to {STRANGERS_BYTES} bytes"));
    status.set_source(Arc::from(error));
    status.into()
}

/// Runs an unauthenticated call until it finishes, times out or is evicted. None of these calls has
/// a streaming response.
async fn in_time<R, E>(call: impl Future<Output = Result<Response<R>, E>>, guest: Option<Guest>) -> Result<Response<Body>, E>
where
    R: http_body::Body<Data = bytes::Bytes, Error: Into<BoxError>> + Send + 'static,
{
    let crowded = async {
        match guest {
            Some(mut guest) => guest.sent_away().await,
            None => std::future::pending().await,
        }
    };
    let refusal = tokio::select! {
        biased;
        answer = call => return Ok(answer?.map(Body::new)),
        () = crowded => Status::resource_exhausted("too many unauthenticated requests from this address"),
        () = tokio::time::sleep(STRANGERS_PATIENCE) => Status::deadline_exceeded(format!("the request timed out after {} s", STRANGERS_PATIENCE.as_secs())),
    };
    Ok(refusal.into_http())
}
