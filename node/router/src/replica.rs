//! The router's state for one upstream container: its requests in flight, its recent latency and
//! failures, and its draining.

use std::io::ErrorKind;
use std::net::SocketAddrV4;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use aws_lc_rs::digest::{SHA256, digest};
use cluster_types::{EndpointView, NodeId, ServiceId};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{sleep, sleep_until};

use crate::balance::{ReplicaLoad, decayed_latency, update_latency};
use crate::pool::{self, AbortableConnections, ConnectionPool, Transport};
use crate::refusal::{PortHistory, Refusal};

/// A replica is ejected after this many consecutive failures. The next two constants are the
/// initial and the maximum ejection time.
const EJECTION_THRESHOLD: u32 = 5;
const BASE_EJECTION_TIME: Duration = Duration::from_secs(5);
const MAX_EJECTION_TIME: Duration = Duration::from_secs(60);
/// A replica hangs if this many requests in a row have timed out, the last one within [`HANG_MEMORY`].
const HANG_THRESHOLD: u32 = 3;
const HANG_MEMORY: Duration = Duration::from_secs(60);
/// The interval between liveness probes of a draining replica, and the number of consecutive
/// failures after which its connections are aborted.
const DRAIN_PROBE_INTERVAL: Duration = Duration::from_millis(500);
const MAX_FAILED_DRAIN_PROBES: u32 = 2;

/// A container that serves requests for a service.
pub(crate) struct Replica {
    pub(crate) view: EndpointView,
    /// The replica's ID in sticky cookies. It is the same on every host and does not reveal the
    /// address.
    pub(crate) mark: String,
    cords: Arc<AbortableConnections>,
    revision: AtomicU64,
    since: Instant,
    /// The ports that earlier replicas of the service are assumed to have served.
    inherited_ports: Vec<u16>,
    open: AtomicUsize,
    is_gone: AtomicBool,
    /// The number of requests that have timed out since the last complete response, and when the last one did.
    timeouts: (AtomicU32, Mutex<Option<Instant>>),
    /// The time at which the replica left the view, and its drain timeout.
    notice: watch::Sender<Option<(Instant, Duration)>>,
    record: Mutex<ReplicaHealth>,
    pools: Mutex<Vec<Arc<ConnectionPool>>>,
}

#[derive(Default)]
struct ReplicaHealth {
    /// The estimated time to first byte, and when it was last updated.
    time: Option<(Duration, Instant)>,
    failures: u32,
    failing_since: Option<Instant>,
    /// The end and the length of the last ejection.
    out: Option<(Instant, Duration)>,
}

/// A guard that counts a request as in flight at a replica.
pub(crate) struct InFlightRequest(pub(crate) Arc<Replica>);

impl Replica {
    pub(crate) fn new(service: ServiceId, view: EndpointView, inherited_ports: Vec<u16>) -> Self {
        let sum = digest(&SHA256, format!("{service}{}", view.address).as_bytes());
        let mark = sum.as_ref()[..8].iter().map(|byte| format!("{byte:02x}")).collect();
        let (cords, open, is_gone, timeouts, notice, record, pools) = Default::default();
        let revision = view.replica.as_ref().map_or(0, |replica| replica.revision).into();
        Self { view, mark, cords, revision, since: Instant::now(), inherited_ports, open, is_gone, timeouts, notice, record, pools }
    }

    pub(crate) fn revision(&self) -> u64 {
        self.revision.load(Ordering::Relaxed)
    }

    pub(crate) fn in_flight(&self) -> usize {
        self.open.load(Ordering::SeqCst)
    }

    pub(crate) fn is_gone(&self) -> bool {
        self.is_gone.load(Ordering::SeqCst)
    }

    /// Counts a request as in flight. Returns `None` if the replica has just left the view, because
    /// it may already have been reported to the managers as drained.
    pub(crate) fn begin(self: &Arc<Self>) -> Option<InFlightRequest> {
        self.open.fetch_add(1, Ordering::SeqCst);
        Some(InFlightRequest(Arc::clone(self))).filter(|_| !self.is_gone())
    }

    pub(crate) fn load(&self, here: Option<NodeId>, now: Instant) -> ReplicaLoad {
        let (record, is_here) = (self.record.lock(), self.view.replica.as_ref().map(|replica| replica.node) == here);
        ReplicaLoad {
            open: self.in_flight(),
            time: record.time(now),
            age: now - self.since,
            is_here,
            is_out: record.out.is_some_and(|(until, _)| now < until),
        }
    }

    /// Records the latency of an attempt.
    pub(crate) fn record_latency(&self, took: Duration, now: Instant) {
        let mut record = self.record.lock();
        record.time = Some((update_latency(record.time(now), took), now));
    }

    pub(crate) fn record_success(&self) {
        let mut record = self.record.lock();
        *record = ReplicaHealth { time: record.time, ..ReplicaHealth::default() };
    }

    /// Records a failure and returns whether the replica should be ejected.
    pub(crate) fn record_failure(&self, now: Instant) -> bool {
        let mut record = self.record.lock();
        record.failing_since.get_or_insert(now);
        record.failures = record.failures.saturating_add(1);
        record.failures >= EJECTION_THRESHOLD && record.out.is_none_or(|(until, _)| until <= now)
    }

    pub(crate) fn eject(&self, now: Instant) {
        let mut record = self.record.lock();
        let time = record.out.map_or(BASE_EJECTION_TIME, |(_, before)| (2 * before).min(MAX_EJECTION_TIME));
        record.out = Some((now + time, time));
    }

    /// Records how a request has ended. Unlike a failed attempt, a timeout can follow the start of a good response.
    pub(crate) fn record_end(&self, has_timed_out: bool) {
        let (count, last) = &self.timeouts;
        if has_timed_out {
            count.fetch_add(1, Ordering::Relaxed);
            *last.lock() = Some(Instant::now());
        } else if count.load(Ordering::Relaxed) > 0 {
            count.store(0, Ordering::Relaxed);
        }
    }

    /// Returns whether the replica no longer responds. Its open requests make load balancing avoid it, so it
    /// hardly shows in its route's share of errors.
    pub(crate) fn hangs(&self, now: Instant) -> bool {
        let (count, last) = &self.timeouts;
        count.load(Ordering::Relaxed) >= HANG_THRESHOLD && last.lock().is_some_and(|at| now - at < HANG_MEMORY)
    }

    /// Returns how long the replica has been failing without a success.
    pub(crate) fn failing_for(&self) -> Duration {
        self.record.lock().failing_since.map_or(Duration::ZERO, |since| since.elapsed())
    }

    /// Describes the replica's state if the last connection to `port` was refused.
    pub(crate) fn refusal(&self, port: u16, is_updating: bool) -> Option<Refusal> {
        let PortHistory { has_accepted, refusing_since } = self.history(port);
        let (age, is_successor) = (self.since.elapsed(), self.inherited_ports.contains(&port));
        Some(Refusal { refusing_for: refusing_since?.elapsed(), has_accepted, age, is_successor, is_updating })
    }

    /// Returns whether `port` has only ever refused connections, on this replica and on those before
    /// it.
    pub(crate) fn has_never_served(&self, port: u16) -> bool {
        let history = self.history(port);
        history.refusing_since.is_some() && !history.has_accepted && !self.inherited_ports.contains(&port)
    }

    fn history(&self, port: u16) -> PortHistory {
        let pools = self.pools.lock();
        pools.iter().filter(|pool| pool.address.port() == port).map(|pool| pool.history()).fold(PortHistory::default(), |all, one| {
            PortHistory { has_accepted: all.has_accepted || one.has_accepted, refusing_since: all.refusing_since.max(one.refusing_since) }
        })
    }

    pub(crate) fn pool(&self, port: u16, protocol: Transport) -> Arc<ConnectionPool> {
        let mut pools = self.pools.lock();
        pools.iter().find(|pool| (pool.address.port(), pool.protocol) == (port, protocol)).cloned().unwrap_or_else(|| {
            let pool = self.new_pool(port, protocol);
            pools.push(Arc::clone(&pool));
            pool
        })
    }

    /// Returns an empty pool that no other request can find.
    pub(crate) fn new_pool(&self, port: u16, protocol: Transport) -> Arc<ConnectionPool> {
        ConnectionPool::new(SocketAddrV4::new(self.view.address, port), protocol, Arc::clone(&self.cords))
    }

    /// Closes connections that have been idle for at least `unused`.
    pub(crate) fn close_idle(&self, unused: Duration) {
        self.pools.lock().iter().for_each(|pool| pool.close_idle(unused));
    }

    /// Starts draining. The replica gets no new requests, and its streams may continue for `limit`.
    pub(crate) fn start_drain(self: &Arc<Self>, limit: Duration) {
        self.is_gone.store(true, Ordering::SeqCst);
        self.notice.send_replace(Some((Instant::now(), limit)));
        self.close_idle(Duration::ZERO);
        cluster_async::spawn(Arc::clone(self).probe_while_draining());
    }

    /// Marks the replica as active because it is in the latest view, cancelling its drain if one
    /// has started. Returns false if the replica cannot be reused because its connections were
    /// already aborted.
    pub(crate) fn cancel_drain(&self, view: &EndpointView) -> bool {
        let mut goes_on = true;
        self.notice.send_if_modified(|notice| {
            goes_on = !self.cords.is_aborted();
            goes_on && notice.take().is_some()
        });
        self.is_gone.store(!goes_on, Ordering::SeqCst);
        self.revision.store(view.replica.as_ref().map_or(0, |replica| replica.revision), Ordering::Relaxed);
        goes_on
    }

    /// Probes a draining replica and aborts its connections if it is unreachable. A host that loses
    /// power closes no connections, so its requests would otherwise wait until they time out.
    async fn probe_while_draining(self: Arc<Self>) {
        let mut unanswered = 0;
        while unanswered < MAX_FAILED_DRAIN_PROBES {
            sleep(DRAIN_PROBE_INTERVAL).await;
            let address = self.pools.lock().first().map(|pool| pool.address);
            let Some(address) = address.filter(|_| self.is_gone() && self.in_flight() > 0) else { return };
            let silences = [ErrorKind::TimedOut, ErrorKind::HostUnreachable, ErrorKind::NetworkUnreachable];
            unanswered = if pool::dial(address).await.is_err_and(|error| silences.contains(&error.kind())) { unanswered + 1 } else { 0 };
        }
        // Abort the connections only if the replica is still draining. Holding the borrow of
        // `notice` keeps `cancel_drain` from running at the same time.
        self.notice.borrow().inspect(|_| self.cords.abort_all());
    }

    /// Waits until a long-lived stream must be closed because the replica is draining, and returns
    /// the grace period for closing it. The deadline is chosen at random near the end of the drain
    /// timeout, so that clients do not all reconnect at once.
    pub(crate) fn wait_for_stream_deadline(&self) -> impl Future<Output = Duration> + use<> {
        let (mut notice, share) = (self.notice.subscribe(), rand::random_range(0.88..0.96));
        async move {
            loop {
                let given = *notice.borrow_and_update();
                let (since, limit) = given.unwrap_or((Instant::now(), Duration::ZERO));
                tokio::select! {
                    () = sleep_until((since + limit.mul_f64(share)).into()), if given.is_some() => return limit / 50,
                    Ok(()) = notice.changed() => {}
                    else => return Duration::ZERO,
                }
            }
        }
    }
}

impl ReplicaHealth {
    fn time(&self, now: Instant) -> Duration {
        self.time.map_or(Duration::ZERO, |(time, learned)| decayed_latency(time, now - learned))
    }
}

impl Drop for InFlightRequest {
    fn drop(&mut self) {
        self.0.open.fetch_sub(1, Ordering::SeqCst);
    }
}
