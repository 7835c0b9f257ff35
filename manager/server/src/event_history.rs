//! The history of recent events, in log order. Every manager keeps it in memory, so a client can
//! resume on any manager.
//!
//! A reader holds only a cursor, so a slow reader uses no extra memory. A reader is notified if
//! events were evicted before it read them.

mod buffer;

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use cluster_raft::{Raft, StateUpdate};
use futures::FutureExt as _;
use tokio::sync::{mpsc, oneshot, watch};

pub(crate) use buffer::{EventBuffer, EventCursor, EventPage};

use crate::authors::RequestAuthors;

/// The capacity of the queue of readers that wait for the history to catch up.
const MAX_FLUSH_REQUESTS: usize = 64;

/// A manager's event history.
pub(crate) struct EventHistory {
    past: Mutex<EventBuffer>,
    grown: watch::Sender<()>,
    ask: mpsc::Sender<oneshot::Sender<()>>,
}

/// The receiver of flush requests. Each request is answered once all entries applied so far are
/// recorded.
pub(crate) type FlushRequests = mpsc::Receiver<oneshot::Sender<()>>;

impl EventHistory {
    /// Creates an empty history, and the receiver to pass to [`EventHistory::run`].
    pub(crate) fn new() -> (Arc<Self>, FlushRequests) {
        let (ask, asking) = mpsc::channel(MAX_FLUSH_REQUESTS);
        (Arc::new(Self { past: Mutex::default(), grown: watch::Sender::new(()), ask }), asking)
    }

    /// Records the events of applied entries until the future is dropped or the manager shuts down.
    pub(crate) async fn run(&self, raft: &Raft, authors: &RequestAuthors, mut asking: FlushRequests) {
        let (view, mut feed) = raft.subscribe_from_start();
        *self.buffer() = EventBuffer::starting_after(&view);
        drop(view);
        loop {
            tokio::select! {
                message = feed.next() => match message {
                    Some(message) => self.record(raft, authors, message),
                    None => return,
                },
                Some(asks) = asking.recv() => {
                    while let Some(Some(message)) = feed.next().now_or_never() {
                        self.record(raft, authors, message);
                    }
                    // The requester may have gone away.
                    let _ = asks.send(());
                }
            }
        }
    }

    fn record(&self, raft: &Raft, authors: &RequestAuthors, message: StateUpdate) {
        match message {
            StateUpdate::Applied(applied) => self.buffer().add(&applied, authors.take(applied.request)),
            StateUpdate::Resync => *self.buffer() = EventBuffer::starting_after(&raft.view()),
        }
        self.grown.send_replace(());
    }

    /// Waits until all entries that this manager has applied so far are recorded.
    pub(crate) async fn flush(&self) {
        let (asks, answer) = oneshot::channel();
        // Both operations fail only during shutdown.
        if self.ask.send(asks).await.is_ok() {
            let _ = answer.await;
        }
    }

    /// Returns a watch that fires whenever the history changes.
    pub(crate) fn subscribe(&self) -> watch::Receiver<()> {
        self.grown.subscribe()
    }

    /// Locks and returns the event buffer.
    pub(crate) fn buffer(&self) -> MutexGuard<'_, EventBuffer> {
        self.past.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
