//! Carries out the orders for one set.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use cluster_fencing::{LeaseRequest, RENEWAL_INTERVAL};
use cluster_replicator::{Environment as _, Replicator};
use cluster_runtime::{EmbeddedRuntime, Runtime as _};
use cluster_snapshots::{Pool, SnapshotName};
use cluster_types::standby::{NodeReport, Order, Pair, Phase, Stage};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::task::AbortOnDropHandle;

use crate::conversion::Conversion;
use crate::environment::Surroundings;
use crate::host::{Host, lock};
use crate::links::{self, Disposal};

const RETRY_DELAY: Duration = Duration::from_secs(2);
/// The delay before a failed first pass of a conversion, or a failed pull of an image, is repeated.
const LONG_RETRY_DELAY: Duration = Duration::from_secs(15);
/// How often an owner that hands over checks whether its containers have exited.
const EXIT_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// What the other parts of the crate see of a set.
pub(crate) struct Worker {
    host: Arc<Host>,
    pub(crate) order: watch::Sender<Order>,
    /// The last order that was attempted, with whether it is done or why it has failed.
    outcome: Mutex<Option<(Order, Result<bool, String>)>>,
    running: Mutex<Option<Running>>,
    /// The pairing and the lag of the owner's last request for a lease.
    lag: Mutex<Option<(u64, Duration)>>,
    /// When this node has last granted the owner a lease.
    granted: Mutex<Option<Instant>>,
}

struct Running {
    replicator: Arc<Replicator>,
    surroundings: Arc<Surroundings>,
    loops: Option<AbortOnDropHandle<()>>,
}

/// The state that only the worker's own task uses.
#[derive(Default)]
struct Progress {
    conversion: Conversion,
    images: Option<(BTreeSet<String>, AbortOnDropHandle<()>)>,
}

impl Worker {
    pub(crate) fn new(host: Arc<Host>, order: Order) -> Self {
        let order = watch::Sender::new(order);
        Self { host, order, outcome: Mutex::default(), running: Mutex::default(), lag: Mutex::default(), granted: Mutex::default() }
    }

    pub(crate) fn replicator(&self) -> Option<Arc<Replicator>> {
        self.parts().map(|(replicator, _)| replicator)
    }

    pub(crate) fn parts(&self) -> Option<(Arc<Replicator>, Arc<Surroundings>)> {
        lock(&self.running).as_ref().map(|running| (Arc::clone(&running.replicator), Arc::clone(&running.surroundings)))
    }

    pub(crate) fn record_grant(&self, request: &LeaseRequest) {
        *lock(&self.granted) = Some(Instant::now());
        *lock(&self.lag) = request.lag.map(|lag| (request.pairing, lag));
    }

    /// Stops the replicator's own messages and transfers.
    pub(crate) async fn stop_loops(&self) {
        let loops = lock(&self.running).as_mut().and_then(|running| running.loops.take());
        if let Some(loops) = loops {
            loops.abort();
            let _ = loops.await;
        }
    }

    pub(crate) fn report(&self) -> NodeReport {
        let (order, replicator) = (self.order.borrow().clone(), self.replicator());
        let outcome = lock(&self.outcome).clone().filter(|(attempted, _)| attempted.set.round == order.set.round);
        let is_done = outcome.as_ref().is_some_and(|(attempted, result)| attempted.set.pair == order.set.pair && *result == Ok(true));
        let users = self.host.runtime.volume_users(&Vec::from_iter(order.set.volumes.keys().cloned()));
        let failure = || replicator.as_ref().filter(|_| order.set.stage == Stage::Ready)?.failure();
        NodeReport {
            id: order.id,
            pair: replicator.as_ref().map_or_else(|| self.latest_pair(&order), |replicator| replicator.pair()),
            round: order.set.round,
            is_done,
            has_caught_up: outcome.as_ref().is_some_and(|(attempted, _)| attempted.set.is_leaving),
            lacks_volumes: order.set.stage == Stage::Ready
                && !order.set.volumes.keys().all(|name| links::is_live(&self.host, order.id, name)),
            is_full: self.host.is_full(),
            error: outcome.and_then(|(_, result)| result.err()).or_else(failure),
            container: users.into_iter().find(|(_, is_standalone)| *is_standalone).map(|(name, _)| name),
            hears_owner: lock(&self.granted).is_some_and(|at| at.elapsed() < 3 * RENEWAL_INTERVAL),
            lag: lock(&self.lag).filter(|(pairing, _)| *pairing == order.set.pair.pairing).map(|(_, lag)| lag),
            latest: replicator.as_ref().and_then(|replicator| replicator.latest()).map(|name| (name.pairing, name.number)),
            copy_age: replicator.as_ref().and_then(|replicator| replicator.copy_age()),
        }
    }

    /// Returns the order's pair, or the node's own record if that is later, as it can be after a recovery.
    fn latest_pair(&self, order: &Order) -> Pair {
        self.host.store(order.id).pair().ok().flatten().filter(|own| own.epoch >= order.set.pair.epoch).unwrap_or(order.set.pair)
    }

    /// Obeys each new order, and repeats one that has failed, until the future is dropped.
    pub(crate) async fn run(&self) {
        let (mut orders, mut progress) = (self.order.subscribe(), Progress::default());
        loop {
            let order = orders.borrow_and_update().clone();
            let result = self.obey(&order, &mut progress).await.map_err(|error| format!("{error:#}"));
            let last = lock(&self.outcome).replace((order.clone(), result.clone()));
            self.host.news.notify_one();
            let Err(error) = result else {
                let _ = orders.changed().await;
                continue;
            };
            if last.is_none_or(|(_, result)| result.is_ok()) {
                tracing::warn!(error, volumes = ?order.set.volumes.keys(), "an order for standby volumes has failed, and will be retried");
            }
            let is_conversion = matches!(order.set.stage, Stage::Copying(_) | Stage::Switching(_));
            let _ = timeout(if is_conversion { LONG_RETRY_DELAY } else { RETRY_DELAY }, orders.changed()).await;
        }
    }

    /// Returns whether the stage is complete.
    async fn obey(&self, order: &Order, progress: &mut Progress) -> anyhow::Result<bool> {
        let (pair, host) = (order.set.pair, &*self.host);
        // A full disk must not keep a former owner from ending its containers.
        let saved = host.save(order).await;
        progress.keep_images(&host.runtime, &order.images);
        if let Stage::Ended { keeps_copies } = order.set.stage {
            progress.conversion.discard(host, order)?;
            return self.give_up(order, keeps_copies).await.map(|()| true);
        }
        let is_member = pair.owner == order.node || pair.standby == Some(order.node);
        if !is_member && !Pool::exists_in(&host.directory()) {
            return self.give_up(order, false).await.map(|()| true);
        }
        let (pool, replicator) = (host.pool().await?, self.follow(order).await?);
        saved?;
        match order.set.stage {
            // The record is from before a recovery. The leader ends the set when it learns that.
            _ if replicator.pair() != pair => return Ok(false),
            _ if !is_member && order.set.is_current() => self.give_up(order, false).await?,
            _ if pair.owner != order.node || order.must_wait => return Ok(false),
            Stage::Copying(direction) => {
                let Some(copied) = self.during(order, progress.conversion.copy(host, &pool, order, direction)).await else {
                    return Ok(false);
                };
                copied?;
            }
            Stage::Switching(direction) => progress.conversion.switch(host, &pool, order, direction).await?,
            Stage::Promoting => links::publish(host, order.id, order.set.volumes.keys()).await?,
            Stage::Ready if pair.phase == Phase::HandingOver => drop(self.during(order, self.send_last_changes()).await),
            Stage::Ready if order.set.is_leaving => drop(self.during(order, replicator.catch_up()).await),
            Stage::Ready | Stage::Ended { .. } => progress.conversion.discard(host, order)?,
        }
        Ok(true)
    }

    /// Runs long work until the stage or the pair changes.
    async fn during<T>(&self, order: &Order, work: impl Future<Output = T>) -> Option<T> {
        let mut orders = self.order.subscribe();
        let changed = async { drop(orders.wait_for(|next| (next.set.round, next.set.pair) != (order.set.round, order.set.pair)).await) };
        tokio::select! {
            result = work => Some(result),
            () = changed => None,
        }
    }

    /// Has the replicator obey the order's pair, and starts it if necessary.
    pub(crate) async fn follow(&self, order: &Order) -> anyhow::Result<Arc<Replicator>> {
        let (set, parts) = (&order.set, self.parts());
        let (replicator, surroundings) = if let Some(parts) = parts { parts } else { self.start(order).await? };
        let before = replicator.pair();
        if before.epoch <= set.pair.epoch {
            surroundings.set_inherited_pairing(set.succession.map_or(0, |succession| succession.pairing));
            surroundings.set_standby(set.pair.standby.zip(order.standby_address));
            surroundings.allow_starts(set.pair.phase != Phase::HandingOver && !matches!(set.stage, Stage::Switching(_)))?;
        }
        if before.owner == order.node {
            let succession = set.succession.filter(|it| it.is_handover && (it.from, it.pairing) == (order.node, before.pairing));
            surroundings.set_handed_over(succession.is_some() && before.phase == Phase::HandingOver);
        }
        replicator.follow(set.pair).await?;
        Ok(replicator)
    }

    async fn start(&self, order: &Order) -> anyhow::Result<(Arc<Replicator>, Arc<Surroundings>)> {
        let (surroundings, pool) = (Arc::new(Surroundings::new(Arc::clone(&self.host), order.id)?), self.host.pool().await?);
        let opened = Replicator::open(
            Arc::clone(&surroundings) as _,
            self.host.store(order.id),
            (pool, order.id.bits()),
            (order.node, order.set.pair),
        );
        let replicator = Arc::new(opened.await?);
        let own = Arc::clone(&replicator);
        let loops = Some(AbortOnDropHandle::new(cluster_async::spawn(async move { own.run().await })));
        *lock(&self.running) = Some(Running { replicator: Arc::clone(&replicator), surroundings: Arc::clone(&surroundings), loops });
        Ok((replicator, surroundings))
    }

    async fn send_last_changes(&self) {
        let Some((replicator, surroundings)) = self.parts() else { return };
        while surroundings.has_writers().await {
            sleep(EXIT_POLL_INTERVAL).await;
        }
        replicator.hurry();
    }

    /// Returns whether this node is sure to be the last owner. Without a leader's word, only a lease shows that, and it says
    /// nothing about the time after the host has left its cluster.
    async fn is_last_owner(&self, order: &Order) -> bool {
        let pair = self.latest_pair(order);
        let is_leased = match self.replicator().filter(|_| self.host.node() == Some(order.node)) {
            Some(replicator) => replicator.may_write().await,
            None => false,
        };
        pair.owner == order.node && (!order.is_abandoned || !pair.needs_lease() || is_leased)
    }

    /// Ends this node's part in the set. Live data is always kept.
    async fn give_up(&self, order: &Order, keeps_copy: bool) -> anyhow::Result<()> {
        let is_last_owner = self.is_last_owner(order).await;
        if let Some((replicator, surroundings)) = self.parts() {
            surroundings.allow_starts(false)?;
            self.stop_loops().await;
            replicator.close().await;
        }
        *lock(&self.running) = None;
        if let Some(mut set) = self.host.existing_pool().await?.map(|pool| pool.set(order.id.bits())) {
            let is_unique = |name: &SnapshotName| keeps_copy || order.set.lacks(order.node, (name.pairing, name.number));
            let copy = set.snapshots()?.pop().filter(|name| is_unique(name) && !set.live().exists());
            if let Some(newest) = copy {
                set.promote(newest).await?;
            }
            set.delete_snapshots().await?;
            if set.live().exists() {
                let disposal = if is_last_owner && copy.is_none() { Disposal::Keep } else { Disposal::SetAside };
                links::vacate(&self.host, order.id, &mut set, disposal).await?;
            }
        }
        Ok(self.host.remove_record(order.id)?)
    }
}

impl Progress {
    /// Pulls the images that a takeover needs, and protects them from removal.
    fn keep_images(&mut self, runtime: &EmbeddedRuntime, images: &BTreeSet<String>) {
        if self.images.as_ref().is_some_and(|(kept, _)| kept == images) {
            return;
        }
        let (runtime, mut missing) = (runtime.clone(), Vec::from_iter(images.iter().cloned()));
        let pull = async move {
            let mut leases = Vec::new();
            while !missing.is_empty() {
                for image in std::mem::take(&mut missing) {
                    runtime.prefetch(&image).await.map_or_else(|_| missing.push(image), |lease| leases.push(lease));
                }
                sleep(LONG_RETRY_DELAY).await;
            }
            std::future::pending().await
        };
        self.images = Some((images.clone(), AbortOnDropHandle::new(cluster_async::spawn(pull))));
    }
}
