//! The leader's reconciliation loop. An event or a timer wakes it; it runs a pass over the latest
//! view, proposes the resulting plan, and repeats.
//!
//! In an idle cluster, a pass follows an event without delay. Events that arrive while a plan is
//! being proposed are batched into the next pass.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use cluster_decide::base::measurements::Measurements;
use cluster_decide::nodes::liveness;
use cluster_decide::{Dirty, Plan};
use cluster_raft::{StateUpdate, Subscription};
use cluster_state::{EntryBatches, View};
use cluster_types::{Change, Timestamp};
use futures::FutureExt as _;
use tokio::time::Instant;

use super::evidence::EvidenceCollector;
use super::grace::GraceTransition;
use super::memory::MemoryMonitor;
use super::overload::OverloadDetector;
use super::stall::StallDetector;
use crate::core::Core;
use crate::usage;

/// The longest sleep without an event. It bounds the delay that a missed wake-up can cause.
const MAX_IDLE_INTERVAL: Duration = Duration::from_secs(30);
/// The delay after a plan could not be proposed.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// The maximum delay after a pass that found nothing to do. After such a pass, the loop sleeps for
/// as long as the pass took, up to this limit. This batches bursts of events, such as thousands of
/// reports, and keeps the loop from using more than half a CPU. In an idle cluster, the delay is
/// negligible.
const MAX_PASS_DELAY: Duration = Duration::from_millis(50);
/// The timeout of a pass and its proposal. A leader that exceeds it is considered stuck.
const STEP_TIMEOUT: Duration = Duration::from_secs(5);

/// What the leader knows about the nodes, other than their heartbeats.
pub(super) struct NodeSignals {
    pub(super) listening: Arc<StallDetector>,
    pub(super) grace: GraceTransition,
    pub(super) overload: Arc<OverloadDetector>,
    pub(super) memory: Arc<MemoryMonitor>,
    pub(super) evidence: Arc<EvidenceCollector>,
    /// How long agents may need to find this leader.
    pub(super) search: Duration,
}

/// Runs the loop until the future is dropped. Returns if the loop cannot continue, and the caller
/// must then give up leadership.
pub(super) async fn run(core: &Core, signs: &NodeSignals) {
    let (_, mut feed) = core.raft.subscribe();
    let mut dirty = Dirty::all();
    while drain_updates(&mut feed, &mut dirty) {
        let begun = Instant::now();
        let step = tokio::time::timeout(STEP_TIMEOUT, step(core, signs, std::mem::take(&mut dirty)));
        let Ok(Some(next)) = step.await else { return };
        dirty = next.carry;
        if let Some(sleep) = next.sleep {
            tokio::time::sleep(begun.elapsed().min(MAX_PASS_DELAY)).await;
            tokio::select! {
                is_open = wait_for_update(&mut feed, &mut dirty, sleep) => if !is_open {
                    return;
                },
                () = signs.evidence.news() => {}
            }
        }
    }
}

/// The result of one iteration.
struct StepOutcome {
    carry: Dirty,
    /// How long to sleep unless an event arrives, or `None` if the next pass must run immediately.
    sleep: Option<Duration>,
}

/// Runs one pass and proposes its plan. Returns `None` if the pass failed.
async fn step(core: &Core, signs: &NodeSignals, dirty: Dirty) -> Option<StepOutcome> {
    let mut plan = pass(core, signs, dirty).await?;
    signs.evidence.request(&mut plan);
    if plan.wants_memory {
        signs.memory.request();
    }
    plan.pings.iter().for_each(|node| usage::ping(core, *node));
    for note in &plan.notes {
        tracing::debug!(about = %note.about, "{}", note.text);
    }
    let cut = EntryBatches::split(plan.changes);
    for object in cut.oversized_keys() {
        tracing::error!(about = %object, "skipping a planned change that is too large for the log");
    }
    if cut.entries.is_empty() && plan.transactions.is_empty() {
        let sleep = plan.wake_at.map_or(MAX_IDLE_INTERVAL, |at| at.since(core.clock.now())).min(MAX_IDLE_INTERVAL);
        return Some(StepOutcome { carry: plan.carry, sleep: Some(sleep) });
    }
    if propose(core, cut.entries).await && transact(core, plan.transactions).await {
        return Some(StepOutcome { carry: plan.carry, sleep: None });
    }
    wait_for_pending_proposals(core).await;
    Some(StepOutcome { carry: Dirty::all(), sleep: None })
}

/// Waits until a plan whose proposal failed has been either applied or discarded. The plan may
/// still be in the log, and if it were applied together with a new plan, both would create tasks
/// for the same slots. Entries are applied in order, so committing an empty entry is enough. If
/// this takes too long, the step times out.
async fn wait_for_pending_proposals(core: &Core) {
    loop {
        tokio::time::sleep(RETRY_INTERVAL).await;
        if core.propose_each(Vec::new()).await.is_ok() {
            return;
        }
    }
}

/// Adds all pending events to the dirty set. Returns false if the subscription has ended.
fn drain_updates(feed: &mut Subscription, dirty: &mut Dirty) -> bool {
    while let Some(message) = feed.next().now_or_never() {
        if !mark_dirty(message, dirty) {
            return false;
        }
    }
    true
}

/// Waits up to `sleep` for an event and adds it to the dirty set. Returns false if the subscription
/// has ended.
async fn wait_for_update(feed: &mut Subscription, dirty: &mut Dirty, sleep: Duration) -> bool {
    match tokio::time::timeout(sleep, feed.next()).await {
        Ok(message) => mark_dirty(message, dirty),
        Err(_) => true,
    }
}

fn mark_dirty(message: Option<StateUpdate>, dirty: &mut Dirty) -> bool {
    match message {
        Some(StateUpdate::Applied(applied)) => applied.events.iter().for_each(|event| dirty.note(event)),
        Some(StateUpdate::Resync) => *dirty = Dirty::all(),
        None => return false,
    }
    true
}

/// Runs one pass on a blocking thread, because it can take milliseconds and must not delay
/// heartbeats.
fn pass(core: &Core, signs: &NodeSignals, mut dirty: Dirty) -> impl Future<Output = Option<Plan>> + use<> {
    let evidence = signs.evidence.for_pass(&mut dirty);
    let view = core.raft.view();
    let now = core.clock.now();
    let mut presence = presence(core, &view, signs, now);
    presence.measurements.evidence = Some(evidence);
    let seed = rand::random();
    let passing = cluster_async::spawn_blocking(move || cluster_decide::pass(&view, now, seed, &dirty, &presence));
    async move { passing.await.inspect_err(|error| tracing::error!(%error, "a pass failed")).ok() }
}

/// Returns when each node was last heard from. A node that may still be searching for this leader
/// counts as alive.
fn presence(core: &Core, view: &View, signs: &NodeSignals, now: Timestamp) -> liveness::Presence {
    let grace = signs.grace.effective(liveness::HeartbeatTiming::of(view).grace, now);
    let (leader_since, search) = (signs.listening.running_since(now), signs.search);
    let mut sessions = core.sessions.last_heard();
    let heard = Some(Arc::new(sessions.clone()));
    let found = leader_since.plus(search);
    if !search.is_zero() && now < found.plus(2 * grace) {
        for node in view.nodes() {
            sessions.entry(node.id).or_insert(found);
        }
    }
    let disks = Arc::clone(&core.readings().disk_pressures);
    let measurements = Measurements { since: leader_since, heard, memory: Some(signs.memory.recent()), evidence: None, disks };
    let mut presence = liveness::Presence { leader_since, sessions, grace, measurements };
    signs.overload.extend_presence(view, &mut presence);
    presence
}

/// Proposes the entries of a plan, and returns whether they were committed. Rejected changes are
/// only logged: they conflicted with a newer change, and the events of that change trigger another
/// pass.
async fn propose(core: &Core, entries: Vec<Vec<Change>>) -> bool {
    let proposals = entries.into_iter().map(|entry| core.propose_each(entry));
    match futures::future::try_join_all(proposals).await {
        Ok(outcomes) => {
            for rejection in outcomes.into_iter().flatten().filter_map(Result::err) {
                tracing::debug!(%rejection, "a planned change conflicted with a newer state");
            }
            true
        }
        Err(error) => {
            tracing::warn!(%error, "failed to propose a plan");
            false
        }
    }
}

/// Proposes the transactions of a plan, and returns whether they were committed. One that is rejected is planned
/// again after a delay, because nothing else may have changed.
async fn transact(core: &Core, transactions: Vec<Vec<Change>>) -> bool {
    let proposals = transactions.into_iter().map(|changes| core.propose_atomically(changes));
    let Ok(outcomes) =
        futures::future::try_join_all(proposals).await.inspect_err(|error| tracing::warn!(%error, "failed to propose a plan"))
    else {
        return false;
    };
    if let Some(rejection) = outcomes.into_iter().flatten().find_map(Result::err) {
        tracing::debug!(%rejection, "a decision about a release conflicted with a newer state");
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
    true
}
