//! The cluster on which a script runs. Managers and agents alternate in turns of one second, and
//! each change is reported.

use std::sync::Arc;
use std::time::Duration;

use cluster_decide::nodes::liveness::Presence;
use cluster_decide::{Dirty, pass};
use cluster_state::{State, View};
use cluster_types::{
    Change, Entry, EntryMode, Meta, Node, NodeDescription, NodeId, NodeNetwork, NodeSpec, NodeState, NodeStatus, Object, Rejection,
    RequestId, Reservation, Service, Timestamp,
};

use super::agents;
use super::command::Options;
use super::stack::Planned;
use super::summary::Summary;

/// The start time. It is a midnight, so that schedules are easy to follow.
const START_TIME: Timestamp = Timestamp(1_767_225_600_000);
/// The duration of one turn.
const TURN_DURATION: Duration = Duration::from_secs(1);
/// Timers further away than this are ignored, such as node heartbeats and the orphaning of a lost
/// node's tasks after a day.
const TIMER_HORIZON: Duration = Duration::from_secs(60 * 60);
/// The number of turns after which `settle` gives up.
const MAX_TURNS: u64 = 2_000;

/// The state and clock of a scripted cluster.
pub(super) struct ScriptedCluster {
    state: State,
    pub(super) now: Timestamp,
    dirty: Dirty,
    /// The time at which the last pass asked to run again.
    wake_at: Option<Timestamp>,
    /// The summary that was last reported.
    told: Summary,
    /// The stack that was planned last.
    pub(super) planned: Option<Planned>,
}

impl ScriptedCluster {
    /// Creates a cluster without nodes.
    pub(super) fn new() -> Self {
        Self { state: State::new(), now: START_TIME, dirty: Dirty::all(), wake_at: None, told: Summary::default(), planned: None }
    }

    pub(super) fn view(&self) -> View {
        self.state.view()
    }

    pub(super) fn service(&self, name: &str) -> Result<Arc<Service>, String> {
        self.view().service_by_name(name).cloned().ok_or_else(|| format!("there is no service `{name}`"))
    }

    pub(super) fn node(&self, name: &str) -> Result<Arc<Node>, String> {
        self.view().nodes_by_hostname(name).next().cloned().ok_or_else(|| format!("there is no node `{name}`"))
    }

    /// Applies the changes as one entry. Returns the reason if a change is rejected.
    pub(super) fn propose(&mut self, changes: Vec<Change>, mode: EntryMode) -> Result<(), String> {
        if changes.is_empty() {
            return Ok(());
        }
        let index = self.state.index().0 + 1;
        let entry = Entry { request: RequestId::from_bits(u128::from(index)), at: self.now, mode, changes };
        let applied = self.state.apply(index, &entry);
        applied.events.iter().for_each(|event| self.dirty.note(event));
        applied.outcomes.into_iter().collect::<Result<(), Rejection>>().map_err(|rejection| match rejection {
            Rejection::Refused { reason, .. } => reason,
            rejection => rejection.to_string(),
        })
    }

    /// Returns the summary lines that have changed since the last call.
    pub(super) fn changed_lines(&mut self) -> Vec<String> {
        let usage_sample = Summary::of(&self.view());
        let news = usage_sample.since(&self.told).cloned().collect();
        self.told = usage_sample;
        news
    }

    /// Adds nodes with 4 CPUs and 8 GiB of memory each.
    pub(super) fn join(&mut self, count: usize, labels: &Options) -> Result<(), String> {
        let first = self.view().node_count() + 1;
        let nodes = (0..count).map(|place| {
            let label = |values: &str| values.split(',').cycle().nth(place).unwrap_or_default().to_owned();
            let labels = labels.iter().map(|(key, values)| (key.clone(), label(values))).collect();
            let node = node(first + place, NodeSpec { labels, ..NodeSpec::default() }, self.now);
            Change::Create(Object::Node(Arc::new(node)))
        });
        self.propose(nodes.collect(), EntryMode::Atomic)?;
        self.changed_lines();
        Ok(())
    }

    /// Runs the given number of turns.
    pub(super) fn tick(&mut self, turns: u64) -> Result<Vec<String>, String> {
        let (began, mut story) = (self.now, Vec::new());
        for _ in 0..turns {
            self.turn(began, &mut story)?;
            self.now = self.now.plus(TURN_DURATION);
        }
        Ok(story)
    }

    /// Runs turns, skipping ahead to the next timer when idle, until nothing changes.
    pub(super) fn settle(&mut self) -> Result<Vec<String>, String> {
        let (began, mut story) = (self.now, Vec::new());
        for _ in 0..MAX_TURNS {
            let is_quiet = self.turn(began, &mut story)?;
            match self.timer() {
                _ if !is_quiet => self.now = self.now.plus(TURN_DURATION),
                Some(at) => self.now = at,
                None => return Ok(story),
            }
        }
        Err("the cluster does not settle: use `wait` with a duration instead".to_owned())
    }

    /// Runs for the given time.
    pub(super) fn wait(&mut self, time: Duration) -> Result<Vec<String>, String> {
        let (began, end, mut story) = (self.now, self.now.plus(time), Vec::new());
        while self.now < end {
            let is_quiet = self.turn(began, &mut story)?;
            let next = if is_quiet { self.timer().unwrap_or(end) } else { self.now.plus(TURN_DURATION) };
            self.now = next.min(end);
        }
        Ok(story)
    }

    fn timer(&self) -> Option<Timestamp> {
        self.wake_at.filter(|at| at.since(self.now) < TIMER_HORIZON)
    }

    /// Runs one planning pass and one step of each agent. Returns whether nothing changed.
    fn turn(&mut self, began: Timestamp, story: &mut Vec<String>) -> Result<bool, String> {
        let view = self.view();
        let sessions = view.nodes().filter(|node| node.status.state == NodeState::Ready).map(|node| (node.id, self.now)).collect();
        let presence = Presence { leader_since: self.now, sessions, grace: 2 * TIMER_HORIZON, ..Presence::default() };
        let plan = pass(&view, self.now, 0, &self.dirty, &presence);
        (self.dirty, self.wake_at) = (plan.carry, plan.wake_at);
        let decided = plan.changes.len() + plan.transactions.len();
        self.propose(plan.changes, EntryMode::Each)?;
        plan.transactions.into_iter().try_for_each(|changes| self.propose(changes, EntryMode::Atomic))?;
        let reports = agents::reports(&self.view(), self.now);
        let is_quiet = decided + reports.len() == 0;
        self.propose(reports, EntryMode::Each)?;
        let time = format_elapsed(self.now.since(began));
        story.extend(self.changed_lines().into_iter().map(|line| format!("{time:>4}  {line}")));
        Ok(is_quiet)
    }
}

/// Formats an elapsed time such as `7s` or `10m07s`.
fn format_elapsed(time: Duration) -> String {
    match (time.as_secs() / 60, time.as_secs() % 60) {
        (0, seconds) => format!("{seconds}s"),
        (minutes, seconds) => format!("{minutes}m{seconds:02}s"),
    }
}

/// Creates a ready worker.
fn node(number: usize, spec: NodeSpec, now: Timestamp) -> Node {
    Node {
        meta: Meta::default(),
        id: NodeId::from_bits(number as u128),
        spec,
        description: NodeDescription {
            hostname: format!("n{number}"),
            capacity: Reservation { nano_cpus: 4_000_000_000, memory: 8 << 30 },
            ..NodeDescription::default()
        },
        status: NodeStatus { state: NodeState::Ready, since: now, ..NodeStatus::default() },
        manager: None,
        number: None,
        found_volumes: [].into(),
        network: NodeNetwork::default(),
    }
}
