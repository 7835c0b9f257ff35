//! The daemon's handle to its router processes. It keeps one router listening on the ports while
//! routes exist, and sends the view to every router that still has clients.
//!
//! The listening sockets are created once and passed from process to process, so no connection is
//! refused during a handover. A new daemon takes them from the running router and passes them to
//! the router that it starts.

mod handle;
mod requests;
mod scaling;
mod supervisor;

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use cluster_types::route::RouteTraffic;
use cluster_types::{FileContent, FileKey, NetworkProblems, SyncSet, SyncUpdate, ViewItems};
use futures::{Stream, StreamExt as _, stream};
use tokio::sync::{Mutex, Notify, watch};

use self::handle::call;
use self::supervisor::RouterSupervisor;
use crate::control_socket::{AccessLogLine, AccessLogPage, AccessLogQuery, CertificateBundle, ControlRequest};

/// The interval at which draining replicas and the access log are polled.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The delay before retrying after a failure.
const RETRY_DELAY: Duration = Duration::from_secs(2);

/// The router processes of this host. They keep running when this is dropped.
pub struct Routers {
    crew: Mutex<RouterSupervisor>,
    /// The certificates, or `None` until the managers have sent them. Until then, a router adopted
    /// from a previous daemon keeps the certificates that it already has.
    certificates: watch::Sender<Option<Arc<SyncSet<CertificateBundle>>>>,
    wake: Arc<Notify>,
    answering: watch::Sender<BTreeSet<Ipv4Addr>>,
    problems: watch::Sender<NetworkProblems>,
    /// The control sockets of the routers, with the active one last.
    sockets: watch::Sender<Vec<PathBuf>>,
    awaited: watch::Sender<Vec<String>>,
}

impl Routers {
    /// Discovers the running routers whose control sockets are in a directory. They are left
    /// unchanged until a view is applied.
    pub async fn discover(directory: PathBuf) -> Self {
        let wake = Arc::default();
        let crew = Mutex::new(RouterSupervisor::discover(directory, Arc::clone(&wake)).await);
        let (certificates, answering, problems, sockets, awaited) = Default::default();
        Self { crew, certificates, wake, answering, problems, sockets, awaited }
    }

    /// Replaces a router that exits, polls draining replicas and retries ports that could not be
    /// opened. It never returns.
    pub async fn supervise(&self) {
        tokio::join!(self.keep_running(), self.watch_demand());
    }

    async fn keep_running(&self) {
        loop {
            let pause =
                if self.answering.borrow().is_empty() { self.problems.borrow().first().map(|_| RETRY_DELAY) } else { Some(POLL_INTERVAL) };
            let _ = tokio::time::timeout(pause.unwrap_or(Duration::MAX), self.wake.notified()).await;
            self.reconcile(&mut *self.crew.lock().await).await;
        }
    }

    /// Applies the latest view to all routers. `newest` is called to get the view after the lock
    /// has been acquired. When this returns, [`draining`](Self::draining) includes the replicas
    /// that the view removed and that still have requests in flight.
    pub async fn apply(&self, newest: impl FnOnce() -> Arc<ViewItems>) {
        self.set_view(newest, true).await;
    }

    /// Applies a cached view, as opposed to one just received from the managers. It may be older
    /// than a running router's view, for example if the disk was too full to save a newer one.
    pub async fn apply_cached(&self, newest: impl FnOnce() -> Arc<ViewItems>) {
        self.set_view(newest, false).await;
    }

    async fn set_view(&self, newest: impl FnOnce() -> Arc<ViewItems>, is_current: bool) {
        let mut crew = self.crew.lock().await;
        crew.is_current |= is_current;
        crew.set_view(&newest());
        self.reconcile(&mut crew).await;
        self.wake.notify_one();
    }

    /// Updates the certificates. They are kept only in memory.
    pub fn update_certificates(&self, delivery: &SyncUpdate<FileContent>) {
        let key = |key: &FileKey| (key.object, key.number);
        let bundle = |value: &Arc<FileContent>| {
            Arc::new(CertificateBundle { key: key(&value.key), pem: String::from_utf8_lossy(value.data.bytes()).into() })
        };
        let bundles = SyncUpdate {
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
    pub fn draining(&self) -> watch::Receiver<BTreeSet<Ipv4Addr>> {
        self.answering.subscribe()
    }

    /// Returns a receiver for the reason why this host cannot serve its routes. It holds `None` if
    /// the host serves them or has none.
    #[must_use]
    pub fn problems(&self) -> watch::Receiver<NetworkProblems> {
        self.problems.subscribe()
    }

    /// Returns the active router's traffic counters for the named services, or for all services if
    /// the list is empty.
    pub async fn traffic(&self, services: Vec<String>) -> Vec<RouteTraffic> {
        let Some(socket) = self.crew.lock().await.sockets().pop() else { return Vec::new() };
        call(&socket, &ControlRequest::Traffic(services), &[]).await.map(|(traffic, _)| traffic).unwrap_or_default()
    }

    /// Returns the access log of a service. If `follows` is set, the stream continues with new
    /// requests.
    pub fn access_log(self: Arc<Self>, wanted: AccessLogQuery, follows: bool) -> impl Stream<Item = AccessLogLine> {
        let turn = |(routers, wanted, mut places): (Arc<Self>, AccessLogQuery, BTreeMap<PathBuf, u64>)| async move {
            tokio::time::sleep(POLL_INTERVAL).await;
            let (sockets, mut lines) = (routers.crew.lock().await.sockets(), Vec::new());
            for socket in sockets {
                if let Ok((page, _)) =
                    call::<AccessLogPage>(&socket, &ControlRequest::Requests(wanted.clone(), places.get(&socket).copied()), &[]).await
                {
                    lines.extend(page.lines);
                    places.insert(socket, page.next);
                }
            }
            lines.sort_by_key(|line| line.at_ns);
            Some((stream::iter(lines), (routers, AccessLogQuery { tail: None, ..wanted }, places)))
        };
        stream::unfold((self, wanted, BTreeMap::new()), turn).take(if follows { usize::MAX } else { 1 }).flatten()
    }

    async fn reconcile(&self, crew: &mut RouterSupervisor) {
        let certificates = self.certificates.borrow().clone();
        let problems = crew.reconcile(certificates.as_ref()).await;
        self.sockets.send_if_modified(|known| std::mem::replace(known, crew.sockets()) != *known);
        self.answering.send_if_modified(|told| std::mem::replace(told, crew.draining()) != *told);
        if self.problems.send_if_modified(|told| std::mem::replace(told, problems.clone()) != *told) {
            problems.iter().for_each(|(_, problem)| tracing::warn!("{problem}"));
        }
    }
}
