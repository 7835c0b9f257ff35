//! Computes the data that all sessions share when they re-evaluate the state. This is a view of the
//! state and the `Fabric`, from which `decide::network_view` derives each node's network view. One
//! such computation is called a round.
//!
//! The event router records events here. Sessions wait for the next round, which applies the
//! recorded events once for all sessions. Each round is followed by a pause as long as the round
//! took, so thousands of changes per second are batched, while a single change is not delayed.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use cluster_api::chunking::{EncodeCache, PeerChanges};
use cluster_decide::networking::network_view::Fabric;
use cluster_raft::Raft;
use cluster_state::{Applied, View};
use cluster_types::{Event, Version};
use tokio::sync::{Notify, oneshot};
use tokio::time::Instant;

/// The number of sessions that are woken before yielding to other tasks. Waking a thousand at once
/// would delay heartbeats and the log for seconds, and the agents that time out would reconnect and
/// need full views.
const SESSIONS_PER_YIELD: usize = 16;
/// The shortest pause after a round, which is the resolution of the timer.
const MIN_ROUND_DELAY: Duration = Duration::from_millis(1);
const MAX_ROUND_DELAY: Duration = Duration::from_millis(500);
/// The maximum number of events buffered between rounds. Beyond that, a full rebuild is cheaper.
const MAX_PENDING_EVENTS: usize = 20_000;

/// The shared result of one round.
pub(crate) struct ViewRound {
    pub(crate) view: Arc<View>,
    pub(crate) fabric: Fabric,
    pub(crate) encoded: EncodeCache,
    pub(crate) peer_changes: PeerChanges,
    /// The log index up to which `fabric` is current. `view` may include a few later entries, which
    /// the next round applies to `fabric`.
    pub(crate) index: Version,
}

/// Computes rounds for the sessions, one at a time.
#[derive(Default)]
pub(crate) struct ViewRounds {
    noted: Mutex<PendingRound>,
    demand: Notify,
}

/// The input of the next round.
#[derive(Default)]
struct PendingRound {
    /// Whether the event router is recording events.
    is_routed: bool,
    /// Whether events were skipped, so that the next round must rebuild everything.
    anew: bool,
    events: Vec<Event>,
    index: Version,
    waiting: Vec<oneshot::Sender<Arc<ViewRound>>>,
}

impl ViewRounds {
    /// Makes the next round rebuild everything, because the events up to `index` will not be
    /// recorded.
    pub(crate) fn reset(&self, index: Version) {
        let mut noted = self.pending();
        (noted.is_routed, noted.anew, noted.events, noted.index) = (true, true, Vec::new(), index);
        self.demand.notify_one();
    }

    /// Records the events of one entry.
    pub(crate) fn record(&self, applied: &Applied) {
        let mut noted = self.pending();
        noted.index = noted.index.max(applied.index);
        if noted.events.len() + applied.events.len() > MAX_PENDING_EVENTS {
            noted.anew = true;
            noted.events.clear();
        }
        if !noted.anew {
            noted.events.extend_from_slice(&applied.events);
        }
    }

    /// Discards all pending data when this manager stops leading.
    pub(crate) fn clear(&self) {
        *self.pending() = PendingRound::default();
    }

    /// Requests a round that includes all events recorded so far. The receiver fails if this
    /// manager stops leading.
    pub(crate) fn next_round(&self) -> oneshot::Receiver<Arc<ViewRound>> {
        let (waiting, turn) = oneshot::channel();
        self.pending().waiting.push(waiting);
        self.demand.notify_one();
        turn
    }

    /// Computes rounds on demand, until the future is dropped or a round fails. Runs only on the
    /// leader.
    pub(crate) async fn run(&self, raft: &Raft) {
        let mut last: Option<Arc<ViewRound>> = None;
        loop {
            let (mut noted, begun) = (self.wait_for_demand().await, Instant::now());
            let waiting = std::mem::take(&mut noted.waiting);
            let look = match last.take().filter(|_| !noted.anew) {
                Some(look) if noted.is_covered_by(&look) => look,
                // Take the view after the events, so that it includes them.
                last => match compute_round(last, raft.view(), noted).await {
                    Ok(look) => look,
                    Err(error) => return tracing::error!(%error, "failed to compute the network views"),
                },
            };
            distribute(&look, waiting).await;
            last = Some(look);
            if begun.elapsed() >= MIN_ROUND_DELAY {
                tokio::time::sleep(begun.elapsed().min(MAX_ROUND_DELAY)).await;
            }
        }
    }

    /// Waits until a session requests a round, and returns its input.
    async fn wait_for_demand(&self) -> PendingRound {
        loop {
            self.demand.notified().await;
            let mut noted = self.pending();
            if noted.is_routed && !noted.waiting.is_empty() {
                let next = PendingRound { is_routed: true, index: noted.index, ..PendingRound::default() };
                return std::mem::replace(&mut noted, next);
            }
        }
    }

    fn pending(&self) -> MutexGuard<'_, PendingRound> {
        self.noted.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl PendingRound {
    fn is_covered_by(&self, look: &ViewRound) -> bool {
        self.events.is_empty() && self.index <= look.index
    }
}

/// Computes a round on a blocking thread, because it can take milliseconds and must not delay
/// heartbeats.
async fn compute_round(
    last: Option<Arc<ViewRound>>,
    view: Arc<View>,
    noted: PendingRound,
) -> Result<Arc<ViewRound>, tokio::task::JoinError> {
    cluster_async::spawn_blocking(move || Arc::new(advance(last, view, &noted))).await
}

/// Derives a round from the previous one, or builds it from scratch if there is none.
fn advance(last: Option<Arc<ViewRound>>, view: Arc<View>, noted: &PendingRound) -> ViewRound {
    let Some(last) = last else {
        return ViewRound {
            fabric: Fabric::of(&view),
            encoded: EncodeCache::default(),
            peer_changes: PeerChanges::default(),
            index: view.index(),
            view,
        };
    };
    let index = noted.index.max(last.index);
    let mut fabric = Arc::try_unwrap(last).map_or_else(|shared| shared.fabric.clone(), |last| last.fabric);
    fabric.apply_events(&view, &noted.events);
    ViewRound { view, fabric, encoded: EncodeCache::default(), peer_changes: PeerChanges::default(), index }
}

/// Sends a round to the waiting sessions without waiting for any of them, so that a stuck agent
/// cannot delay the others.
async fn distribute<T: Clone>(look: &T, waiting: Vec<oneshot::Sender<T>>) {
    for (place, session) in waiting.into_iter().enumerate() {
        if place > 0 && place.is_multiple_of(SESSIONS_PER_YIELD) {
            tokio::task::yield_now().await;
        }
        // The session may have ended.
        drop(session.send(look.clone()));
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::*;

    #[tokio::test]
    async fn waking_a_thousand_sessions_yields_regularly_to_other_work() {
        let (looked, mut waiting) = (Arc::new(AtomicUsize::new(0)), Vec::new());
        for _ in 0..1_000 {
            let ((sender, turn), looked) = (oneshot::channel::<()>(), Arc::clone(&looked));
            waiting.push(sender);
            tokio::spawn(async move { turn.await.map(|()| looked.fetch_add(1, Ordering::Relaxed)) });
        }
        tokio::spawn(async {}).await.unwrap();
        let heartbeats = tokio::spawn(async move {
            let (mut seen, mut most) = (0, 0);
            while seen < 1_000 {
                tokio::task::yield_now().await;
                let now = looked.load(Ordering::Relaxed);
                (seen, most) = (now, most.max(now - seen));
            }
            most
        });
        distribute(&(), waiting).await;
        assert!(heartbeats.await.unwrap() <= 2 * SESSIONS_PER_YIELD);
    }
}
