//! All sets of a node: their orders, their workers, and the upkeep of the pool.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::Router;
use cluster_async::compile_once;
use cluster_fencing::{RENEWAL_INTERVAL, ToLeader};
use cluster_runtime::EmbeddedRuntime;
use cluster_snapshots::{Pool, SnapshotError};
use cluster_types::standby::{Order, Stage};
use cluster_types::{NamedId, NodeId};
use futures::future::join_all;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};
use tokio_util::task::AbortOnDropHandle;

use crate::host::{Host, lock};
use crate::worker::Worker;
use crate::{Membership, links, peer};

/// How long a host must be outside any cluster before it gives up its sets.
const LEAVE_DELAY: Duration = Duration::from_secs(3);
const UPKEEP_INTERVAL: Duration = Duration::from_secs(3);
/// The free space of a pool with volumes in use that belong to no set.
const HEADROOM_BYTES: u64 = 2 << 30;
/// How long a host that shuts down tries to send its last changes.
const LAST_TRANSFER_TIMEOUT: Duration = Duration::from_secs(15);
/// How long a daemon that stops tries to suspend its sets.
const SUSPENSION_TIMEOUT: Duration = Duration::from_secs(4);

/// The volumes of a node that have a standby, and the standbys that it stores. Clones share the same state.
#[derive(Clone)]
pub struct Standbys(Arc<Shared>);

type RunningWorker = (Arc<Worker>, AbortOnDropHandle<()>);

struct Shared {
    host: Arc<Host>,
    workers: Mutex<BTreeMap<NamedId, RunningWorker>>,
    /// The loops that fetch the orders and look after the pool.
    loops: Mutex<Option<AbortOnDropHandle<()>>>,
    /// Notified when a worker has started.
    has_work: Notify,
    /// Whether the daemon is stopping, so that the end of its membership does not mean that the host has left.
    is_stopping: AtomicBool,
}

impl Standbys {
    /// Mounts the node's pool, if it has one. `permits` is a directory in memory.
    #[compile_once]
    pub async fn open(runtime: EmbeddedRuntime, permits: PathBuf) -> Self {
        let host = Arc::new(Host { runtime, permits, leader: Default::default(), pool: Default::default(), news: Notify::new() });
        if let Err(error) = host.existing_pool().await {
            tracing::error!(%error, "cannot mount the pool of the standby volumes, so their data is missing");
        }
        Self(Arc::new(Shared {
            host,
            workers: Mutex::default(),
            loops: Mutex::default(),
            has_work: Notify::new(),
            is_stopping: false.into(),
        }))
    }

    /// Sets this host's node, or `None` if it is not in a cluster. The first call resumes the stored orders.
    pub fn set_membership(&self, membership: Option<Membership>) {
        if self.0.is_stopping.load(Ordering::SeqCst) {
            return;
        }
        self.0.host.leader.set_membership(membership);
        self.workers().iter().filter_map(|worker| worker.parts()).for_each(|(_, surroundings)| surroundings.reconnect());
        let own = self.clone();
        let run = async move { tokio::join!(own.fetch_orders(), own.look_after_pool()).0 };
        lock(&self.0.loops).get_or_insert_with(|| AbortOnDropHandle::new(cluster_async::spawn(run)));
    }

    /// Asks the leader for new orders.
    ///
    /// # Errors
    /// Describes why this host cannot store standby volumes.
    #[compile_once]
    pub async fn wake(&self) -> Result<(), String> {
        self.0.host.news.notify_one();
        if Pool::exists_in(&self.0.host.directory()) {
            Ok(())
        } else {
            cluster_snapshots::check_support().await.map_err(|error| error.to_string())
        }
    }

    /// Returns the HTTP routes for a connection from the node `from`.
    pub fn routes(&self, from: NodeId) -> Router {
        peer::routes(self.clone(), from)
    }

    /// Returns the lag of each volume that this node sends to a standby with a copy.
    #[compile_once]
    pub async fn lags(&self) -> BTreeMap<String, Duration> {
        let mut lags = BTreeMap::new();
        for (worker, replicator) in self.workers().into_iter().filter_map(|worker| Some((Arc::clone(&worker), worker.replicator()?))) {
            let lag = replicator.lag().await;
            lags.extend(worker.order.borrow().set.volumes.keys().filter_map(|name| Some((name.clone(), lag?))));
        }
        lags
    }

    /// Has the leader suspend the sets, so that their containers keep running while this daemon is stopped.
    #[compile_once]
    pub async fn suspend(&self) {
        self.0.is_stopping.store(true, Ordering::SeqCst);
        lock(&self.0.loops).take();
        let workers = Vec::from_iter(std::mem::take(&mut *lock(&self.0.workers)).into_values().map(|(worker, _)| worker));
        if workers.is_empty() {
            return;
        }
        // A message about the new record would tell the leader that this daemon is back.
        join_all(workers.iter().map(|worker| worker.stop_loops())).await;
        let request = async || {
            // A set is suspended only if its owner has reported, and a new leader may have no report yet.
            self.0.host.leader.ask(&ToLeader::Sync(workers.iter().map(|worker| worker.report()).collect())).await?;
            self.0.host.leader.ask(&ToLeader::Suspend).await
        };
        let suspension = async {
            let response = loop {
                match request().await {
                    Some(response) => break response,
                    None => sleep(RENEWAL_INTERVAL / 4).await,
                }
            };
            for order in response.orders.iter().filter(|order| order.set.stage == Stage::Ready) {
                let Some(worker) = workers.iter().find(|worker| worker.order.borrow().id == order.id && worker.replicator().is_some())
                else {
                    continue;
                };
                worker.follow(order).await?;
                self.0.host.save(order).await?;
            }
            anyhow::Ok(response.orders.iter().all(|order| order.set.pair.owner != order.node || !order.set.pair.needs_lease()))
        };
        if !matches!(timeout(SUSPENSION_TIMEOUT, suspension).await, Ok(Ok(true))) {
            tracing::warn!("cannot suspend the standbys; their containers are frozen unless this daemon is back within their leases");
        }
    }

    /// Renews the leases while `stop_containers` runs, and then sends the last changes, so that a takeover loses nothing.
    pub async fn shut_down(&self, stop_containers: impl Future<Output = ()>) {
        self.0.is_stopping.store(true, Ordering::SeqCst);
        stop_containers.await;
        self.send_last_changes().await;
    }

    #[compile_once]
    async fn send_last_changes(&self) {
        let send = async |worker: Arc<Worker>| {
            worker.stop_loops().await;
            if let Some(Err(error)) = futures::future::OptionFuture::from(worker.replicator().map(async |it| it.replicate().await)).await {
                tracing::warn!(%error, "cannot send the last changes of a volume to its standby");
            }
        };
        let _ = timeout(LAST_TRANSFER_TIMEOUT, join_all(self.workers().into_iter().map(send))).await;
    }

    /// Unmounts the pool of a host whose containers are gone.
    #[compile_once]
    pub async fn close(&self) {
        let pool = self.0.host.pool.lock().await.take();
        if let Some(Err(error)) = futures::future::OptionFuture::from(pool.map(Pool::close)).await {
            tracing::warn!(%error, "cannot unmount the pool of the standby volumes");
        }
    }

    pub(crate) fn worker(&self, id: NamedId) -> Option<Arc<Worker>> {
        lock(&self.0.workers).get(&id).map(|(worker, _)| Arc::clone(worker))
    }

    fn workers(&self) -> Vec<Arc<Worker>> {
        lock(&self.0.workers).values().map(|(worker, _)| Arc::clone(worker)).collect()
    }

    fn node(&self) -> Option<NodeId> {
        self.0.host.node()
    }

    /// Reports to the leader and gets the orders, once per second while there are any.
    async fn fetch_orders(&self) {
        let host = &self.0.host;
        for order in host.stored_orders() {
            self.assign(if Some(order.node) == self.node() { order } else { ended(order) });
        }
        loop {
            // The leader keeps waking a node that has a set and does not report.
            let is_idle = lock(&self.0.workers).is_empty();
            let _ = timeout(if is_idle { Duration::MAX } else { RENEWAL_INTERVAL }, host.news.notified()).await;
            if self.node().is_none() && !is_idle {
                sleep(LEAVE_DELAY).await;
            }
            let ended = self.workers().into_iter().filter(|worker| worker.order.borrow().set.has_ended() && worker.report().is_done);
            let finished = Vec::from_iter(ended.map(|worker| worker.order.borrow().id));
            let reports = self.workers().iter().map(|worker| worker.report()).collect();
            let orders =
                if self.node().is_some() { host.leader.ask(&ToLeader::Sync(reports)).await.map(|it| it.orders) } else { Some(Vec::new()) };
            orders.into_iter().for_each(|orders| self.distribute(orders, &finished));
        }
    }

    /// Gives the workers their orders. A set that the leader does not know has ended, and its worker stays until the
    /// leader has been told that it is `finished`. So has the part that this host had in a set before it joined again.
    fn distribute(&self, orders: Vec<Order>, finished: &[NamedId]) {
        let current = self.workers().into_iter().map(|worker| worker.order.borrow().clone());
        for order in current.filter(|known| orders.iter().all(|order| (order.id, order.node) != (known.id, known.node))) {
            if finished.contains(&order.id) && self.0.host.remove_order(order.id).is_ok() {
                lock(&self.0.workers).remove(&order.id);
            } else {
                self.assign(ended(order));
            }
        }
        orders.into_iter().for_each(|order| self.assign(order));
    }

    fn assign(&self, order: Order) {
        let start = || {
            let worker = Arc::new(Worker::new(Arc::clone(&self.0.host), order.clone()));
            let own = Arc::clone(&worker);
            self.0.has_work.notify_one();
            (worker, AbortOnDropHandle::new(cluster_async::spawn(async move { own.run().await })))
        };
        let mut workers = lock(&self.0.workers);
        let (worker, _) = workers.entry(order.id).or_insert_with(start);
        worker.order.send_if_modified(|known| known.node == order.node && std::mem::replace(known, order.clone()) != order);
    }

    async fn look_after_pool(&self) {
        loop {
            if lock(&self.0.workers).is_empty() && !Pool::exists_in(&self.0.host.directory()) {
                self.0.has_work.notified().await;
            }
            sleep(UPKEEP_INTERVAL).await;
            if let Err(error) = self.tidy_pool().await {
                tracing::debug!(%error, "cannot look after the pool of the standby volumes");
            }
        }
    }

    /// Grows the pool for the volumes that are no longer replicated, deletes what is unused, and removes an empty pool.
    async fn tidy_pool(&self) -> Result<(), SnapshotError> {
        let host = &self.0.host;
        let Some(pool) = host.existing_pool().await? else { return Ok(()) };
        let mut kept = links::all(host.volumes()).unwrap_or_default().into_iter().filter(|(_, place)| !place.is_live());
        if kept.any(|(name, _)| host.runtime.has_writers(&name)) {
            pool.reserve(HEADROOM_BYTES).await?;
        }
        // A new worker waits for this lock before it uses the pool.
        let mut slot = host.pool.lock().await;
        let active = Vec::from_iter(lock(&self.0.workers).keys().map(|id| id.bits()));
        if pool.tidy(&active).await? && active.is_empty() {
            *slot = None;
            pool.remove().await?;
        }
        Ok(())
    }
}

/// Returns the order for a set that this node's cluster does not have. Nobody has confirmed that another node has its data.
fn ended(mut order: Order) -> Order {
    if !order.set.has_ended() {
        (order.set.stage, order.set.round) = (Stage::Ended { keeps_copies: true }, order.set.round + 1);
        order.is_abandoned = true;
    }
    order.images.clear();
    order
}
