//! The in-memory entry of a standalone container: its observable state, and the lock that
//! serializes operations on it.

use std::sync::{Arc, Mutex, PoisonError};

use cluster_image::Lease;
use cluster_runtime::{Execution, FrozenContainer};
use tokio::sync::{OwnedMutexGuard, oneshot, watch};

use crate::{Container, Phase, StandaloneError, State};

/// The in-memory state of one standalone container.
pub(super) struct Entry {
    now: watch::Sender<Arc<Container>>,
    turn: Arc<tokio::sync::Mutex<OperationLock>>,
    /// Held while saving, so that the last write has the latest state.
    pub(super) saving: tokio::sync::Mutex<()>,
    /// The clients waiting to attach to the next start.
    callers: Mutex<Vec<oneshot::Sender<Execution>>>,
    /// Protects the image from removal while the container exists.
    image: Mutex<Option<Lease>>,
}

/// The state that only the operation holding the lock may access.
#[derive(Default)]
pub(super) struct OperationLock {
    /// Keeps the container frozen while it is paused.
    pub(super) frozen: Option<FrozenContainer>,
    /// Set during a restart, so that the exit does not trigger automatic removal.
    pub(super) comes_back: bool,
}

impl Entry {
    pub(super) fn new(container: Container, image: Option<Lease>) -> Arc<Self> {
        let now = watch::Sender::new(Arc::new(container));
        Arc::new(Self { now, turn: Default::default(), saving: Default::default(), callers: Mutex::default(), image: Mutex::new(image) })
    }

    pub(super) fn current(&self) -> Arc<Container> {
        Arc::clone(&self.now.borrow())
    }

    /// Modifies the container and returns its new state.
    pub(super) fn change(&self, change: impl FnOnce(&mut Container)) -> Arc<Container> {
        self.now.send_modify(|now| change(Arc::make_mut(now)));
        self.current()
    }

    /// Waits until the state satisfies `is_so` or the container is removed.
    pub(super) async fn wait_until(&self, is_so: impl Fn(&State) -> bool) -> Arc<Container> {
        // `self` owns the sender, so the wait cannot fail.
        let _ = self.now.subscribe().wait_for(|now| is_so(&now.state) || now.state.phase == Phase::Removed).await;
        self.current()
    }

    /// Acquires the operation lock. Fails if the container has been removed.
    pub(super) async fn lock_operations(&self) -> Result<OwnedMutexGuard<OperationLock>, StandaloneError> {
        let turn = Arc::clone(&self.turn).lock_owned().await;
        let now = self.current();
        if now.state.phase == Phase::Removed { Err(StandaloneError::Missing(format!("No such container: {}", now.id))) } else { Ok(turn) }
    }

    /// Registers a client to attach to the next start.
    pub(super) fn await_start(&self) -> oneshot::Receiver<Execution> {
        let (give, given) = oneshot::channel();
        let mut callers = self.callers.lock().unwrap_or_else(PoisonError::into_inner);
        callers.retain(|caller| !caller.is_closed());
        callers.push(give);
        given
    }

    /// Takes the waiting clients that are still connected. Dropping a sender notifies its client
    /// that there will be no streams.
    pub(super) fn take_pending_clients(&self) -> impl Iterator<Item = oneshot::Sender<Execution>> + use<> {
        std::mem::take(&mut *self.callers.lock().unwrap_or_else(PoisonError::into_inner)).into_iter().filter(|caller| !caller.is_closed())
    }

    /// Marks the container as removed and releases its resources. Other tasks may still hold the
    /// entry.
    pub(super) fn mark_removed(&self) -> Arc<Container> {
        drop((self.take_pending_clients(), self.image.lock().unwrap_or_else(PoisonError::into_inner).take()));
        self.change(|now| now.state.phase = Phase::Removed)
    }
}
