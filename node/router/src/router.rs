//! The state shared by all connections of a router: the routing table of the latest view, the
//! certificates, and the replicas that are draining.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use cluster_types::evidence::{TrafficQuery, TrafficReport};
use cluster_types::route::{RouteTraffic, drain_timeout};
use cluster_types::scaling::RouterLoad;
use cluster_types::{SyncUpdate, ViewItem, ViewItems};
use http::HeaderValue;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use crate::control_socket::{AccessLogPage, AccessLogQuery};
use crate::head::header_value;
use crate::limits::Limits;
use crate::listener::ConnectionLimiter;
use crate::replica::Replica;
use crate::table::RoutingTable;
use crate::tls::Certificates;

/// The number of requests that the daemon can collect at once, which it does once a second.
const MAX_COLLECTED_REQUESTS: u64 = 5_000;
/// The drain timeout for streams at a service's last replica. It is short because the replacement
/// replica may not start until this one has stopped, and new requests are queued in the meantime.
const LAST_REPLICA_DRAIN_TIMEOUT: Duration = Duration::from_secs(1);
/// The interval at which idle upstream connections are closed.
const IDLE_SWEEP_INTERVAL: Duration = Duration::from_secs(30);
/// The same for services that may sleep.
const SLEEP_SWEEP_INTERVAL: Duration = Duration::from_millis(250);

/// The state shared by all connections of a router.
pub(crate) struct Router {
    pub(crate) limits: Limits,
    /// The name of this host, for `X-Forwarded-Server`.
    pub(crate) hostname: HeaderValue,
    pub(crate) table: ArcSwap<RoutingTable>,
    /// Notified when the table is replaced.
    pub(crate) changes: Notify,
    /// Notified when a request waits for a sleeping service.
    pub(crate) demand: Notify,
    pub(crate) certificates: Certificates,
    pub(crate) crowd: Arc<ConnectionLimiter>,
    /// Cancelled when another router has taken over the ports or no router is needed.
    pub(crate) retired: CancellationToken,
    known: Mutex<RoutingState>,
}

#[derive(Default)]
struct RoutingState {
    view: ViewItems,
    leaving: Vec<Arc<Replica>>,
}

impl Router {
    pub(crate) fn new(limits: Limits) -> Result<Arc<Self>, rustls::Error> {
        let (table, changes, demand, crowd, retired, known) = Default::default();
        let hostname = header_value(std::fs::read_to_string("/proc/sys/kernel/hostname").as_deref().unwrap_or("localhost").trim());
        Ok(Arc::new(Self { limits, hostname, table, changes, demand, certificates: Certificates::new()?, crowd, retired, known }))
    }

    /// Applies a view update. Returns the addresses of draining replicas, which get no new requests
    /// but still have some in flight.
    pub(crate) fn apply(&self, news: &SyncUpdate<ViewItem>) -> BTreeSet<Ipv4Addr> {
        let RoutingState { view, leaving } = &mut *self.known.lock();
        if !news.is_empty() {
            news.apply(view);
            let new = Arc::new(RoutingTable::of(view, &self.table.load(), leaving));
            let old = self.table.swap(Arc::clone(&new));
            leaving.retain(|replica| replica.is_gone());
            leaving.extend(drain_removed_replicas(&old, &new));
            self.changes.notify_waiters();
        }
        leaving.retain(|replica| replica.in_flight() > 0);
        leaving.iter().map(|replica| replica.view.address).collect()
    }

    pub(crate) fn traffic(&self, names: &[String]) -> Vec<RouteTraffic> {
        let table = self.table.load();
        table
            .services
            .values()
            .filter(|it| names.is_empty() || names.contains(&it.view.name))
            .flat_map(|service| service.traffic())
            .collect()
    }

    pub(crate) fn report(&self, queries: &[TrafficQuery]) -> Vec<TrafficReport> {
        let table = self.table.load();
        queries.iter().filter_map(|query| Some(table.services.get(&query.service)?.book.report(query))).collect()
    }

    pub(crate) fn loads(&self, names: &[String]) -> BTreeMap<String, RouterLoad> {
        let table = self.table.load();
        table.services.values().filter(|it| names.contains(&it.view.name)).map(|it| (it.view.name.clone(), it.book.load())).collect()
    }

    /// Waits until a request needs a sleeping service, and returns such services.
    pub(crate) async fn awaited_services(&self) -> Vec<String> {
        self.demand.notified().await;
        self.table.load().services.values().filter(|service| service.is_awaited()).map(|service| service.view.name.clone()).collect()
    }

    /// Closes the unused connections that would keep services awake. It never returns.
    pub(crate) async fn allow_sleep(self: Arc<Self>) {
        loop {
            let (changed, table) = (self.changes.notified(), self.table.load_full());
            let replicas = table.services.values().filter(|service| service.routes.may_sleep).flat_map(|service| &service.replicas);
            match replicas.inspect(|replica| replica.close_idle(SLEEP_SWEEP_INTERVAL)).count() {
                0 => changed.await,
                _ => tokio::time::sleep(SLEEP_SWEEP_INTERVAL).await,
            }
        }
    }

    pub(crate) fn access_log(&self, wanted: &AccessLogQuery, from: Option<u64>) -> AccessLogPage {
        let table = self.table.load();
        table.services.values().find(|it| it.view.name == wanted.service).map(|service| service.book.page(wanted, from)).unwrap_or_default()
    }

    /// Returns the new requests of each service for the archive. Their number is limited, so that a flood costs
    /// little. The quietest services come first, and leave the rest of their share to the others.
    pub(crate) fn collect_requests(&self) -> Vec<(String, String)> {
        let (table, mut room) = (self.table.load(), MAX_COLLECTED_REQUESTS);
        let mut busy =
            Vec::from_iter(table.services.values().map(|service| (service.book.uncollected(), service)).filter(|(due, _)| *due > 0));
        busy.sort_by_key(|(due, _)| *due);
        let mut all = Vec::new();
        for ((due, service), remaining) in busy.iter().zip((1..=busy.len() as u64).rev()) {
            let share = (room / remaining).max(1);
            room = room.saturating_sub(share.min(*due));
            all.push((service.view.name.clone(), service.book.collect(share)));
        }
        all
    }

    /// Periodically closes idle upstream connections and releases the memory left over from load
    /// spikes. It never returns.
    pub(crate) async fn sweep(&self, trim: fn()) {
        loop {
            tokio::time::sleep(IDLE_SWEEP_INTERVAL).await;
            self.table
                .load()
                .services
                .values()
                .flat_map(|service| &service.replicas)
                .for_each(|replica| replica.close_idle(IDLE_SWEEP_INTERVAL));
            trim();
        }
    }

    /// Waits until the router has no clients, or has no services and no draining replicas left.
    pub(crate) async fn wait_until_drained(&self) {
        let mut is_done = false;
        while !is_done {
            is_done = self.table.load().services.is_empty() && self.apply(&SyncUpdate::default()).is_empty();
            // Wait before finishing, because the last responses may still be in transit.
            tokio::time::sleep(LAST_REPLICA_DRAIN_TIMEOUT).await;
            is_done |= self.crowd.is_empty();
        }
    }
}

/// Starts draining the replicas that are only in the old table, and returns them.
fn drain_removed_replicas(old: &RoutingTable, new: &RoutingTable) -> Vec<Arc<Replica>> {
    let mut gone = Vec::new();
    for (id, was) in &old.services {
        let now = new.services.get(id);
        if now.is_some_and(|now| Arc::ptr_eq(now, was)) {
            continue;
        }
        let staying: BTreeSet<_> = now.iter().flat_map(|now| &now.replicas).map(Arc::as_ptr).collect();
        let limit = now.filter(|_| !staying.is_empty()).map_or(LAST_REPLICA_DRAIN_TIMEOUT, |now| drain_timeout(&now.routes.list));
        let leaving = was.replicas.iter().filter(|replica| !staying.contains(&Arc::as_ptr(replica)));
        gone.extend(leaving.inspect(|replica| replica.start_drain(limit)).cloned());
    }
    gone
}

#[cfg(test)]
mod tests;
