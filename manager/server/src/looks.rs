//! What all sessions share when they look at the state: a view of it, and what `decide::network_view` keeps for the network views of all
//! nodes.
//!
//! The router notes events. Sessions ask for their turn, and get it in rounds: the fabric follows the events once for all of them. A round is
//! followed by a rest as long as itself, so thousands of changes a second are taken together, and a single one waits for nothing.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use cluster_api::pieces::Wording;
use cluster_decide::network_view::Fabric;
use cluster_raft::Raft;
use cluster_state::{Applied, View};
use cluster_types::{Event, Version};
use tokio::sync::{Notify, oneshot};
use tokio::time::Instant;

/// So many sessions get their turn before all else that is ready runs. A thousand at once would keep heartbeats and the log waiting for
/// seconds, and the agents that give up over that come back for whole views.
const AT_ONCE: usize = 16;
/// A timer cannot wait for less.
const REST_MIN: Duration = Duration::from_millis(1);
const REST_MAX: Duration = Duration::from_millis(500);
/// Events that may wait until a session looks. With more it costs less to begin anew.
const BACKLOG: usize = 20_000;

/// A look at the state.
pub(crate) struct Look {
    pub(crate) view: Arc<View>,
    pub(crate) fabric: Fabric,
    pub(crate) wording: Wording,
    /// The fabric shows every entry up to this one. The view may be a little newer: what it shows more is noted next.
    pub(crate) index: Version,
}

/// Makes looks for the sessions, one at a time.
#[derive(Default)]
pub(crate) struct Looks {
    noted: Mutex<Noted>,
    demand: Notify,
}

/// What the next round is made of.
#[derive(Default)]
struct Noted {
    /// Whether the router notes events.
    is_routed: bool,
    /// Whether events are missing, so that the next look begins anew.
    anew: bool,
    events: Vec<Event>,
    index: Version,
    waiting: Vec<oneshot::Sender<Arc<Look>>>,
}

impl Looks {
    /// What happened up to `index` will not be noted: the next look begins anew.
    pub(crate) fn begin(&self, index: Version) {
        let mut noted = self.noted();
        (noted.is_routed, noted.anew, noted.events, noted.index) = (true, true, Vec::new(), index);
        self.demand.notify_one();
    }

    /// One entry's events.
    pub(crate) fn note(&self, applied: &Applied) {
        let mut noted = self.noted();
        noted.index = noted.index.max(applied.index);
        if noted.events.len() + applied.events.len() > BACKLOG {
            noted.anew = true;
            noted.events.clear();
        }
        if !noted.anew {
            noted.events.extend_from_slice(&applied.events);
        }
    }

    /// Forgets everything: this manager does not lead any more.
    pub(crate) fn end(&self) {
        *self.noted() = Noted::default();
    }

    /// A look that shows all that was noted until now. It fails when this manager does not lead any more.
    pub(crate) fn turn(&self) -> oneshot::Receiver<Arc<Look>> {
        let (waiting, turn) = oneshot::channel();
        self.noted().waiting.push(waiting);
        self.demand.notify_one();
        turn
    }

    /// Makes looks as they are needed, until it is dropped or cannot. Only the leader runs it.
    pub(crate) async fn run(&self, raft: &Raft) {
        let mut last: Option<Arc<Look>> = None;
        loop {
            let (mut noted, begun) = (self.round().await, Instant::now());
            let waiting = std::mem::take(&mut noted.waiting);
            let look = match last.take().filter(|_| !noted.anew) {
                Some(look) if noted.is_shown_by(&look) => look,
                // The view is taken after the events, so that it shows them.
                last => match make(last, raft.view(), noted).await {
                    Ok(look) => look,
                    Err(error) => return tracing::error!(%error, "network views could not be made"),
                },
            };
            hand_out(&look, waiting).await;
            last = Some(look);
            if begun.elapsed() >= REST_MIN {
                tokio::time::sleep(begun.elapsed().min(REST_MAX)).await;
            }
        }
    }

    /// Waits until a session wants a look.
    async fn round(&self) -> Noted {
        loop {
            self.demand.notified().await;
            let mut noted = self.noted();
            if noted.is_routed && !noted.waiting.is_empty() {
                let next = Noted { is_routed: true, index: noted.index, ..Noted::default() };
                return std::mem::replace(&mut noted, next);
            }
        }
    }

    fn noted(&self) -> MutexGuard<'_, Noted> {
        self.noted.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Noted {
    fn is_shown_by(&self, look: &Look) -> bool {
        self.events.is_empty() && self.index <= look.index
    }
}

/// Beside the executor: it may take milliseconds, and heartbeats must not wait for it.
async fn make(last: Option<Arc<Look>>, view: Arc<View>, noted: Noted) -> Result<Arc<Look>, tokio::task::JoinError> {
    tokio::task::spawn_blocking(move || Arc::new(next(last, view, &noted))).await
}

/// The look that follows the last one; a whole new one when there is none.
fn next(last: Option<Arc<Look>>, view: Arc<View>, noted: &Noted) -> Look {
    let Some(last) = last else {
        return Look { fabric: Fabric::of(&view), wording: Wording::default(), index: view.index(), view };
    };
    let index = noted.index.max(last.index);
    let mut fabric = Arc::try_unwrap(last).map_or_else(|shared| shared.fabric.clone(), |last| last.fabric);
    fabric.follow(&view, &noted.events);
    Look { view, fabric, wording: Wording::default(), index }
}

/// It waits for no session: one whose agent does not read holds nobody up.
async fn hand_out<T: Clone>(look: &T, waiting: Vec<oneshot::Sender<T>>) {
    for (place, session) in waiting.into_iter().enumerate() {
        if place > 0 && place.is_multiple_of(AT_ONCE) {
            tokio::task::yield_now().await;
        }
        // It may have ended.
        drop(session.send(look.clone()));
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::*;

    #[tokio::test]
    async fn other_work_waits_for_a_few_sessions_of_a_thousand() {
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
        hand_out(&(), waiting).await;
        assert!(heartbeats.await.unwrap() <= 2 * AT_ONCE);
    }
}
