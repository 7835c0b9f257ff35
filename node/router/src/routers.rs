//! The daemon's handle to its router processes. It keeps one router listening on the ports while
//! routes exist, and sends the view to every router that still has clients.
//!
//! The listening sockets are created once and passed from process to process, so no connection is
//! refused during a handover. A new daemon takes them from the running router and passes them to
//! the router that it starts.

mod crew;
mod member;

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use cluster_types::route::RouteTraffic;
use cluster_types::{Delivery, Items, NodeValue, ValueKey, ViewItems};
use futures::{Stream, StreamExt as _, stream};
use tokio::sync::{Mutex, Notify, watch};

use self::crew::Crew;
use self::member::call;
use crate::line::{Bundle, Call, Logged, Page, Wanted};

/// The interval at which draining replicas and the access log are polled.
const OFTEN: Duration = Duration::from_millis(50);
/// The delay before retrying after a failure.
const RETRY: Duration = Duration::from_secs(2);

/// The router processes of this host. They keep running when this is dropped.
pub struct Routers {
    crew: Mutex<Crew>,
    /// The certificates, or `None` until the managers have sent them. Until then, an adopted router
    /// keeps its own.
    certificates: watch::Sender<Option<Arc<Items<Bundle>>>>,
    wake: Arc<Notify>,
    answering: watch::Sender<BTreeSet<Ipv4Addr>>,
    trouble: watch::Sender<Option<String>>,
}

impl Routers {
    /// Discovers the running routers whose control sockets are in a directory. They are left
    /// unchanged until a view is applied.
    pub async fn find(folder: PathBuf) -> Self {
        let wake = Arc::default();
        let crew = Mutex::new(Crew::find(folder, Arc::clone(&wake)).await);
        Self { crew, certificates: Default::default(), wake, answering: Default::default(), trouble: Default::default() }
    }

    /// Replaces a router that exits, polls draining replicas and retries ports that could not be
    /// opened. It never returns.
    pub async fn keep(&self) {
        loop {
            let pause = if self.answering.borrow().is_empty() { self.trouble.borrow().as_ref().map(|_| RETRY) } else { Some(OFTEN) };
            let _ = tokio::time::timeout(pause.unwrap_or(Duration::MAX), self.wake.notified()).await;
            self.settle(&mut *self.crew.lock().await).await;
        }
    }

    /// Applies the latest view to all routers. `newest` is called once this call holds the lock.
    /// Afterwards, [`draining`](Self::draining) includes the busy replicas that the view removed.
    pub async fn apply(&self, newest: impl FnOnce() -> Arc<ViewItems>) {
        self.show(newest, true).await;
    }

    /// Applies a view that did not just come from the managers. It may have been loaded from a disk
    /// that was full, and may be older than a running router's view.
    pub async fn suggest(&self, newest: impl FnOnce() -> Arc<ViewItems>) {
        self.show(newest, false).await;
    }

    async fn show(&self, newest: impl FnOnce() -> Arc<ViewItems>, is_current: bool) {
        let mut crew = self.crew.lock().await;
        crew.is_current |= is_current;
        crew.see(&newest());
        self.settle(&mut crew).await;
        self.wake.notify_one();
    }

    /// Updates the certificates. They are kept only in memory.
    pub fn certify(&self, delivery: &Delivery<NodeValue>) {
        let key = |key: &ValueKey| (key.object, key.number);
        let bundle =
            |value: &Arc<NodeValue>| Arc::new(Bundle { key: key(&value.key), pem: String::from_utf8_lossy(value.data.bytes()).into() });
        let bundles = Delivery {
            full: delivery.full,
            put: delivery.put.iter().map(bundle).collect(),
            remove: delivery.remove.iter().map(key).collect(),
        };
        self.certificates.send_modify(|known| bundles.apply(Arc::make_mut(known.get_or_insert_default())));
        self.wake.notify_one();
    }

    /// Returns a receiver for the addresses of draining containers, which get no new requests but
    /// still have some in flight.
    #[must_use]
    pub fn answering(&self) -> watch::Receiver<BTreeSet<Ipv4Addr>> {
        self.answering.subscribe()
    }

    /// Returns a receiver for the reason why this host cannot serve its routes. It holds `None` if
    /// the host serves them or has none.
    #[must_use]
    pub fn trouble(&self) -> watch::Receiver<Option<String>> {
        self.trouble.subscribe()
    }

    /// Returns the active router's traffic counters for the named services, or for all services if
    /// the list is empty.
    pub async fn traffic(&self, services: Vec<String>) -> Vec<RouteTraffic> {
        let Some(socket) = self.crew.lock().await.sockets().pop() else { return Vec::new() };
        call(&socket, &Call::Traffic(services), &[]).await.map(|(traffic, _)| traffic).unwrap_or_default()
    }

    /// Returns the access log of a service. If `follows` is set, the stream continues with new
    /// requests.
    pub fn requests(self: Arc<Self>, wanted: Wanted, follows: bool) -> impl Stream<Item = Logged> {
        let turn = |(routers, wanted, mut places): (Arc<Self>, Wanted, BTreeMap<PathBuf, u64>)| async move {
            tokio::time::sleep(OFTEN).await;
            let (sockets, mut lines) = (routers.crew.lock().await.sockets(), Vec::new());
            for socket in sockets {
                if let Ok((page, _)) = call::<Page>(&socket, &Call::Requests(wanted.clone(), places.get(&socket).copied()), &[]).await {
                    lines.extend(page.lines);
                    places.insert(socket, page.next);
                }
            }
            lines.sort_by_key(|line| line.at_ns);
            Some((stream::iter(lines), (routers, Wanted { tail: None, ..wanted }, places)))
        };
        stream::unfold((self, wanted, BTreeMap::new()), turn).take(if follows { usize::MAX } else { 1 }).flatten()
    }

    async fn settle(&self, crew: &mut Crew) {
        let certificates = self.certificates.borrow().clone();
        let trouble = Some(crew.settle(certificates.as_ref()).await.join("; ")).filter(|trouble| !trouble.is_empty());
        self.answering.send_if_modified(|told| std::mem::replace(told, crew.answering()) != *told);
        if self.trouble.send_if_modified(|told| std::mem::replace(told, trouble.clone()) != *told) {
            trouble.inspect(|trouble| tracing::warn!("{trouble}"));
        }
    }
}
