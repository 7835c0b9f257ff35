//! The history of recent events, in log order. Every manager keeps it in memory, so a client can
//! resume on any manager.
//!
//! A reader holds only a cursor, so a slow reader uses no extra memory. A reader is notified if
//! events were evicted before it read them.

mod past;

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use cluster_raft::{Feed, Raft};
use futures::FutureExt as _;
use tokio::sync::{mpsc, oneshot, watch};

pub(crate) use past::{Chapter, Item, Past, Place};

/// The capacity of the queue of readers that wait for the history to catch up.
const ASKING: usize = 64;

/// A manager's event history.
pub(crate) struct Chronicle {
    past: Mutex<Past>,
    grown: watch::Sender<()>,
    ask: mpsc::Sender<oneshot::Sender<()>>,
}

/// Requests to be notified once all entries applied so far are recorded.
pub(crate) type Asking = mpsc::Receiver<oneshot::Sender<()>>;

impl Chronicle {
    /// Creates an empty history, and the receiver to pass to [`EventHistory::run`].
    pub(crate) fn new() -> (Arc<Self>, Asking) {
        let (ask, asking) = mpsc::channel(ASKING);
        (Arc::new(Self { past: Mutex::default(), grown: watch::Sender::new(()), ask }), asking)
    }

    /// Records the events of applied entries until the future is dropped or the manager shuts down.
    pub(crate) async fn write(&self, raft: &Raft, mut asking: Asking) {
        let (view, mut feed) = raft.subscribe_from_start();
        *self.past() = Past::begin(&view);
        drop(view);
        loop {
            tokio::select! {
                message = feed.next() => match message {
                    Some(message) => self.take(raft, message),
                    None => return,
                },
                Some(asks) = asking.recv() => {
                    while let Some(Some(message)) = feed.next().now_or_never() {
                        self.take(raft, message);
                    }
                    // The requester may have gone away.
                    let _ = asks.send(());
                }
            }
        }
    }

    fn take(&self, raft: &Raft, message: Feed) {
        match message {
            Feed::Applied(applied) => self.past().add(&applied),
            Feed::Resync => *self.past() = Past::begin(&raft.view()),
        }
        self.grown.send_replace(());
    }

    /// Waits until all entries that this manager has applied so far are recorded.
    pub(crate) async fn caught_up(&self) {
        let (asks, answer) = oneshot::channel();
        // Both operations fail only during shutdown.
        if self.ask.send(asks).await.is_ok() {
            let _ = answer.await;
        }
    }

    /// Returns a watch that fires whenever the history changes.
    pub(crate) fn growth(&self) -> watch::Receiver<()> {
        self.grown.subscribe()
    }

    /// Locks and returns the event buffer.
    pub(crate) fn past(&self) -> MutexGuard<'_, Past> {
        self.past.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
