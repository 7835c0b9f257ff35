//! Forwards one request to a service. The request is retried only if no replica has processed it,
//! or if it is idempotent (RFC 9110, 9.2.2), and only while its body can be replayed. It waits
//! while the service has no replica that accepts connections.

use std::sync::Arc;
use std::time::{Duration, Instant};

use cluster_types::route::{AppProtocol, drain_timeout};
use http::{Response, StatusCode};
use tokio::time::timeout;

use crate::error_response::ErrorResponse;
use crate::head::RequestHead;
use crate::pool::{ConnectionPool, LoginKey, Logins, SendError, Transport, UpstreamConnection};
use crate::replica::InFlightRequest;
use crate::response_body::{ResponseBody, UpstreamExchange};
use crate::router::Router;
use crate::service::ReplicaPreference;
use crate::stats::{Attempts, QueuedRequest};
use crate::table::RouteEntry;
use crate::upload::Upload;

/// The retry limits. `MAX_RETRIES` applies if a replica may have processed the request, and
/// `MAX_UNPROCESSED_RETRIES` applies if no replica has.
const MAX_RETRIES: u32 = 2;
const MAX_UNPROCESSED_RETRIES: u32 = 8;
/// The minimum and maximum delay before retrying replicas that refused the connection.
const MIN_RECONNECT_DELAY: Duration = Duration::from_millis(20);
const MAX_RECONNECT_DELAY: Duration = Duration::from_millis(500);
const RECONNECT_DELAY_PER_REQUEST: Duration = Duration::from_millis(10);
/// The status codes that count as a failure of the replica.
const UPSTREAM_FAILURE_STATUSES: [StatusCode; 3] = [StatusCode::BAD_GATEWAY, StatusCode::SERVICE_UNAVAILABLE, StatusCode::GATEWAY_TIMEOUT];

/// Forwards one request to the replicas of a service.
pub(crate) struct Forwarder<'a> {
    pub(crate) router: &'a Router,
    pub(crate) entry: &'a RouteEntry,
    pub(crate) port: u16,
    pub(crate) head: &'a RequestHead,
    pub(crate) upload: &'a Upload,
    pub(crate) logins: &'a Logins,
    pub(crate) desired: ReplicaPreference<'a>,
    pub(crate) tries: &'a mut Attempts,
}

/// The reason why an attempt produced no response.
enum AttemptError {
    /// The connection could not be established.
    ConnectFailed,
    /// The replica did not start processing the request.
    NotProcessed,
    /// The connection closed before the response arrived. If the connection was reused from the
    /// pool (`was_used`), the replica may simply have closed it for being idle.
    ConnectionClosed { was_used: bool },
    /// Retrying on another replica would not help.
    Final(ErrorResponse),
}

impl Forwarder<'_> {
    pub(crate) async fn forward(mut self) -> Result<Response<ResponseBody>, ErrorResponse> {
        let (begun, book) = (Instant::now(), &self.entry.service.book);
        let (mut held, mut repeats, mut returns, mut now) = (None, 0, 0, begun);
        // Such a connection may have been closed for being idle. It was not if a replica then refuses the next one.
        let mut has_lost_idle_connection = false;
        loop {
            let diverted = self.tries.diverted.take().and_then(|container| container.begin());
            // A retry goes to a replica, and says nothing about the comparison.
            self.tries.side.take_if(|_| diverted.is_none());
            let open = match diverted.or_else(|| self.choose(now)) {
                Some(open) => open,
                None => Box::pin(self.wait_for_replica(begun, &mut held)).await.inspect(|_| now = Instant::now())?,
            };
            self.tries.record(&open.0);
            let private = self.logins.pool(self.login_key(), &open.0, &self.head.parts.headers);
            // A login is valid only on its connection, so even a request that cannot be retried must use it.
            // In a comparison, a connection that was closed for being idle would look like a crash.
            let may_reuse = private.is_some() || (self.head.is_idempotent() && self.upload.is_replayable() && self.tries.side.is_none());
            let pool = private.unwrap_or_else(|| open.0.pool(self.port, self.protocol()));
            let kept = if repeats + returns == 0 { pool.take(may_reuse, now) } else { None };
            let sent = self.send(&pool, kept).await;
            let took = std::mem::replace(&mut now, Instant::now());
            self.record_outcome(&open, sent.as_ref().map(|(response, _)| response.status()), now - took, now);
            match sent {
                Ok((response, connection)) => {
                    return Ok(ResponseBody::from_upstream(response, UpstreamExchange { open, pool, connection, answered: now }));
                }
                Err(AttemptError::Final(refusal)) => return Err(refusal),
                Err(AttemptError::ConnectFailed) if now - begun < self.queue_timeout() => {
                    if std::mem::take(&mut has_lost_idle_connection) {
                        book.record_break(self.entry, self.head, self.tries);
                    }
                    self.avoid(&open);
                }
                Err(AttemptError::NotProcessed) if returns < MAX_UNPROCESSED_RETRIES && self.upload.rewind() => returns += 1,
                Err(AttemptError::ConnectionClosed { was_used })
                    if repeats < MAX_RETRIES && self.head.is_idempotent() && self.upload.rewind() && book.try_spend_retry() =>
                {
                    has_lost_idle_connection = was_used;
                    if !was_used {
                        book.record_break(self.entry, self.head, self.tries);
                        self.avoid(&open);
                    }
                    repeats += 1;
                }
                Err(error) => {
                    self.tries.is_broken = matches!(error, AttemptError::ConnectionClosed { .. });
                    return Err(ErrorResponse::NO_UPSTREAM_RESPONSE);
                }
            }
        }
    }

    fn avoid(&mut self, InFlightRequest(replica): &InFlightRequest) {
        self.desired.tried.push(replica.view.address);
        self.entry.service.book.record_retry(&self.entry.way, replica);
    }

    fn login_key(&self) -> LoginKey {
        LoginKey { client: self.head.client, service: self.entry.service.view.id, port: self.port, protocol: self.protocol() }
    }

    /// Chooses the replica that the client has logged in to, or one from the latest routing table. If
    /// the chosen replica has just been removed, this reloads the table, which then no longer lists
    /// that replica, and chooses again.
    fn choose(&self, now: Instant) -> Option<InFlightRequest> {
        let login = self.logins.find(self.login_key()).filter(|login| !self.desired.tried.contains(&login.replica.view.address));
        if let Some(open) = login.and_then(|login| login.replica.begin()) {
            return Some(open);
        }
        loop {
            let table = self.router.table.load();
            if let Some(open) = table.services.get(&self.entry.service.view.id)?.choose(&self.desired, table.node, now)?.begin() {
                return Some(open);
            }
        }
    }

    /// Waits until a replica is available, for example while the only replica is being replaced or
    /// a new one is not listening yet. Fails without waiting if all replicas have been failing for
    /// a long time, or if nothing listens on the port.
    async fn wait_for_replica(&mut self, begun: Instant, held: &mut Option<QueuedRequest>) -> Result<InFlightRequest, ErrorResponse> {
        let limits = self.router.limits;
        loop {
            let changed = self.router.changes.notified();
            let service = self.router.table.load().services.get(&self.entry.service.view.id).cloned();
            let service = service.filter(|service| !service.routes.is_stopped).ok_or(ErrorResponse::NO_REPLICAS)?;
            if service.refuses(self.port, limits.hold) {
                return Err(ErrorResponse::UPSTREAM_UNREACHABLE);
            }
            let failing = service.replicas.iter().map(|replica| replica.failing_for()).min();
            let refusal = if failing.is_some() { ErrorResponse::UPSTREAM_UNREACHABLE } else { ErrorResponse::NO_REPLICAS };
            let left = self.queue_timeout().checked_sub(begun.elapsed()).filter(|_| failing < Some(limits.hold)).ok_or(refusal)?;
            if held.is_none() {
                (*held, self.tries.was_held) = (Some(service.book.try_queue(limits.held).ok_or(refusal)?), true);
            }
            if service.is_awaited() {
                self.router.demand.notify_one();
            }
            // A few requests can afford to retry often, which lets them notice a started replica sooner.
            let delay = (begun.elapsed() / 4).clamp(MIN_RECONNECT_DELAY, MAX_RECONNECT_DELAY);
            let delay =
                if service.routes.may_sleep { delay.min(RECONNECT_DELAY_PER_REQUEST * service.book.queued().max(1)) } else { delay };
            let _ = timeout(failing.map_or(left, |_| delay), changed).await;
            self.desired.tried.clear();
            if let Some(open) = self.choose(Instant::now()) {
                return Ok(open);
            }
        }
    }

    /// Returns how long a request may wait. It includes drain time, because the next replica may
    /// start only after the previous one has drained.
    fn queue_timeout(&self) -> Duration {
        if self.entry.page.is_some() && self.head.parts.method.is_safe() && !self.entry.service.routes.may_sleep {
            return crate::maintenance::MAX_WAIT.min(self.router.limits.hold);
        }
        self.router.limits.hold + drain_timeout(&self.entry.service.routes.list).min(self.router.limits.hold)
    }

    fn protocol(&self) -> Transport {
        match self.entry.way.route.protocol {
            AppProtocol::Http if self.head.is_grpc() => Transport::Http2,
            AppProtocol::H2c if !self.head.upgrades() => Transport::Http2,
            AppProtocol::Http | AppProtocol::H2c => Transport::Http1,
            AppProtocol::Https if self.head.is_grpc() => Transport::Http2WithTls,
            AppProtocol::Https => Transport::Http1WithTls,
        }
    }

    async fn send(
        &self,
        pool: &Arc<ConnectionPool>,
        kept: Option<UpstreamConnection>,
    ) -> Result<(Response<()>, UpstreamConnection), AttemptError> {
        let was_used = kept.is_some();
        let mut connection = match kept {
            Some(kept) => kept,
            None => Box::pin(pool.connect(&self.head.host)).await.map_err(|_| AttemptError::ConnectFailed)?,
        };
        let answered = tokio::select! {
            biased;
            answered = connection.send(self.head, self.upload.attempt_body()) => answered,
            () = self.response_timeout() => return Err(AttemptError::Final(ErrorResponse::UPSTREAM_TIMEOUT)),
        };
        answered.map(|response| (response, connection)).map_err(|error| match self.upload.client_error() {
            Some(refusal) => AttemptError::Final(refusal),
            None if matches!(error, SendError::NotProcessed) => AttemptError::NotProcessed,
            None => AttemptError::ConnectionClosed { was_used },
        })
    }

    /// Completes when the response timeout expires, counted from the last chunk of the request
    /// body. gRPC and event streams have no default timeout, because they may not respond until
    /// they have data.
    async fn response_timeout(&self) {
        let given = self.entry.way.route.timeout;
        let limit = given.unwrap_or(self.router.limits.answer);
        let mut left = Some(limit).filter(|limit| !limit.is_zero());
        while let Some(time) = left {
            tokio::time::sleep(time).await;
            left = limit.checked_sub(self.upload.idle_time());
        }
        if given.map_or_else(|| self.head.is_grpc() || self.head.accepts_event_stream(), |given| given.is_zero()) {
            std::future::pending().await
        }
    }

    /// Updates a replica's latency and failure statistics. Fast failures do not count as latency,
    /// because they would make the replica look fast. Large uploads do not count either, because
    /// their duration depends on the client.
    fn record_outcome(
        &self,
        InFlightRequest(replica): &InFlightRequest,
        outcome: Result<StatusCode, &AttemptError>,
        took: Duration,
        now: Instant,
    ) {
        let has_failed = match outcome {
            Ok(status) => UPSTREAM_FAILURE_STATUSES.contains(&status),
            Err(
                AttemptError::ConnectFailed
                | AttemptError::ConnectionClosed { was_used: false }
                | AttemptError::Final(ErrorResponse::UPSTREAM_TIMEOUT),
            ) => true,
            Err(_) => return,
        };
        if self.upload.is_replayable() && (took > MAX_RECONNECT_DELAY || outcome.is_ok_and(|status| !status.is_server_error())) {
            replica.record_latency(took, now);
        }
        if has_failed { self.entry.service.record_failure(replica, now) } else { replica.record_success() }
    }
}
