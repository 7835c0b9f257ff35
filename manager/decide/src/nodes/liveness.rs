//! Node liveness: derives the replicated node states from the heartbeats that the leader receives.
//!
//! A node that sends no heartbeat for the grace period is marked down, and `enforce` replaces its
//! tasks. Each leader restarts the grace period when it is elected, so a leader change alone never
//! marks a node down. A node whose daemon announced a restart gets one minute. After a node has
//! been down for a day its tasks are orphaned, unless their service's `on_node_lost` policy waits
//! longer.
//!
//! This module stops no tasks and never writes `Ready`. The dispatcher does that when a session
//! opens, and whenever a node with a session has another state.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use cluster_state::View;
use cluster_types::heartbeat::HEARTBEAT_MARGIN;
use cluster_types::{Change, Node, NodeId, NodeState, NodeStatus, NodeStep, Task, TaskStep, Timestamp};

use crate::base::draft::Draft;
use crate::base::measurements::Measurements;
use crate::base::merge_join::MergeJoin;
use crate::base::node_loss::replacement_time;

/// The maximum rate of heartbeats that the leader should receive.
const MAX_HEARTBEATS_PER_SECOND: u64 = 1_000;
/// The minimum time without heartbeats before a node is marked down.
const MIN_GRACE: Duration = Duration::from_secs(3);
/// The grace period of a node whose daemon announced a restart. It is long enough for an upgrade,
/// during which containers keep running.
const RESTART_GRACE: Duration = Duration::from_secs(60);
/// The minimum grace period of a node that is far from the managers, where losing a few packets in a
/// row stalls a connection for seconds.
const DISTANT_GRACE: Duration = Duration::from_secs(15);
/// The grace period is at least this multiple of the time by which a heartbeat may be late.
const GRACE_PERIODS: u32 = 4;
/// The allowed range of a cluster's node timeout.
pub const NODE_TIMEOUTS: RangeInclusive<Duration> = MIN_GRACE..=Duration::from_secs(60 * 60);
/// A heartbeat may be late by one part in this many of a configured node timeout. A longer timeout also
/// lengthens the period, so that sessions tolerate longer pauses.
const TIMEOUT_PERIODS: u32 = 6;
/// The upper limit of a heartbeat period that is derived from the node timeout. It is needed
/// because agents take almost two periods to notice a lost leader.
const MAX_DERIVED_HEARTBEAT_PERIOD: Duration = Duration::from_secs(5);
/// The minimum time for which a node may miss heartbeats while its daemon's port still accepts
/// connections.
const OVERLOAD_GRACE: Duration = Duration::from_secs(60);
/// The time after which the tasks of a down node are orphaned, as in Swarm.
const ORPHAN_AFTER: Duration = Duration::from_secs(24 * 60 * 60);

/// The leader's record of node sessions. It exists only in memory; heartbeats are never written to
/// the log.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Presence {
    /// When this manager became the leader, by its clock.
    pub leader_since: Timestamp,
    /// When this leader last received a message from each node. A node's grace period starts at
    /// this time, even if its session has since ended. For a node without an entry, the grace
    /// period starts when the node was marked disconnected.
    pub sessions: BTreeMap<NodeId, Timestamp>,
    /// The time without heartbeats after which a node is down; see [`grace`].
    pub grace: Duration,
    /// What this leader has measured through the sessions.
    pub measurements: Measurements,
}

/// Returns the heartbeat period for a cluster of `nodes` nodes: 1 s in a small cluster, and
/// longer in a large one to limit the leader's load.
#[must_use]
pub fn heartbeat_period(nodes: usize) -> Duration {
    tolerance(nodes) + HEARTBEAT_MARGIN
}

/// Returns the time by which a heartbeat may be late.
fn tolerance(nodes: usize) -> Duration {
    let millis = u64::try_from(nodes).unwrap_or(u64::MAX).saturating_mul(1_000) / MAX_HEARTBEATS_PER_SECOND;
    HEARTBEAT_MARGIN.max(Duration::from_millis(millis))
}

/// Returns the time without heartbeats after which a node is down: 3 s in a small cluster, and
/// longer in a large one.
#[must_use]
pub fn grace(nodes: usize) -> Duration {
    MIN_GRACE.max(tolerance(nodes).saturating_mul(GRACE_PERIODS))
}

/// The effective heartbeat period and node timeout.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct HeartbeatTiming {
    /// How often each node sends a heartbeat.
    pub period: Duration,
    /// The time without heartbeats after which a node is down.
    pub grace: Duration,
}

impl HeartbeatTiming {
    /// Returns a cluster's timing, based on its size and its configured node timeout.
    #[must_use]
    pub fn of(view: &View) -> Self {
        Self::new(view.node_count(), view.cluster().and_then(|cluster| cluster.node_timeout))
    }

    /// Returns the timing of one node, which is slower if the node is far from the managers.
    #[must_use]
    pub fn of_node(view: &View, node: NodeId) -> Self {
        let configured = view.cluster().and_then(|cluster| cluster.node_timeout);
        Self::new(view.node_count(), configured.max(view.node(node).and_then(|node| distant_grace(node))))
    }

    /// Computes the timing. A configured timeout never shortens the times that a cluster of this
    /// size needs.
    #[must_use]
    pub fn new(nodes: usize, node_timeout: Option<Duration>) -> Self {
        let timeout = node_timeout.unwrap_or_default();
        let period = (timeout / TIMEOUT_PERIODS + HEARTBEAT_MARGIN).min(MAX_DERIVED_HEARTBEAT_PERIOD);
        Self { period: heartbeat_period(nodes).max(period), grace: grace(nodes).max(timeout) }
    }
}

/// Returns the time from which a silent node's grace period runs, given that its daemon's port
/// accepted a connection at `accepted`.
///
/// The kernel of an overloaded host still accepts connections, while a dead host does not respond
/// and a dead daemon refuses them. An accepted connection therefore counts as a heartbeat, but only
/// for a limited time: a daemon that hangs must be declared down eventually.
#[must_use]
pub fn last_sign_of_life(heard: Timestamp, accepted: Timestamp, grace: Duration) -> Timestamp {
    let extension = OVERLOAD_GRACE.saturating_sub(grace).max(grace);
    accepted.clamp(heard, heard.plus(extension))
}

/// Runs the liveness step of a pass. Later steps see its changes.
pub(crate) fn step(draft: &mut Draft<'_>, presence: &Presence) {
    let (changes, wake_at) = liveness(draft.view, presence, draft.now);
    changes.into_iter().for_each(|change| draft.push(change));
    if let Some(at) = wake_at {
        draft.wake_any(at);
    }
}

/// Returns the node status changes and orphaned tasks that are due now, and when to check again.
#[must_use]
pub fn liveness(view: &View, presence: &Presence, now: Timestamp) -> (Vec<Change>, Option<Timestamp>) {
    let mut changes = Vec::new();
    let mut wake_at = None;
    let mut sessions = MergeJoin::new(presence.sessions.iter().map(|(node, heard)| (*node, *heard)));
    for node in view.nodes() {
        match evaluate(node, sessions.get(&node.id), presence, now) {
            LivenessDecision::Unchanged => {}
            LivenessDecision::WaitUntil(at) => wake_no_later_than(&mut wake_at, at),
            LivenessDecision::Becomes(state, message, since) => changes.push(status_change(node, state, message, since)),
        }
        if let Some(at) = orphan_time(node).filter(|_| live_tasks(view, node.id).next().is_some()) {
            if at <= now {
                orphan(view, node.id, &mut changes, |task| is_awaited(view, node, task, now))
            } else {
                wake_no_later_than(&mut wake_at, at)
            }
        }
    }
    let mut there = MergeJoin::new(view.nodes().map(|node| (node.id, ())));
    for gone in view.nodes_of_tasks().filter(|id| there.get(id).is_none()) {
        orphan(view, gone, &mut changes, |_| false);
    }
    (changes, wake_at)
}

/// The result of checking a node's liveness.
enum LivenessDecision {
    Unchanged,
    WaitUntil(Timestamp),
    /// The new state, the reason, and the time from which the state applies.
    Becomes(NodeState, &'static str, Timestamp),
}

fn distant_grace(node: &Node) -> Option<Duration> {
    node.network.tunnel.as_ref()?.is_distant.then_some(DISTANT_GRACE)
}

fn evaluate(node: &Node, heard: Option<Timestamp>, presence: &Presence, now: Timestamp) -> LivenessDecision {
    let (lead, grace) = (presence.leader_since, presence.grace.max(distant_grace(node).unwrap_or_default()));
    // Ignore timestamps from a leader whose clock was ahead.
    let past = |at: Timestamp| if at <= now { at } else { Timestamp::default() };
    let since = past(node.status.since).max(past(node.meta.created));
    let down = |words| move || LivenessDecision::Becomes(NodeState::Down, words, now);
    let back_by = if node.status.restarting { since.plus(RESTART_GRACE) } else { Timestamp::default() };
    match (node.status.state, heard) {
        (NodeState::Down, _) => LivenessDecision::Unchanged,
        (_, Some(heard)) => unless_before(lead.max(heard).plus(grace).max(back_by), now, down("no heartbeat within the node timeout")),
        (NodeState::Ready, None) => unless_before(lead.plus(grace / 2), now, || {
            // Either the node has never connected to this leader, or its session has just ended. In
            // the first case, its grace period began at the election.
            let never_came = since <= lead && now < lead.plus(grace);
            LivenessDecision::Becomes(NodeState::Disconnected, "no session with the leader", if never_came { lead } else { now })
        }),
        (NodeState::Disconnected | NodeState::Unknown, None) => {
            unless_before(lead.max(since).plus(grace).max(back_by), now, down("did not reconnect within the node timeout"))
        }
    }
}

fn unless_before(at: Timestamp, now: Timestamp, then: impl FnOnce() -> LivenessDecision) -> LivenessDecision {
    if at <= now { then() } else { LivenessDecision::WaitUntil(at) }
}

fn status_change(node: &Node, state: NodeState, message: &str, since: Timestamp) -> Change {
    let status = NodeStatus { state, message: message.to_owned(), since, restarting: false, ..node.status.clone() };
    Change::Node(node.id, NodeStep::Status(status))
}

/// Returns when a node's tasks are orphaned, if the node is down.
fn orphan_time(node: &Node) -> Option<Timestamp> {
    (node.status.state == NodeState::Down).then(|| node.status.since.plus(ORPHAN_AFTER))
}

/// Returns whether a task on a down node must be kept for the node's return.
fn is_awaited(view: &View, node: &Node, task: &Task, now: Timestamp) -> bool {
    let policy = view.service(task.service).map(|service| service.spec.task.on_node_lost);
    let given_up = policy.map(|policy| replacement_time(policy, node.status.since));
    task.should_run() && given_up.is_some_and(|at| at.is_none_or(|at| at > now))
}

fn live_tasks(view: &View, node: NodeId) -> impl Iterator<Item = &Arc<Task>> {
    view.tasks_on_node(node).filter(|task| !task.status.state.is_terminal())
}

fn orphan(view: &View, node: NodeId, changes: &mut Vec<Change>, stays: impl Fn(&Task) -> bool) {
    let lost = live_tasks(view, node).filter(|task| !stays(task));
    changes.extend(lost.map(|task| Change::Task(task.id, TaskStep::Orphan)));
}

fn wake_no_later_than(wake_at: &mut Option<Timestamp>, at: Timestamp) {
    *wake_at = Some(wake_at.map_or(at, |set: Timestamp| set.min(at)));
}

#[cfg(test)]
mod tests;
