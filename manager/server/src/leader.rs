//! Runs the leader's tasks: making decisions, dispatching, and reconciling the Raft membership. If
//! any of them exits, the manager gives up leadership, because a leader that makes no decisions is
//! worse than none.

mod alerting;
mod autoscaling;
mod decide;
mod evidence;
mod grace;
mod log_patterns;
mod memory;
mod overload;
mod rebalancing;
mod sampling;
mod stall;
mod timekeeping;
mod upgrade;

use std::sync::Arc;
use std::time::{Duration, Instant};

use cluster_async::boxed;
use cluster_decide::services::prefetch::PrefetchPlan;
use cluster_raft::StateUpdate;
use cluster_state::View;
use cluster_types::Timestamp;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use crate::acme;
use crate::control::ControlService;
use crate::core::{Core, LeaderLocation, LeaderTerm};
use crate::dispatcher::event_routing;
use crate::leader::memory::MemoryMonitor;
use crate::leader::overload::OverloadDetector;
use crate::leader::stall::StallDetector;
use crate::membership;

/// The interval between quorum checks after this manager gave up leadership and no other manager
/// took over.
const QUORUM_RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// The longest time that a normal election takes. If the cluster had no leader for less than this,
/// agents are assumed to find the new leader immediately.
const MAX_ELECTION_TIME: Duration = Duration::from_secs(5);
/// The longest time that an agent needs to try all managers when most of them are down.
pub const MAX_LEADER_SEARCH_TIME: Duration = Duration::from_secs(30);

/// Runs the leader's tasks whenever Raft elects this manager, until `stop` is canceled.
pub(crate) async fn run(control: ControlService, stop: CancellationToken) {
    let core = Arc::clone(&control.core);
    let mut leadership = core.raft.leadership();
    let mut unled = LeaderlessTimer { at_start: core.search, since: None };
    loop {
        let now = *leadership.borrow_and_update();
        unled.observe(core.leader());
        let end = async {
            if now.is_self_and_ready
                && may_lead(&core, now.term).await
                && lead(&control, now.term, unled.search_time()).await == TermEnd::GaveUp
            {
                await_majority(&core, now.term).await;
                return;
            }
            tokio::select! {
                biased;
                changed = leadership.changed() => if changed.is_err() {
                    stop.cancel();
                },
                () = timekeeping::follow(&core) => {}
            }
        };
        tokio::select! {
            () = stop.cancelled() => return core.end_term(),
            () = end => {},
        }
        if now.is_self_and_ready {
            unled = LeaderlessTimer::default();
        }
    }
}

/// Waits until a majority confirms that this manager is still the leader, or the term ends. Called
/// after this manager gave up leadership. Raft does not depose a leader that has lost its quorum.
/// If such a leader resumed serving its own agent, the agent would keep sending traffic to
/// unreachable hosts.
async fn await_majority(core: &Core, term: u64) {
    let confirmed = async {
        tokio::time::sleep(QUORUM_RETRY_INTERVAL).await;
        while core.raft.barrier().await.is_err() {
            tokio::time::sleep(QUORUM_RETRY_INTERVAL).await;
        }
    };
    tokio::select! {
        () = confirmed => {}
        () = wait_for_term_end(core, term) => {}
    }
}

/// Measures how long the cluster has had no leader, as seen by this manager.
#[derive(Debug, Default)]
struct LeaderlessTimer {
    /// The minimum search time, which applies until the first leader is seen.
    at_start: Duration,
    since: Option<Instant>,
}

impl LeaderlessTimer {
    fn observe(&mut self, leader: LeaderLocation) {
        match leader {
            LeaderLocation::At(_) => *self = Self::default(),
            LeaderLocation::Here | LeaderLocation::Unknown => self.since = self.since.or_else(|| Some(Instant::now())),
        }
    }

    /// Returns how long agents may need to find the next leader. Agents back off between attempts,
    /// and wait for a timeout at each manager that is down. During this time, a silent node must
    /// not be treated as down, so that its containers are not replaced.
    fn search_time(&self) -> Duration {
        let unled = self.since.map(|since| since.elapsed()).filter(|unled| *unled >= MAX_ELECTION_TIME).unwrap_or_default();
        unled.min(MAX_LEADER_SEARCH_TIME).max(self.at_start)
    }
}

/// Returns whether this manager may lead. It first checks that no later recovery superseded it
/// while it was down, and that no manager of an earlier version must lead instead.
async fn may_lead(core: &Core, term: u64) -> bool {
    core.wait_for_recovery_check().await;
    if core.superseded_by().is_some() {
        return false;
    }
    tokio::select! {
        biased;
        () = upgrade::advance_format(core) => true,
        () = wait_for_term_end(core, term) => false,
    }
}

/// How a term ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum TermEnd {
    /// Raft reports that this manager is no longer the leader, or a later recovery superseded it.
    Lost,
    /// One of the leader's tasks exited.
    GaveUp,
    /// The cluster's time must step to this time. The same manager then begins again.
    TimeStep(Timestamp),
}

/// Acts as the leader until it loses or gives up the leadership.
async fn lead(control: &ControlService, number: u64, search: Duration) -> TermEnd {
    timekeeping::take_over(&control.core).await;
    loop {
        timekeeping::correct_stored_times(&control.core).await;
        match run_term(control, number, search).await {
            TermEnd::TimeStep(time) => timekeeping::step(&control.core, time),
            end @ (TermEnd::Lost | TermEnd::GaveUp) => return end,
        }
    }
}

async fn run_term(control: &ControlService, number: u64, search: Duration) -> TermEnd {
    let core = &control.core;
    let term = core.begin_term(number);
    tracing::info!(term = number, "this manager is now the leader");
    let mut parts = spawn_leader_tasks(control, &term, search);
    let end = tokio::select! {
        () = wait_for_term_end(core, number) => TermEnd::Lost,
        () = core.wait_until_superseded() => TermEnd::Lost,
        time = timekeeping::until_step(core) => TermEnd::TimeStep(time),
        ended = parts.join_next() => {
            tracing::error!(?ended, "a leader task exited; giving up leadership");
            TermEnd::GaveUp
        }
    };
    parts.shutdown().await;
    core.end_term();
    *core.whole_services() = Default::default();
    if end == TermEnd::GaveUp
        && let Err(error) = core.raft.hand_over_leadership().await
    {
        tracing::error!(%error, "failed to transfer leadership");
    }
    tracing::info!(term = number, "this manager is no longer the leader");
    end
}

fn spawn_leader_tasks(control: &ControlService, term: &LeaderTerm, search: Duration) -> JoinSet<()> {
    let (core, tidier, archiver, searcher) = (&control.core, control.clone(), control.clone(), control.clone());
    let (mut parts, releaser) = (JoinSet::new(), control.clone());
    let [decider, router, reporter, members, looker, orderer, inquirer, sampler, alerter, rotator, scaler, balancer] =
        std::array::from_fn(|_| Arc::clone(core));
    let listening = Arc::new(StallDetector::new(term.since));
    let (ticker, ticking) = (Arc::clone(core), Arc::clone(&listening));
    let overload = Arc::new(OverloadDetector::default());
    let (prober, probes, since) = (Arc::clone(core), Arc::clone(&overload), term.since);
    let (memory, evidence) = (Arc::new(MemoryMonitor::default()), Arc::new(evidence::EvidenceCollector::default()));
    let (measurer, monitor) = (Arc::clone(core), Arc::clone(&memory));
    let signals = decide::NodeSignals {
        listening,
        overload,
        memory,
        evidence: Arc::clone(&evidence),
        search,
        grace: grace::GraceTransition::default(),
    };
    parts.spawn(boxed(async move { decide::run(&decider, &signals).await }));
    parts.spawn(boxed(async move { monitor.run(&measurer).await }));
    parts.spawn(boxed(async move { probes.probe(&prober, since).await }));
    parts.spawn(boxed(async move { ticking.tick(ticker.clock.as_ref()).await }));
    parts.spawn(boxed(async move { route_entries(&router).await }));
    parts.spawn(boxed(async move { looker.looks.run(&looker.raft).await }));
    parts.spawn(boxed(async move { reporter.reports.run(|changes| reporter.propose_each(changes)).await }));
    parts.spawn(boxed(async move { membership::reconcile_members(&members).await }));
    parts.spawn(boxed(async move { tidier.clean_up_volumes().await }));
    parts.spawn(boxed(async move { archiver.run_backups().await }));
    parts.spawn(boxed(async move { releaser.run_preview_expiry().await }));
    parts.spawn(boxed(async move { acme::run(&orderer).await }));
    parts.spawn(boxed(async move { evidence.run(&inquirer).await }));
    parts.spawn(boxed(async move { sampling::run(&sampler).await }));
    parts.spawn(boxed(async move { alerting::run(&alerter).await }));
    parts.spawn(boxed(async move { crate::ca::rotation::run(&rotator).await }));
    parts.spawn(boxed(async move { autoscaling::run(&scaler).await }));
    parts.spawn(boxed(async move { rebalancing::run(&balancer).await }));
    parts.spawn(boxed(async move { log_patterns::run(&searcher).await }));
    parts
}

/// Wakes the sessions that each applied entry affects.
async fn route_entries(core: &Core) {
    let (view, mut feed) = core.raft.subscribe();
    // Start with a resync, which covers all changes before the subscription.
    resync(core, &view);
    while let Some(message) = feed.next().await {
        match message {
            StateUpdate::Applied(applied) => {
                core.looks.record(&applied);
                event_routing::route_events(core, &applied.events);
            }
            StateUpdate::Resync => {
                resync(core, &core.raft.view());
            }
        }
    }
}

/// Recomputes the data that sessions send from `view`, and wakes all sessions. This is needed
/// because changes made before `view` will not arrive as events.
fn resync(core: &Core, view: &View) {
    *core.prefetch() = PrefetchPlan::of(view);
    core.looks.reset(view.index());
    core.sessions.wake_all();
}

async fn wait_for_term_end(core: &Core, number: u64) {
    let mut leadership = core.raft.leadership();
    // An error means that Raft has shut down.
    drop(leadership.wait_for(|now| !now.is_self_and_ready || now.term != number).await);
}
