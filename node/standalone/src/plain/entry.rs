//! One plain container in memory: how it is for those who look or wait, and whose turn it is to change it.

use std::sync::{Arc, Mutex, PoisonError};

use cluster_image::Hold;
use cluster_runtime::{Execution, Frozen};
use tokio::sync::{OwnedMutexGuard, oneshot, watch};

use crate::{Container, Phase, PlainError, State};

/// See the module.
pub(super) struct Entry {
    now: watch::Sender<Arc<Container>>,
    turn: Arc<tokio::sync::Mutex<Turn>>,
    /// Held while it is written to disk, so that the last one who writes has the last state.
    pub(super) saving: tokio::sync::Mutex<()>,
    /// Who is attached to its next start.
    callers: Mutex<Vec<oneshot::Sender<Execution>>>,
    /// Its image stays for as long as it does.
    image: Mutex<Option<Hold>>,
}

/// What only the verb whose turn it is may touch.
#[derive(Default)]
pub(super) struct Turn {
    /// Holds it while it is paused.
    pub(super) frozen: Option<Frozen>,
    /// Somebody has stopped it to start it again: its end does not remove it.
    pub(super) comes_back: bool,
}

impl Entry {
    pub(super) fn new(container: Container, image: Option<Hold>) -> Arc<Self> {
        let now = watch::Sender::new(Arc::new(container));
        Arc::new(Self { now, turn: Default::default(), saving: Default::default(), callers: Mutex::default(), image: Mutex::new(image) })
    }

    pub(super) fn now(&self) -> Arc<Container> {
        Arc::clone(&self.now.borrow())
    }

    /// Changes it, and gives it as it is then.
    pub(super) fn change(&self, change: impl FnOnce(&mut Container)) -> Arc<Container> {
        self.now.send_modify(|now| change(Arc::make_mut(now)));
        self.now()
    }

    /// Waits until it is so, or gone.
    pub(super) async fn until(&self, is_so: impl Fn(&State) -> bool) -> Arc<Container> {
        // The sender lives in `self`, so the wait cannot fail.
        let _ = self.now.subscribe().wait_for(|now| is_so(&now.state) || now.state.phase == Phase::Removed).await;
        self.now()
    }

    /// Waits until no other verb works on it.
    pub(super) async fn turn(&self) -> Result<OwnedMutexGuard<Turn>, PlainError> {
        let turn = Arc::clone(&self.turn).lock_owned().await;
        let now = self.now();
        if now.state.phase == Phase::Removed { Err(PlainError::Missing(format!("No such container: {}", now.id))) } else { Ok(turn) }
    }

    /// Attaches somebody to its next start.
    pub(super) fn await_start(&self) -> oneshot::Receiver<Execution> {
        let (give, given) = oneshot::channel();
        let mut callers = self.callers.lock().unwrap_or_else(PoisonError::into_inner);
        callers.retain(|caller| !caller.is_closed());
        callers.push(give);
        given
    }

    /// Those who are attached to its start and still there. Who is dropped hears that nothing comes.
    pub(super) fn take_callers(&self) -> impl Iterator<Item = oneshot::Sender<Execution>> + use<> {
        std::mem::take(&mut *self.callers.lock().unwrap_or_else(PoisonError::into_inner)).into_iter().filter(|caller| !caller.is_closed())
    }

    /// It is gone, though some may still hold this.
    pub(super) fn end(&self) -> Arc<Container> {
        drop((self.take_callers(), self.image.lock().unwrap_or_else(PoisonError::into_inner).take()));
        self.change(|now| now.state.phase = Phase::Removed)
    }
}
