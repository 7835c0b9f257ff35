//! Runs the leader's tasks: making decisions, dispatching, and reconciling the Raft membership. If
//! any of them exits, the manager gives up leadership, because a leader that makes no decisions is
//! worse than none.

mod decide;
mod judge;
mod overload;
mod stall;

use std::sync::Arc;
use std::time::{Duration, Instant};

use cluster_decide::ahead::Ahead;
use cluster_raft::Feed;
use cluster_state::View;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use crate::acme;
use crate::control::ControlService;
use crate::core::{Core, Leader, Term};
use crate::dispatcher::routes;
use crate::leader::overload::Overload;
use crate::leader::stall::Listening;
use crate::seat;

/// The interval between quorum checks after this manager gave up leadership and no other manager
/// took over.
const BREATH: Duration = Duration::from_secs(1);
/// An upper bound on a normal election. After a gap shorter than this, agents find the new leader
/// immediately.
const ELECTION: Duration = Duration::from_secs(5);
/// The longest time that an agent needs to try all managers when most of them are down.
pub const SEARCH: Duration = Duration::from_secs(30);

/// Runs the leader's tasks whenever Raft elects this manager, until `stop` is canceled.
pub(crate) async fn run(control: ControlService, stop: CancellationToken) {
    let core = Arc::clone(&control.core);
    let mut leadership = core.raft.leadership();
    let mut unled = Unled { at_start: core.search, since: None };
    loop {
        let now = *leadership.borrow_and_update();
        unled.note(core.leader());
        let end = async {
            if now.is_self_and_ready && may_lead(&core).await && lead(&control, now.term, unled.search()).await == End::GaveUp {
                await_majority(&core, now.term).await;
            } else if leadership.changed().await.is_err() {
                stop.cancel();
            }
        };
        tokio::select! {
            () = stop.cancelled() => return core.end_term(),
            () = end => {},
        }
        if now.is_self_and_ready {
            unled = Unled::default();
        }
    }
}

/// Waits, after leadership was given up, until a majority confirms this manager or the term is
/// over. Raft keeps a leader in office that has lost its quorum. If that manager went on serving
/// its own agent, the agent would keep sending traffic to the hosts that are gone.
async fn await_majority(core: &Core, term: u64) {
    let confirmed = async {
        tokio::time::sleep(BREATH).await;
        while core.raft.barrier().await.is_err() {
            tokio::time::sleep(BREATH).await;
        }
    };
    tokio::select! {
        () = confirmed => {}
        () = over(core, term) => {}
    }
}

/// Measures how long the cluster has had no leader, as seen by this manager.
#[derive(Debug, Default)]
struct Unled {
    /// The minimum search time, which applies until the first leader is seen.
    at_start: Duration,
    since: Option<Instant>,
}

impl Unled {
    fn note(&mut self, leader: Leader) {
        match leader {
            Leader::At(_) => *self = Self::default(),
            Leader::Here | Leader::Nobody => self.since = self.since.or_else(|| Some(Instant::now())),
        }
    }

    /// Returns how long agents may need to find the next leader. They back off between attempts,
    /// and each manager that is down costs them a timeout. A node that is still searching is not
    /// down, so its containers must not be replaced.
    fn search(&self) -> Duration {
        let unled = self.since.map(|since| since.elapsed()).filter(|unled| *unled >= ELECTION).unwrap_or_default();
        unled.min(SEARCH).max(self.at_start)
    }
}

/// Returns whether this manager may lead. It first checks that no later recovery superseded it
/// while it was down.
async fn may_lead(core: &Core) -> bool {
    core.asked_for_successor().await;
    core.succeeded_by().is_none()
}

/// How a term ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum End {
    /// Raft reports that this manager is no longer the leader, or a later recovery superseded it.
    Over,
    /// One of the leader's tasks exited.
    GaveUp,
}

/// Acts as the leader until the term ends.
async fn lead(control: &ControlService, number: u64, search: Duration) -> End {
    let core = &control.core;
    let term = core.begin_term(number);
    tracing::info!(term = number, "this manager is now the leader");
    let mut parts = start(control, &term, search);
    let end = tokio::select! {
        () = over(core, number) => End::Over,
        () = core.succeeded() => End::Over,
        ended = parts.join_next() => {
            tracing::error!(?ended, "a leader task exited; giving up leadership");
            End::GaveUp
        }
    };
    parts.shutdown().await;
    core.end_term();
    if end == End::GaveUp
        && let Err(error) = core.raft.hand_over().await
    {
        tracing::error!(%error, "failed to transfer leadership");
    }
    tracing::info!(term = number, "this manager is no longer the leader");
    end
}

fn start(control: &ControlService, term: &Term, search: Duration) -> JoinSet<()> {
    let (core, tidier) = (&control.core, control.clone());
    let mut parts = JoinSet::new();
    let [decider, router, reporter, members, looker, orderer, judge] = std::array::from_fn(|_| Arc::clone(core));
    let listening = Arc::new(Listening::new(term.since));
    let (ticker, ticking) = (Arc::clone(core), Arc::clone(&listening));
    let overload = Arc::new(Overload::default());
    let (prober, probes, since) = (Arc::clone(core), Arc::clone(&overload), term.since);
    parts.spawn(async move { decide::run(&decider, &decide::Signs { listening, overload, search }).await });
    parts.spawn(async move { probes.probe(&prober, since).await });
    parts.spawn(async move { ticking.tick(ticker.clock.as_ref()).await });
    parts.spawn(async move { route(&router).await });
    parts.spawn(async move { looker.looks.run(&looker.raft).await });
    parts.spawn(async move { reporter.reports.run(|changes| reporter.propose_each(changes)).await });
    parts.spawn(async move { seat::members(&members).await });
    parts.spawn(async move { tidier.tidy_volumes().await });
    parts.spawn(async move { acme::run(&orderer).await });
    parts.spawn(async move { judge::run(&judge).await });
    parts
}

/// Wakes the sessions that each applied entry affects.
async fn route(core: &Core) {
    let (view, mut feed) = core.raft.subscribe();
    // Start with a resync, which covers all changes before the subscription.
    begin(core, &view);
    while let Some(message) = feed.next().await {
        match message {
            Feed::Applied(applied) => {
                core.looks.note(&applied);
                routes::follow(core, &applied.events);
            }
            Feed::Resync => {
                begin(core, &core.raft.view());
            }
        }
    }
}

/// Recomputes everything that sessions send, because no events will arrive for changes before this
/// view.
fn begin(core: &Core, view: &View) {
    *core.ahead() = Ahead::of(view);
    core.looks.begin(view.index());
    core.sessions.wake_all();
}

async fn over(core: &Core, number: u64) {
    let mut leadership = core.raft.leadership();
    // An error means that Raft has shut down.
    drop(leadership.wait_for(|now| !now.is_self_and_ready || now.term != number).await);
}
