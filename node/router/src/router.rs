//! The state shared by all connections of a router: the routing table of the latest view, the
//! certificates, and the replicas that are draining.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use cluster_types::route::{RouteTraffic, drain_limit};
use cluster_types::{Delivery, ViewItem, ViewItems};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use crate::door::Crowd;
use crate::limits::Limits;
use crate::line::{Page, Wanted};
use crate::replica::Replica;
use crate::table::Table;
use crate::tls::Certificates;

/// The drain timeout for streams at a service's last replica. It is short because the next replica
/// may start only after this one stops, and requests wait for that.
const HURRY: Duration = Duration::from_secs(1);
/// The interval at which idle upstream connections are closed.
const SWEEP: Duration = Duration::from_secs(30);

/// The state shared by all connections of a router.
pub(crate) struct Router {
    pub(crate) limits: Limits,
    pub(crate) table: ArcSwap<Table>,
    /// Notified when the table is replaced.
    pub(crate) changes: Notify,
    pub(crate) certificates: Certificates,
    pub(crate) crowd: Arc<Crowd>,
    /// Cancelled when another router has taken over the ports or no router is needed.
    pub(crate) retired: CancellationToken,
    known: Mutex<Known>,
}

#[derive(Default)]
struct Known {
    view: ViewItems,
    leaving: Vec<Arc<Replica>>,
}

impl Router {
    pub(crate) fn new(limits: Limits) -> Result<Arc<Self>, rustls::Error> {
        let (table, changes, crowd, retired, known) = Default::default();
        Ok(Arc::new(Self { limits, table, changes, certificates: Certificates::new()?, crowd, retired, known }))
    }

    /// Applies a view update. Returns the addresses of draining replicas, which get no new requests
    /// but still have some in flight.
    pub(crate) fn apply(&self, news: &Delivery<ViewItem>) -> BTreeSet<Ipv4Addr> {
        let Known { view, leaving } = &mut *self.known.lock();
        if !news.is_empty() {
            news.apply(view);
            let new = Arc::new(Table::of(view, &self.table.load(), leaving));
            let old = self.table.swap(Arc::clone(&new));
            leaving.retain(|replica| replica.is_gone());
            leaving.extend(dismiss(&old, &new));
            self.changes.notify_waiters();
        }
        leaving.retain(|replica| replica.open() > 0);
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

    pub(crate) fn requests(&self, wanted: &Wanted, from: Option<u64>) -> Page {
        let table = self.table.load();
        table.services.values().find(|it| it.view.name == wanted.service).map(|service| service.book.page(wanted, from)).unwrap_or_default()
    }

    /// Periodically closes idle upstream connections and releases the memory left over from load
    /// spikes. It never returns.
    pub(crate) async fn sweep(&self, trim: fn()) {
        loop {
            tokio::time::sleep(SWEEP).await;
            self.table.load().services.values().flat_map(|service| &service.replicas).for_each(|replica| replica.sweep(SWEEP));
            trim();
        }
    }

    /// Waits until the router has no clients, or has no services and no draining replicas left.
    pub(crate) async fn deserted(&self) {
        let mut is_done = false;
        while !is_done {
            is_done = self.table.load().services.is_empty() && self.apply(&Delivery::default()).is_empty();
            // The last responses may still be in transit.
            tokio::time::sleep(HURRY).await;
            is_done |= self.crowd.is_empty();
        }
    }
}

/// Starts draining the replicas that are only in the old table, and returns them.
fn dismiss(old: &Table, new: &Table) -> Vec<Arc<Replica>> {
    let mut gone = Vec::new();
    for (id, was) in &old.services {
        let now = new.services.get(id);
        if now.is_some_and(|now| Arc::ptr_eq(now, was)) {
            continue;
        }
        let staying: BTreeSet<_> = now.iter().flat_map(|now| &now.replicas).map(Arc::as_ptr).collect();
        let limit = now.filter(|_| !staying.is_empty()).map_or(HURRY, |now| drain_limit(&now.routes.list));
        let leaving = was.replicas.iter().filter(|replica| !staying.contains(&Arc::as_ptr(replica)));
        gone.extend(leaving.inspect(|replica| replica.dismiss(limit)).cloned());
    }
    gone
}

#[cfg(test)]
mod tests;
