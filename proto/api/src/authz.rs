//! The authorization layer around every gRPC server. It checks each request against the table in
//! `callers`, and passes the caller's identity to the handler.
//!
//! A node's certificate and the cluster's state each give it a role, and the less privileged of the
//! two applies. Long-running calls are rechecked periodically, and are terminated if the caller
//! loses access. Requests from unauthenticated clients are limited in size and duration.

mod claim;
mod stream_recheck;

use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use cluster_listener::{ConnectionLimiter, ConnectionSlot};
use cluster_types::{AccessLevel, NamedId, NodeId, Role};
use futures::future::BoxFuture;
use http::{Request, Response};
use http_body_util::{BodyExt as _, LengthLimitError, Limited};
use tonic::Status;
use tonic::body::Body;
use tower::{BoxError, Layer, Service};

use crate::caller::{Caller, FORWARDED_HEADER, TOKEN_HEADER};
use crate::callers::CallerKind;
use crate::identity::Identity;
use crate::versions;
use claim::Claim;
use stream_recheck::Recheck;

/// The maximum size of a request from an unauthenticated client. A certificate request takes a few
/// thousand bytes.
pub const MAX_ANONYMOUS_REQUEST_BYTES: usize = 32 << 10;
/// The timeout of an unauthenticated request. The slowest such request is a network probe.
const ANONYMOUS_REQUEST_TIMEOUT: Duration = Duration::from_secs(15);
/// The maximum number of concurrent unauthenticated requests, per address and in total.
const MAX_ANONYMOUS_REQUESTS: (usize, usize) = (64, 1_024);

/// The status of a calling node according to the cluster's state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CallerStatus {
    /// The node is a member with this role.
    Member(Role),
    /// The node's certificate is newer than this manager's copy of the state. The value is the
    /// node's role in that copy, or `None` if the copy does not contain the node yet.
    NewerCertificate(Option<Role>),
    /// The node's certificate has expired, and the node has already used a newer one.
    Superseded,
    /// The node was removed from the cluster.
    Removed,
}

/// Looks up callers in the cluster's state. It is called for every request, and once per second
/// during a long-running call.
pub trait IdentityLookup: Send + Sync {
    /// Returns the status of a node. `shown` is its certificate, or `None` if another manager
    /// forwarded the request.
    fn node(&self, node: NodeId, shown: Option<&Identity>) -> CallerStatus;

    /// Returns the id and current access level of a token, or `None` if the token is unknown or no
    /// longer valid.
    fn token(&self, shown: TokenRef) -> Option<(NamedId, AccessLevel)>;
}

/// Identifies an access token.
#[derive(Clone, Copy)]
pub enum TokenRef {
    /// The secret that the token's holder presented.
    Secret(u128),
    /// The token's id, in a request that another manager forwarded.
    Id(NamedId),
}

/// Lets a plain function act as an [`IdentityLookup`]. The function looks up nodes, and all access
/// tokens are rejected.
impl<F: Fn(NodeId, Option<&Identity>) -> CallerStatus + Send + Sync> IdentityLookup for F {
    fn node(&self, node: NodeId, shown: Option<&Identity>) -> CallerStatus {
        self(node, shown)
    }

    fn token(&self, _: TokenRef) -> Option<(NamedId, AccessLevel)> {
        None
    }
}

/// A shared [`IdentityLookup`].
pub type SharedIdentityLookup = Arc<dyn IdentityLookup>;

/// A layer that wraps a service in an [`AuthzService`].
#[derive(Clone)]
pub struct AuthzLayer {
    admit: SharedIdentityLookup,
    strangers: Arc<ConnectionLimiter>,
}

impl AuthzLayer {
    /// Creates a layer that looks up callers with `admit`.
    #[must_use]
    pub fn new(admit: SharedIdentityLookup) -> Self {
        let (each, all) = MAX_ANONYMOUS_REQUESTS;
        Self { admit, strangers: ConnectionLimiter::new(each, all) }
    }
}

impl<S> Layer<S> for AuthzLayer {
    type Service = AuthzService<S>;

    fn layer(&self, inner: S) -> AuthzService<S> {
        AuthzService { inner, admit: Arc::clone(&self.admit), strangers: Arc::clone(&self.strangers) }
    }
}

const LEAVE_METHOD: &str = "/cluster.v1.Dispatcher/Leave";

/// A service that rejects unauthorized requests and passes on the others.
#[derive(Clone)]
pub struct AuthzService<S> {
    inner: S,
    admit: SharedIdentityLookup,
    strangers: Arc<ConnectionLimiter>,
}

impl<S, B, R> Service<Request<B>> for AuthzService<S>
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
        let claim = Claim::from_request(&request);
        let caller = match claim.authorize(&self.admit) {
            Ok(caller) => caller,
            Err(status) if status.code() == tonic::Code::Unimplemented && versions::is_removed(request.uri().path(), request.headers()) => {
                return Box::pin(async move { Ok(Status::from(versions::outdated_client()).into_http()) });
            }
            Err(status) => return Box::pin(async move { Ok(status.into_http()) }),
        };
        request.headers_mut().remove(FORWARDED_HEADER);
        request.headers_mut().remove(TOKEN_HEADER);
        request.extensions_mut().insert(caller);
        match caller {
            Caller { kind: CallerKind::Anyone, .. } => {
                let guest = claim.anonymous_address().map(|address| self.strangers.admit(address));
                let call =
                    self.inner.call(request.map(|body| Body::new(Limited::new(body, MAX_ANONYMOUS_REQUEST_BYTES).map_err(too_large))));
                Box::pin(run_with_limits(call, guest))
            }
            // A caller on the Unix socket has full access as long as the connection is open. A node that
            // leaves ends its own access, so a recheck could replace the response with a refusal.
            Caller { node, token, .. } if (node.is_none() && token.is_none()) || request.uri().path() == LEAVE_METHOD => {
                let call = self.inner.call(request.map(Body::new));
                Box::pin(async move { Ok(call.await?.map(Body::new)) })
            }
            Caller { .. } => {
                let call = self.inner.call(request.map(Body::new));
                Box::pin(Recheck::new(claim, Arc::clone(&self.admit)).run(call))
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
    let mut status = Status::resource_exhausted(format!("an unauthenticated request is limited to {MAX_ANONYMOUS_REQUEST_BYTES} bytes"));
    status.set_source(Arc::from(error));
    status.into()
}

/// Runs an unauthenticated call until it finishes, times out or is evicted by the concurrency
/// limiter. The response body needs no limits, because no unauthenticated call has a streaming
/// response.
async fn run_with_limits<R, E>(
    call: impl Future<Output = Result<Response<R>, E>>,
    guest: Option<ConnectionSlot>,
) -> Result<Response<Body>, E>
where
    R: http_body::Body<Data = bytes::Bytes, Error: Into<BoxError>> + Send + 'static,
{
    let crowded = async {
        match guest {
            Some(mut guest) => guest.evicted().await,
            None => std::future::pending().await,
        }
    };
    let refusal = tokio::select! {
        biased;
        answer = call => return Ok(answer?.map(Body::new)),
        () = crowded => Status::resource_exhausted("too many unauthenticated requests from this address"),
        () = tokio::time::sleep(ANONYMOUS_REQUEST_TIMEOUT) => Status::deadline_exceeded(format!("the request timed out after {} s", ANONYMOUS_REQUEST_TIMEOUT.as_secs())),
    };
    Ok(refusal.into_http())
}
