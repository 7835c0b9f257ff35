//! Subscriptions to the state. A subscriber receives applied entries in order and without gaps, or
//! a request to resync.

use std::sync::Arc;

use cluster_state::Applied;
use cluster_types::Version;
use tokio::sync::broadcast::Receiver;
use tokio::sync::broadcast::error::RecvError;

/// A message to a subscriber.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StateUpdate {
    /// An applied entry with its events, in order. Entries without events are not sent.
    Applied(Arc<Applied>),
    /// The subscriber fell behind, or a snapshot replaced the state. The subscriber must get a new
    /// view and continue from there.
    Resync,
}

/// A stream of applied entries.
#[derive(Debug)]
pub struct Subscription {
    receiver: Receiver<StateUpdate>,
    after: Version,
}

impl Subscription {
    pub(crate) fn new(receiver: Receiver<StateUpdate>, after: Version) -> Self {
        Self { receiver, after }
    }

    /// Returns the next message, or `None` once the manager has shut down. This method is cancel
    /// safe.
    pub async fn next(&mut self) -> Option<StateUpdate> {
        loop {
            match self.receiver.recv().await {
                Ok(StateUpdate::Applied(applied)) if applied.index <= self.after => {}
                Ok(StateUpdate::Applied(applied)) => {
                    self.after = applied.index;
                    return Some(StateUpdate::Applied(applied));
                }
                Ok(StateUpdate::Resync) | Err(RecvError::Lagged(_)) => return Some(StateUpdate::Resync),
                Err(RecvError::Closed) => return None,
            }
        }
    }
}
