//! Forwards requests to the leader. A follower passes on the raw request with the caller's
//! identity, and retries briefly if the leader changes.
//!
//! A request gets an idempotency key before the first attempt, so that it is not applied twice if a
//! response is lost. If there is no leader, reads are served from this manager's own state and
//! marked as stale, and other requests fail with the reason.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use cluster_api::authz::MAX_ANONYMOUS_REQUEST_BYTES;
use cluster_api::caller::FORWARDED_HEADER;
use cluster_api::callers::is_allowed_if_limited;
use cluster_api::pb::GetRootRequest;
use cluster_api::pb::ca_client::CaClient;
use cluster_api::rpc_routing::{RpcTarget, rpc_target};
use cluster_api::status::{self, code};
use cluster_api::{ApiError, ApiErrorKind, Caller};
use cluster_types::bytes::format_bytes;
use cluster_types::limits::MAX_MESSAGE_BYTES;
use futures::future::BoxFuture;
use http::{HeaderValue, Request, Response};
use http_body_util::{BodyExt as _, Full, LengthLimitError, Limited};
use tokio::time::Instant;
use tonic::Status;
use tonic::body::Body;
use tonic::server::NamedService;
use tonic::transport::Channel;
use tower::Service;

use crate::core::{Core, LeaderLocation};
use crate::request::{IdempotencyKey, REQUEST_HEADER};
use crate::scope;

/// How long a request waits for a leader. Without a quorum, it ends after about 2 s.
const LEADER_WAIT_TIMEOUT: Duration = Duration::from_millis(1_500);
/// How much longer it waits if a majority of the managers responds. Replacing a leader whose host
/// has vanished takes longer than [`LEADER_WAIT_TIMEOUT`].
const ELECTION_WAIT_TIMEOUT: Duration = Duration::from_secs(3);
/// The delay between attempts while the leadership does not change.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);
/// How long the leader may take to start responding before it is assumed to be frozen or
/// partitioned.
const ATTEMPT_TIMEOUT: Duration = Duration::from_millis(1_500);
/// The attempt timeout for methods that wait for other managers.
const LONG_ATTEMPT_TIMEOUT: Duration = Duration::from_secs(15);
/// The methods during which the leader may wait for an external registry. They get
/// [`LONG_ATTEMPT_TIMEOUT`] as long as the leader responds to probes.
const REGISTRY_METHODS: [&str; 6] = ["CreateService", "UpdateService", "PreviewService", "DeployStack", "SetLogin", "AdoptImage"];
/// The header that marks a forwarded request, which is never forwarded again.
const HOP_HEADER: &str = "cluster-hop";
/// The timeout for receiving the request body.
const BODY_READ_TIMEOUT: Duration = Duration::from_secs(10);
/// The message limit plus the five-byte gRPC frame header.
const MAX_BODY_BYTES: usize = MAX_MESSAGE_BYTES + 5;

/// Middleware that adds forwarding to a generated gRPC server.
#[derive(Clone)]
pub(crate) struct Forward<S> {
    inner: S,
    core: Arc<Core>,
}

impl<S> Forward<S> {
    pub(crate) fn new(core: &Arc<Core>, inner: S) -> Self {
        Self { inner, core: Arc::clone(core) }
    }
}

impl<S: NamedService> NamedService for Forward<S> {
    const NAME: &'static str = S::NAME;
}

impl<S> Service<Request<Body>> for Forward<S>
where
    S: Service<Request<Body>, Response = Response<Body>, Error = Infallible> + Clone + Send + 'static,
    S::Future: Send,
{
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Response<Body>, Infallible>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        self.inner.poll_ready(cx)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let place = rpc_target(request.uri().path());
        let caller = caller(&request);
        let limits = caller.token.and_then(|_| scope::limits_of(&self.core.raft.view(), caller));
        if limits.is_some() && !is_allowed_if_limited(request.uri().path()) {
            let refusal = ApiError::denied("this request concerns the whole cluster, and the token is limited to some stacks");
            return Box::pin(std::future::ready(Ok(Status::from(refusal).into_http())));
        }
        if let Err(refusal) = self.core.check_versions(request.uri().path(), request.headers()) {
            return Box::pin(std::future::ready(Ok(Status::from(refusal).into_http())));
        }
        if place == RpcTarget::Here {
            return Box::pin(scope::within(limits, self.inner.call(request)));
        }
        let (inner, core) = (self.inner.clone(), Arc::clone(&self.core));
        Box::pin(scope::within(limits, async move {
            let answer = match BufferedRequest::read(request).await {
                Ok(held) => held.send_with_retries(place, &core, inner).await,
                Err(status) => Err(status),
            };
            Ok(answer.unwrap_or_else(Status::into_http))
        }))
    }
}

/// A fully buffered request, which can be retried.
struct BufferedRequest {
    head: http::request::Parts,
    body: Bytes,
}

impl BufferedRequest {
    /// Reads the whole request, and adds an idempotency key if it has none.
    async fn read(request: Request<Body>) -> Result<Self, Status> {
        let (mut head, body) = request.into_parts();
        let reading = tokio::time::timeout(BODY_READ_TIMEOUT, Limited::new(body, MAX_BODY_BYTES).collect());
        let body = reading
            .await
            .map_err(|_| Status::deadline_exceeded(format!("the request was not received within {} s", BODY_READ_TIMEOUT.as_secs())))?;
        let body = body.map_err(|error| body_error(error.as_ref()))?.to_bytes();
        if !head.headers.contains_key(REQUEST_HEADER) {
            let key = HeaderValue::from_str(&IdempotencyKey::random().request().to_string());
            head.headers.insert(REQUEST_HEADER, key.map_err(|error| Status::internal(error.to_string()))?);
        }
        Ok(Self { head, body })
    }

    /// Sends the request to the leader, retrying until it responds or the time is up.
    async fn send_with_retries<S>(self, place: RpcTarget, core: &Arc<Core>, inner: S) -> Result<Response<Body>, Status>
    where
        S: Service<Request<Body>, Response = Response<Body>, Error = Infallible> + Clone,
    {
        let hopped = self.head.headers.contains_key(HOP_HEADER);
        let timeout = core.leader_timeout(LEADER_WAIT_TIMEOUT);
        let (mut until, mut may_extend) = (Instant::now() + timeout, timeout == LEADER_WAIT_TIMEOUT && !hopped);
        let mut leadership = core.raft.leadership();
        let first = *leadership.borrow();
        loop {
            match core.leader() {
                LeaderLocation::Here => {
                    let answer = call_here(inner.clone(), self.request()).await;
                    if !is_not_leader_response(&answer) {
                        return Ok(answer);
                    }
                }
                LeaderLocation::At(address) if !hopped => match Box::pin(self.forward_to(place, core, address)).await {
                    Ok(answer) if !is_not_leader_response(&answer) => {
                        core.clear_no_leader();
                        return Ok(answer);
                    }
                    Ok(_) => {}
                    Err(error) => tracing::debug!(%address, %error, "failed to forward a request to the leader"),
                },
                LeaderLocation::At(_) | LeaderLocation::Unknown => {}
            }
            if Instant::now() >= until && std::mem::take(&mut may_extend) && Box::pin(core.expects_new_leader(&first)).await {
                until = Instant::now() + ELECTION_WAIT_TIMEOUT;
            }
            if hopped || Instant::now() >= until {
                core.record_no_leader();
                return Box::pin(self.without_leader(place, core, inner)).await;
            }
            // Retry when the leadership changes, or after the interval with the same leader.
            drop(tokio::time::timeout(RETRY_INTERVAL, leadership.changed()).await);
        }
    }

    /// Handles a request when no leader responded: serves a stale read if the method allows it, and
    /// fails otherwise.
    async fn without_leader<S>(&self, place: RpcTarget, core: &Core, inner: S) -> Result<Response<Body>, Status>
    where
        S: Service<Request<Body>, Response = Response<Body>, Error = Infallible> + Clone,
    {
        match place {
            RpcTarget::LeaderOrOld if !self.head.headers.contains_key(HOP_HEADER) => Ok(call_here(inner, self.request()).await),
            RpcTarget::LeaderOrOld | RpcTarget::Leader | RpcTarget::LeaderAtLength | RpcTarget::Here => {
                Err(core.no_leader_error().await.into())
            }
        }
    }

    async fn forward_to(&self, place: RpcTarget, core: &Core, address: SocketAddr) -> Result<Response<Body>, String> {
        let mut request = self.request();
        let caller = caller(&request);
        let value = HeaderValue::from_str(&caller.to_forwarded()).map_err(|error| error.to_string())?;
        request.headers_mut().insert(FORWARDED_HEADER, value);
        request.headers_mut().insert(HOP_HEADER, HeaderValue::from_static("1"));
        *request.extensions_mut() = http::Extensions::new();
        let mut channel = core.channel(address).map_err(|error| error.to_string())?;
        let timeout = if place == RpcTarget::LeaderAtLength { LONG_ATTEMPT_TIMEOUT } else { core.leader_timeout(ATTEMPT_TIMEOUT) };
        let probed = channel.clone();
        let expired = async {
            if self.head.uri.path().rsplit('/').next().is_some_and(|method| REGISTRY_METHODS.contains(&method)) {
                drop(tokio::time::timeout(LONG_ATTEMPT_TIMEOUT, wait_until_unresponsive(probed, timeout)).await);
            } else {
                tokio::time::sleep(timeout).await;
            }
        };
        let calling = async {
            std::future::poll_fn(|cx| channel.poll_ready(cx)).await?;
            channel.call(request).await
        };
        tokio::select! {
            biased;
            answer = calling => answer.map_err(|error| error.to_string()),
            () = expired => Err(format!("it did not start responding within {} ms", timeout.as_millis())),
        }
    }

    fn request(&self) -> Request<Body> {
        let mut request = Request::new(Body::new(Full::new(self.body.clone())));
        *request.method_mut() = self.head.method.clone();
        *request.uri_mut() = self.head.uri.clone();
        *request.version_mut() = self.head.version;
        *request.headers_mut() = self.head.headers.clone();
        *request.extensions_mut() = self.head.extensions.clone();
        request
    }
}

/// Probes a manager repeatedly, and returns once `limit` passes without a successful probe.
async fn wait_until_unresponsive(channel: Channel, limit: Duration) {
    let mut client = CaClient::new(channel);
    loop {
        tokio::time::sleep(limit / 3).await;
        if !matches!(tokio::time::timeout(limit * 2 / 3, client.get_root(GetRootRequest {})).await, Ok(Ok(_))) {
            return;
        }
    }
}

/// Converts an error from reading the request body into a status.
fn body_error(error: &(dyn std::error::Error + Send + Sync + 'static)) -> Status {
    // Search the whole error chain for a size limit error, because an outer layer enforces a
    // smaller limit for unauthenticated clients.
    let mut causes = std::iter::successors(Some(error as &dyn std::error::Error), |error| error.source());
    if !causes.any(|cause| cause.is::<LengthLimitError>()) {
        return ApiError::unavailable(format!("the request was interrupted: {error}")).into();
    }
    let (most, strangers) = (format_bytes(MAX_MESSAGE_BYTES as u64), format_bytes(MAX_ANONYMOUS_REQUEST_BYTES as u64));
    let what = format!("the request is too large: the limit is {most}, or {strangers} for clients without a certificate");
    let error = ApiError::new(ApiErrorKind::Full, code::LIMIT, what);
    error.hint("keep large data out of environment variables and arguments; mount a host file with --mount type=bind instead").into()
}

/// Returns the caller that the authorization layer identified. Without that layer, the caller is
/// unauthenticated.
fn caller(request: &Request<Body>) -> Caller {
    request.extensions().get().copied().unwrap_or(Caller::ANYONE)
}

async fn call_here<S>(mut inner: S, request: Request<Body>) -> Response<Body>
where
    S: Service<Request<Body>, Response = Response<Body>, Error = Infallible>,
{
    match inner.call(request).await {
        Ok(answer) => answer,
    }
}

/// Returns whether a response only reports that the manager is not the leader or is not ready.
fn is_not_leader_response(answer: &Response<Body>) -> bool {
    Status::from_header_map(answer.headers()).is_some_and(|status| status::is_not_leader(&status))
}
