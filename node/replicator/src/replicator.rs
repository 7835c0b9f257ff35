//! The state of one set on one node, and the changes of its role.

mod leases;
mod run;
mod transfers;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, PoisonError};

use cluster_fencing::{Moment, Pair, Permit, Replica, Snapshot};
use cluster_snapshots::{Pool, SnapshotName, VolumeSet};
use cluster_types::NodeId;
use tokio::sync::{Mutex, watch};
use tokio::time::Instant;

use crate::store::{Saved, Store};
use crate::{Environment, ReplicatorError};

/// The owner or the standby of one set of volumes.
pub struct Replicator {
    environment: Arc<dyn Environment>,
    store: Store,
    pool: Pool,
    live: PathBuf,
    /// Held while the record or the role changes. It is taken before the other locks.
    role: Mutex<()>,
    /// Held during a transfer, which ends when the pairing changes.
    set: Mutex<VolumeSet>,
    /// Never held while waiting for the disk or the network.
    state: Mutex<State>,
    record: watch::Sender<Pair>,
    /// Signals that a message should be sent before its usual time.
    news: watch::Sender<()>,
    /// Signals that a snapshot that is being received will not be completed. The value says whether none may follow.
    abandoned: watch::Sender<bool>,
    needs_full_transfer: AtomicBool,
    /// Whether the standby has later data than this owner, once they have been compared.
    is_outdated: watch::Sender<Option<bool>>,
    opened: Instant,
    /// The latest snapshot that the node had at its start, or has taken since.
    latest: std::sync::Mutex<Option<SnapshotName>>,
    /// When the owner has last asked for the standby's snapshots, which it does just before it takes one.
    listed: watch::Sender<Option<Instant>>,
    /// The pairing of the newest snapshot that this process has received, and a time before which that has all writes.
    received: watch::Sender<Option<(u64, Instant)>>,
    /// For each loop that is failing, since when and why.
    failures: std::sync::Mutex<BTreeMap<usize, (Instant, String)>>,
}

struct State {
    saved: Saved,
    /// The standby's newest snapshot.
    copy: Option<Snapshot>,
    enforced: Option<Permit>,
}

impl Replicator {
    /// Continues with the saved state of the set `id`, or starts with the record `first` if there is none. The caller
    /// creates the live data of a set's first owner.
    ///
    /// # Errors
    /// The state or the snapshots cannot be read, or the first record cannot be saved.
    pub async fn open(
        environment: Arc<dyn Environment>,
        store: Store,
        (pool, id): (Pool, u128),
        (node, first): (NodeId, Pair),
    ) -> Result<Self, ReplicatorError> {
        let (now, set) = (environment.now(), pool.set(id));
        let known = store.load().map_err(ReplicatorError::Store)?;
        let mut saved = known.unwrap_or(Saved { replica: Replica::new(node, first, now), promotion: None });
        if known.is_none() {
            store.save(saved).await.map_err(ReplicatorError::Store)?;
        }
        saved.replica.restart(now);
        // Only the owner needs the time of a snapshot, and it repeats a final one.
        let copy = set.snapshots()?.pop().map(|SnapshotName { pairing, number }| Snapshot { pairing, number, taken: now, final_for: None });
        Ok(Self {
            environment,
            store,
            pool,
            live: set.live(),
            latest: set.latest()?.into(),
            role: Mutex::default(),
            set: Mutex::new(set),
            state: Mutex::new(State { saved, copy, enforced: None }),
            record: watch::Sender::new(*saved.replica.pair()),
            news: watch::Sender::default(),
            abandoned: watch::Sender::default(),
            needs_full_transfer: AtomicBool::new(false),
            is_outdated: watch::Sender::default(),
            opened: Instant::now(),
            listed: watch::Sender::default(),
            received: watch::Sender::default(),
            failures: Default::default(),
        })
    }

    /// Obeys a record from the leader, unless the node has a newer one.
    ///
    /// # Errors
    /// The record cannot be saved, and is then ignored, or the permit or the data cannot be adjusted to it yet.
    pub async fn follow(&self, pair: Pair) -> Result<(), ReplicatorError> {
        let _role = self.role.lock().await;
        let before = self.state.lock().await.saved;
        let mut next = before;
        next.replica.follow(pair, self.environment.now());
        if next != before {
            let is_promoted = next.replica.is_owner() && !before.replica.is_owner();
            next.promotion = if is_promoted { Some(before.replica.pair().pairing) } else { before.promotion };
            self.store.save(next).await.map_err(ReplicatorError::Store)?;
            let mut state = self.state.lock().await;
            state.saved.replica.follow(pair, self.environment.now());
            state.saved.promotion = next.promotion;
            self.record.send_replace(pair);
            self.news.send_replace(());
        }
        self.assume_role().await
    }

    /// Returns whether a container may start on the live data. [`Environment::has_writers`] must already count it.
    pub async fn may_start(&self) -> bool {
        let is_allowed = |state: &mut State, now: Moment| !state.saved.replica.must_stop() && state.permit(now).allows(now.uptime);
        self.update(is_allowed).await.is_ok_and(|is_allowed| is_allowed && self.live.exists())
    }

    /// Returns whether this node has a lease, or needs none.
    pub async fn may_write(&self) -> bool {
        let now = self.environment.now();
        self.state.lock().await.permit(now).allows(now.uptime)
    }

    /// Returns the record that the node obeys.
    #[must_use]
    pub fn pair(&self) -> Pair {
        *self.record.borrow()
    }

    /// Returns the latest snapshot that an owner can have sent.
    #[must_use]
    pub fn latest(&self) -> Option<SnapshotName> {
        *self.latest.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the age of a standby's copy by its own clock. A lag in the owner's messages may have been delayed.
    #[must_use]
    pub fn copy_age(&self) -> Option<std::time::Duration> {
        let pairing = self.pair().pairing;
        self.received.borrow().filter(|(of, _)| *of == pairing).map(|(_, at)| at.elapsed())
    }

    fn record_latest(&self, name: SnapshotName) {
        *self.latest.lock().unwrap_or_else(PoisonError::into_inner) = Some(name);
    }

    /// Returns the age of the newest snapshot that an owner knows its standby to have.
    pub async fn lag(&self) -> Option<std::time::Duration> {
        self.state.lock().await.saved.replica.lease_request(self.environment.now())?.lag
    }

    /// Ends any transfer to this node, and refuses further ones.
    pub async fn close(&self) {
        self.abandoned.send_replace(true);
        drop(self.set.lock().await);
    }

    /// Returns whether the containers on the live data must be stopped.
    pub async fn must_stop(&self) -> bool {
        self.state.lock().await.saved.replica.must_stop()
    }

    /// Sends the next snapshot without the usual wait, which shortens a handover when the last container has stopped.
    pub fn hurry(&self) {
        self.news.send_replace(());
    }

    /// Gives a new owner its live data, and sets that of a former owner aside. The caller holds the lock `role`.
    async fn assume_role(&self) -> Result<(), ReplicatorError> {
        let saved = self.update(|state, _| state.saved).await?;
        if !saved.replica.is_owner() && self.live.exists() {
            self.environment.vacate(&mut *self.set.lock().await).await?;
        }
        let Some(pairing) = saved.promotion else { return Ok(()) };
        let mut set = self.set.lock().await;
        if !self.live.exists() {
            let newest = set.snapshots()?.pop().filter(|name| name.pairing == pairing);
            let newest = newest.ok_or(ReplicatorError::CopyMissing)?;
            set.promote(newest).await?;
            self.record_latest(newest);
        }
        self.store.save(Saved { promotion: None, ..saved }).await.map_err(ReplicatorError::Store)?;
        self.update(|state, _| state.saved.promotion = None).await
    }

    /// Reads or changes the state, and returns the result only when the state's permit is enforced. Every message is
    /// made here, so none can promise what the containers do not obey yet.
    async fn update<T>(&self, change: impl FnOnce(&mut State, Moment) -> T) -> Result<T, ReplicatorError> {
        let mut state = self.state.lock().await;
        let now = self.environment.now();
        let (result, permit) = (change(&mut state, now), state.permit(now));
        if state.enforced != Some(permit) {
            state.enforced = None;
            self.store.save_leases(&state.saved.replica);
            self.environment.enforce(permit).await.map_err(ReplicatorError::Fence)?;
            state.enforced = Some(permit);
        }
        Ok(result)
    }

    /// Runs a transfer, and ends it early if the pairing changes.
    async fn during<T>(&self, pairing: u64, transfer: impl Future<Output = Result<T, ReplicatorError>>) -> Result<T, ReplicatorError> {
        let mut record = self.record.subscribe();
        let changed = async { drop(record.wait_for(|pair| pair.pairing != pairing).await) };
        tokio::select! {
            biased;
            () = changed => Err(ReplicatorError::RoleChanged),
            result = transfer => result,
        }
    }
}

impl State {
    fn permit(&self, now: Moment) -> Permit {
        if self.saved.promotion.is_some() { Permit::Denied } else { self.saved.replica.permit(now) }
    }
}
