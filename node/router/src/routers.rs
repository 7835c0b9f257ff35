//! The daemon's side: keeps one router at the ports while there are routes, and tells all that still have clients what the view is.
//!
//! The listening sockets are made once and pass from process to process, so no connection is refused in between: a new daemon takes them from the
//! router that it finds, and gives them to the one that it starts.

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

/// Between two questions who still answers, or what requests there were.
const OFTEN: Duration = Duration::from_millis(50);
/// Before what failed is tried again.
const RETRY: Duration = Duration::from_secs(2);

/// See the module. Routers go on when it is dropped.
pub struct Routers {
    crew: Mutex<Crew>,
    /// None until the managers have said: a router that was found goes on with its own.
    certificates: watch::Sender<Option<Arc<Items<Bundle>>>>,
    wake: Arc<Notify>,
    answering: watch::Sender<BTreeSet<Ipv4Addr>>,
    trouble: watch::Sender<Option<String>>,
}

impl Routers {
    /// Finds those whose sockets are in a folder. Nothing changes for them before a view is applied.
    pub async fn find(folder: PathBuf) -> Self {
        let wake = Arc::default();
        let crew = Mutex::new(Crew::find(folder, Arc::clone(&wake)).await);
        Self { crew, certificates: Default::default(), wake, answering: Default::default(), trouble: Default::default() }
    }

    /// Replaces a router that ends, follows drains and tries ports again. It never returns.
    pub async fn keep(&self) {
        loop {
            let pause = if self.answering.borrow().is_empty() { self.trouble.borrow().as_ref().map(|_| RETRY) } else { Some(OFTEN) };
            let _ = tokio::time::timeout(pause.unwrap_or(Duration::MAX), self.wake.notified()).await;
            self.settle(&mut *self.crew.lock().await).await;
        }
    }

    /// Has all go by the newest view, which is asked for when it is this call's turn. Afterwards [`answering`](Self::answering) has whom it took away.
    pub async fn apply(&self, newest: impl FnOnce() -> Arc<ViewItems>) {
        self.show(newest, true).await;
    }

    /// The same with a view that the managers have not just sent. It may come from a disk that was full, and be older than a running router's.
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

    /// Takes certificates in. They stay in memory.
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

    /// The containers that get no new requests and have not answered all old ones.
    #[must_use]
    pub fn answering(&self) -> watch::Receiver<BTreeSet<Ipv4Addr>> {
        self.answering.subscribe()
    }

    /// Why this host does not answer for routes; none while it does, or has none.
    #[must_use]
    pub fn trouble(&self) -> watch::Receiver<Option<String>> {
        self.trouble.subscribe()
    }

    /// What the router at the ports has counted for the services with these names, or for all.
    pub async fn traffic(&self, services: Vec<String>) -> Vec<RouteTraffic> {
        let Some(socket) = self.crew.lock().await.sockets().pop() else { return Vec::new() };
        call(&socket, &Call::Traffic(services), &[]).await.map(|(traffic, _)| traffic).unwrap_or_default()
    }

    /// The last requests of a service; for who follows, also those to come.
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
