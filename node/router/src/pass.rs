//! Forwards one request to a service. The request is retried only if no replica has processed it,
//! or if it is idempotent (RFC 9110, 9.2.2), and only while its body can be replayed. It waits
//! while the service has no replica that accepts connections.

use std::error::Error as _;
use std::sync::Arc;
use std::time::{Duration, Instant};

use cluster_types::route::{AppProtocol, drain_limit};
use http::{Response, StatusCode};
use hyper::body::Incoming;
use tokio::time::timeout;

use crate::answer::{Answer, Exchange};
use crate::book::{Held, Tries};
use crate::head::Head;
use crate::pool::{Connection, Pool};
use crate::refusal::Refusal;
use crate::replica::Open;
use crate::router::Router;
use crate::service::Wish;
use crate::table::Entry;
use crate::upload::Upload;

/// The maximum number of retries of a request that a replica may have processed, and of one that no
/// replica has processed.
const REPEATS: u32 = 2;
const RETURNS: u32 = 8;
/// The minimum and maximum delay before retrying replicas that refused the connection.
const SOON: Duration = Duration::from_millis(20);
const LATER: Duration = Duration::from_millis(500);
/// The status codes that count as a failure of the replica.
const UNFIT: [StatusCode; 3] = [StatusCode::BAD_GATEWAY, StatusCode::SERVICE_UNAVAILABLE, StatusCode::GATEWAY_TIMEOUT];

/// Forwards one request to the replicas of a service.
pub(crate) struct Pass<'a> {
    pub(crate) router: &'a Router,
    pub(crate) entry: &'a Entry,
    pub(crate) port: u16,
    pub(crate) head: &'a Head,
    pub(crate) upload: &'a Upload,
    pub(crate) wish: Wish<'a>,
    pub(crate) tries: &'a mut Tries,
}

/// The reason why an attempt produced no response.
enum Miss {
    /// The connection could not be established.
    Unreached,
    /// The replica did not start processing the request.
    Returned,
    /// The connection closed before the response. A reused connection may merely have been closed
    /// as idle.
    Broken { was_used: bool },
    /// Retrying on another replica would not help.
    Final(Refusal),
}

impl Pass<'_> {
    pub(crate) async fn answer(mut self) -> Result<Response<Answer>, Refusal> {
        let (begun, book) = (Instant::now(), &self.entry.service.book);
        let (mut held, mut repeats, mut returns, mut now) = (None, 0, 0, begun);
        loop {
            let open = match self.choose(now) {
                Some(open) => open,
                None => Box::pin(self.wait(begun, &mut held)).await.inspect(|_| now = Instant::now())?,
            };
            self.tries.note(&open.0);
            let pool = open.0.pool(self.port, self.protocol());
            let kept = if repeats + returns == 0 { pool.take(self.head.may_repeat() && self.upload.is_small(), now) } else { None };
            let sent = self.send(&pool, kept).await;
            let took = std::mem::replace(&mut now, Instant::now());
            self.judge(&open, sent.as_ref().map(|(response, _)| response.status()), now - took, now);
            match sent {
                Ok((response, mut connection)) => {
                    connection.answered = Some(now);
                    return Ok(Answer::passed(response, Exchange { open, pool, connection }));
                }
                Err(Miss::Final(refusal)) => return Err(refusal),
                Err(Miss::Unreached) if now - begun < self.patience() => self.avoid(&open),
                Err(Miss::Returned) if returns < RETURNS && self.upload.rewind() => returns += 1,
                Err(Miss::Broken { was_used })
                    if repeats < REPEATS && self.head.may_repeat() && self.upload.rewind() && book.may_repeat() =>
                {
                    if !was_used {
                        self.avoid(&open);
                    }
                    repeats += 1;
                }
                Err(_) => return Err(Refusal::NO_ANSWER),
            }
        }
    }

    fn avoid(&mut self, Open(replica): &Open) {
        self.wish.tried.push(replica.view.address);
        self.entry.service.book.retried(&self.entry.way, replica);
    }

    /// Chooses a replica from the latest table. If that replica has just been removed, the table is
    /// loaded again, and the newer one no longer contains it.
    fn choose(&self, now: Instant) -> Option<Open> {
        loop {
            let table = self.router.table.load();
            if let Some(open) = table.services.get(&self.entry.service.view.id)?.choose(&self.wish, table.node, now)?.begin() {
                return Some(open);
            }
        }
    }

    /// Waits for a replica, because the only one is being replaced or a new one is not listening
    /// yet. Fails instead if all replicas have been failing for a long time.
    async fn wait(&mut self, begun: Instant, held: &mut Option<Held>) -> Result<Open, Refusal> {
        let limits = self.router.limits;
        loop {
            let changed = self.router.changes.notified();
            let service = self.router.table.load().services.get(&self.entry.service.view.id).cloned();
            let service = service.filter(|service| !service.routes.is_stopped).ok_or(Refusal::NOBODY)?;
            let failing = service.replicas.iter().map(|replica| replica.failing()).min();
            let refusal = if failing.is_some() { Refusal::UNREACHED } else { Refusal::NOBODY };
            let left = self.patience().checked_sub(begun.elapsed()).filter(|_| failing < Some(limits.hold)).ok_or(refusal)?;
            if held.is_none() {
                (*held, self.tries.was_held) = (Some(service.book.hold(limits.held).ok_or(refusal)?), true);
            }
            let _ = timeout(failing.map_or(left, |_| (begun.elapsed() / 4).clamp(SOON, LATER)), changed).await;
            self.wish.tried.clear();
            if let Some(open) = self.choose(Instant::now()) {
                return Ok(open);
            }
        }
    }

    /// Returns how long a request may wait. It includes drain time, because the next replica may
    /// start only after the previous one has drained.
    fn patience(&self) -> Duration {
        self.router.limits.hold + drain_limit(&self.entry.service.routes.list).min(self.router.limits.hold)
    }

    fn protocol(&self) -> AppProtocol {
        match self.entry.way.route.protocol {
            AppProtocol::Http if self.head.is_grpc() => AppProtocol::H2c,
            AppProtocol::H2c if self.head.upgrades() => AppProtocol::Http,
            said => said,
        }
    }

    async fn send(&self, pool: &Arc<Pool>, kept: Option<Connection>) -> Result<(Response<Incoming>, Connection), Miss> {
        let was_used = kept.is_some();
        let mut connection = match kept {
            Some(kept) => kept,
            None => Box::pin(pool.connect(&self.head.host)).await.map_err(|_| Miss::Unreached)?,
        };
        let answered = tokio::select! {
            biased;
            answered = connection.send(self.head.request(pool.protocol, self.upload.send())) => answered,
            () = self.overdue() => return Err(Miss::Final(Refusal::LATE)),
        };
        answered.map(|response| (response, connection)).map_err(|error| match self.upload.fault() {
            Some(refusal) => Miss::Final(refusal),
            None if error.message().is_some() || was_not_begun(error.error()) => Miss::Returned,
            None => Miss::Broken { was_used },
        })
    }

    /// Completes when the response timeout expires, counted from the last chunk of the request
    /// body. gRPC and event streams have no default timeout, because they may not respond until
    /// they have data.
    async fn overdue(&self) {
        let given = self.entry.way.route.timeout;
        let limit = given.unwrap_or(self.router.limits.answer);
        let mut left = Some(limit).filter(|limit| !limit.is_zero());
        while let Some(time) = left {
            tokio::time::sleep(time).await;
            left = limit.checked_sub(self.upload.quiet());
        }
        if given.map_or_else(|| self.head.is_grpc() || self.head.wants_events(), |given| given.is_zero()) {
            std::future::pending().await
        }
    }

    /// Updates a replica's latency and failure statistics. Fast failures do not count as latency,
    /// because they would make the replica look fast. Large uploads do not count either, because
    /// their duration depends on the client.
    fn judge(&self, Open(replica): &Open, outcome: Result<StatusCode, &Miss>, took: Duration, now: Instant) {
        let has_failed = match outcome {
            Ok(status) => UNFIT.contains(&status),
            Err(Miss::Unreached | Miss::Broken { was_used: false } | Miss::Final(Refusal::LATE)) => true,
            Err(_) => return,
        };
        if self.upload.is_small() && (took > LATER || outcome.is_ok_and(|status| !status.is_server_error())) {
            replica.took(took, now);
        }
        if has_failed { self.entry.service.blame(replica, now) } else { replica.answered() }
    }
}

/// Returns whether an HTTP/2 server indicated that it did not process the request (RFC 9113, 8.7).
fn was_not_begun(error: &hyper::Error) -> bool {
    let said = error.source().and_then(|cause| cause.downcast_ref::<h2::Error>()).filter(|said| said.is_remote());
    said.is_some_and(|said| said.reason() == Some(if said.is_go_away() { h2::Reason::NO_ERROR } else { h2::Reason::REFUSED_STREAM }))
}
