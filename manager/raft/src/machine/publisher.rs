//! Publishes the output of the state machine: the latest view for readers, and events for
//! subscribers.

use std::sync::Arc;

use arc_swap::ArcSwap;
use cluster_state::{Applied, State, View};
use tokio::sync::broadcast;

use super::subscription::{StateUpdate, Subscription};

/// The number of entries that a subscriber can fall behind before it must resync.
const MAX_SUBSCRIBER_LAG: usize = 4096;

/// Holds the latest view and the channel to subscribers.
pub struct Publisher {
    view: ArcSwap<View>,
    feed: broadcast::Sender<StateUpdate>,
}

impl Default for Publisher {
    fn default() -> Self {
        Self { view: ArcSwap::from_pointee(State::new().view()), feed: broadcast::Sender::new(MAX_SUBSCRIBER_LAG) }
    }
}

impl Publisher {
    /// Returns the latest view.
    #[must_use]
    pub fn view(&self) -> Arc<View> {
        self.view.load_full()
    }

    /// Returns the latest view and a subscription to all later entries, with no gap between them.
    #[must_use]
    pub fn subscribe(&self) -> (Arc<View>, Subscription) {
        // Subscribe before loading the view. An entry that is applied in between then appears in
        // both the view and the channel, and the subscription skips the duplicate.
        let receiver = self.feed.subscribe();
        let view = self.view();
        let after = view.index();
        (view, Subscription::new(receiver, after))
    }

    /// Publishes a view, then the entries that produced it.
    pub(crate) fn publish(&self, view: View, entries: Vec<Arc<Applied>>) {
        self.view.store(Arc::new(view));
        for entry in entries {
            // An error only means that there are no subscribers.
            let _ = self.feed.send(StateUpdate::Applied(entry));
        }
    }

    /// Publishes a view that was not produced by events, and makes all subscribers resync.
    pub(crate) fn replace(&self, view: View) {
        self.view.store(Arc::new(view));
        let _ = self.feed.send(StateUpdate::Resync);
    }
}
