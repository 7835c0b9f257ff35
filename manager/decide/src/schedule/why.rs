//! Explains scheduling decisions with a verdict for every node: why a task is pending, or why it
//! runs where it does. Computed on demand for the control API; makes no decisions.
//!
//! For a task that already has a node, the explanation reflects the current state without that
//! task. The ranking at the time of scheduling is not stored.

use std::collections::BTreeMap;
use std::sync::Arc;

use cluster_state::View;
use cluster_types::{BlockOwner, NetworkId, NodeId, ServiceId, ServiceSpec, Task, TaskId, TaskState, Timestamp, Version};

use super::filters::{FilterFailure, TaskRequirements};
use super::node_set::{NodeCapacity, NodeSet};
use super::place::ranks;
use super::rank::free_share;
use super::service_stats::ServiceStats;
use super::spread::{Branches, SortKey};
use super::suggestions::suggest;
use super::volumes::{PlacedVolumes, TaskVolumes};
use super::{dependency, is_pending};
use crate::Dirty;
use crate::base::constraint;
use crate::base::draft::Draft;
use crate::base::pools::Pools;

/// The service or task to explain.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Subject {
    /// A service: its first pending task, or a hypothetical additional task if none is pending.
    Service(ServiceId),
    /// A task.
    Task(TaskId),
}

/// The verdicts of all nodes for one task.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Explanation {
    /// The service.
    pub service: ServiceId,
    /// The service's name.
    pub name: String,
    /// The task being explained, or `None` for a hypothetical additional task.
    pub task: Option<TaskId>,
    /// The task's node, if it has been scheduled.
    pub placed: Option<NodeId>,
    /// The number of the service's pending tasks.
    pub waiting: u64,
    /// The suitable nodes, best first, followed by the others by name.
    pub rows: Vec<NodeExplanation>,
    /// Suggestions that would make the task schedulable. Empty if a node is suitable.
    pub remedies: Vec<String>,
}

/// A node and its verdict.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeExplanation {
    /// The node.
    pub node: NodeId,
    /// The node's hostname.
    pub hostname: String,
    /// The verdict.
    pub verdict: NodeVerdict,
}

/// Whether a node can run a task.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum NodeVerdict {
    /// The node is suitable, with this score.
    Fits(Score),
    /// The node is not suitable. Holds the first filter failure.
    Refused(FilterFailure),
    /// The node already has a task of the global service.
    HasOne,
    /// The task is bound to another node.
    Bound(NodeId),
}

/// A node's ranking criteria, most significant first.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Score {
    /// The node's rank, where 1 is the best.
    pub place: u64,
    /// The service's recent failures on the node. They matter only above a threshold.
    pub failures: u32,
    /// The node's branch at each level of the spread preferences.
    pub levels: Vec<SpreadLevel>,
    /// The sum of the weights of the matching affinities.
    pub affinity: i32,
    /// The number of the service's tasks on the node.
    pub own: u32,
    /// The free share of the resources that the task reserves, in thousandths.
    pub free: u32,
    /// The total number of tasks on the node.
    pub tasks: u32,
}

/// A node's branch at one level of the spread preferences.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SpreadLevel {
    /// The preference's key, such as `node.labels.zone`.
    pub key: String,
    /// The node's value, which is empty if it lacks the label.
    pub value: String,
    /// The number of the service's tasks on all nodes with that value.
    pub tasks: u32,
}

/// Explains the scheduling of a task or service. Returns `None` if it does not exist.
#[must_use]
pub fn why(view: &View, now: Timestamp, subject: Subject) -> Option<Explanation> {
    let mut case = Evaluation::of(view, subject)?;
    let dirty = Dirty::default();
    let draft = Draft::new(view, now, 0, &dirty);
    if let Some(task) = &case.task {
        case.demand.ties = TaskVolumes { draft: &draft, placed: &mut PlacedVolumes::new(), spec: &case.spec, task }.affinities();
    }
    let (mut fleet, stats) = case.load_nodes(&draft);
    let scores = case.scores(&mut fleet, &stats);
    let (mut pools, mut rows, mut refused) = (Pools::default(), Vec::new(), Vec::new());
    for (place, room) in fleet.rooms.iter().enumerate() {
        let verdict = case.verdict(view, &mut pools, (room, stats.tasks[place]), scores.get(&place));
        if let NodeVerdict::Refused(first) = &verdict {
            let all = case.demand.all_failures(room, case.count(stats.tasks[place]));
            refused.push((room, if all.is_empty() { vec![first.clone()] } else { all }));
        }
        rows.push(NodeExplanation { node: room.node.id, hostname: room.name(), verdict });
    }
    rows.sort_by_cached_key(|row| (row.rank().unwrap_or(u64::MAX), row.hostname.clone(), row.node));
    let fits = rows.iter().any(|row| row.rank().is_some());
    Some(Explanation {
        service: case.service,
        name: case.spec.name.clone(),
        task: case.task.as_ref().map(|task| task.id),
        placed: case.task.as_ref().filter(|task| task.status.state >= TaskState::Assigned).and_then(|task| task.node),
        waiting: case.tasks.iter().filter(|task| is_pending(task)).count() as u64,
        remedies: if fits { Vec::new() } else { suggest(&case.demand, rows.is_empty(), &refused) },
        rows,
    })
}

/// Returns why a node could not run a task's replacement, assuming that `volumes` had been moved
/// there.
#[must_use]
pub fn failure_after_volume_move(view: &View, now: Timestamp, task: &Task, volumes: &[&str], node: NodeId) -> Option<FilterFailure> {
    let mut case = Evaluation::of(view, Subject::Task(task.id))?;
    // The replacement uses the newest spec.
    case.version = view.service(task.service)?.spec_version;
    case.spec = Arc::clone(view.spec(task.service, case.version)?);
    case.demand = TaskRequirements::of(&case.spec);
    let dirty = Dirty::default();
    let draft = Draft::new(view, now, 0, &dirty);
    case.demand.ties = TaskVolumes { draft: &draft, placed: &mut PlacedVolumes::new(), spec: &case.spec, task }.affinities();
    case.demand.ties.retain(|tie| !volumes.contains(&tie.volume.as_str()));
    let (fleet, stats) = case.load_nodes(&draft);
    let place = fleet.find(node)?;
    case.demand.first_failure(&fleet.rooms[place], case.count(stats.tasks[place]))
}

/// Returns the dependency that the replacement of a task would wait for if the task were stopped now.
#[must_use]
pub fn wait_after_stop(view: &View, now: Timestamp, task: &Task) -> Option<String> {
    let (spec, dirty) = (&view.service(task.service)?.spec, Dirty::default());
    let draft = Draft::new(view, now, 0, &dirty);
    dependency::unmet(&draft, task.service, spec).filter(|_| !dependency::is_restart(&draft, spec, task)).map(|obstacle| obstacle.text)
}

impl NodeExplanation {
    fn rank(&self) -> Option<u64> {
        match &self.verdict {
            NodeVerdict::Fits(score) => Some(score.place),
            NodeVerdict::Refused(_) | NodeVerdict::HasOne | NodeVerdict::Bound(_) => None,
        }
    }
}

/// The task being explained and its requirements.
struct Evaluation {
    service: ServiceId,
    spec: Arc<ServiceSpec>,
    version: Version,
    task: Option<Arc<Task>>,
    tasks: Vec<Arc<Task>>,
    demand: TaskRequirements,
    networks: Vec<NetworkId>,
    is_global: bool,
}

impl Evaluation {
    fn of(view: &View, subject: Subject) -> Option<Self> {
        let (service, task) = match subject {
            Subject::Task(id) => (view.task(id)?.service, Some(Arc::clone(view.task(id)?))),
            Subject::Service(id) => {
                (id, view.tasks_of_service(id).filter(|task| is_pending(task)).min_by_key(|task| (task.slot, task.id)).cloned())
            }
        };
        let version = match &task {
            Some(task) => task.spec_version,
            None => view.service(service)?.spec_version,
        };
        let spec = Arc::clone(view.spec(service, version)?);
        let (demand, networks) = (TaskRequirements::of(&spec), spec.task.network_ids().collect());
        let (tasks, is_global) = (view.tasks_of_service(service).cloned().collect(), spec.mode.is_global());
        Some(Self { service, spec, version, task, tasks, demand, networks, is_global })
    }

    /// Returns the nodes and the service's statistics, excluding the task itself.
    fn load_nodes(&self, draft: &Draft<'_>) -> (NodeSet, ServiceStats) {
        let mut fleet = NodeSet::of(draft);
        fleet.load_usage(draft, &self.demand);
        let mut stats = super::service_stats(draft, &mut fleet, &self.demand, &self.tasks, (self.service, self.version));
        let there = self.task.as_ref().filter(|task| task.holds_resources());
        if let Some((task, place)) = there.and_then(|task| Some((task, fleet.find(task.node?)?))) {
            fleet.rooms[place].release(&self.demand, task);
            stats.tasks[place] = stats.tasks[place].saturating_sub(u32::from(task.should_run()));
        }
        (fleet, stats)
    }

    /// Returns the number of tasks that count against the per-node limit. A global service has no
    /// such limit.
    fn count(&self, own: u32) -> u32 {
        if self.is_global { 0 } else { own }
    }

    /// Returns the scores of the suitable nodes, by node set index.
    fn scores(&self, fleet: &mut NodeSet, stats: &ServiceStats) -> BTreeMap<usize, Score> {
        let branches = Branches::of(fleet, &self.demand, stats);
        let mut keys: Vec<SortKey> = ranks(fleet, &self.demand, stats).map(|rank| SortKey::of(rank, &branches)).collect();
        keys.sort();
        let score = |(place, key): (u64, SortKey)| {
            let at = key.index();
            let levels = self.demand.levels.iter().zip(branches.counts(at));
            let value = |key| constraint::value(&fleet.rooms[at].node, key).into_owned();
            let score = Score {
                place,
                failures: stats.failures[at],
                levels: levels.map(|(key, tasks)| SpreadLevel { key: key.to_string(), value: value(key), tasks }).collect(),
                affinity: stats.affinity(at),
                own: stats.tasks[at],
                free: free_share(&self.demand, &fleet.rooms[at], 0),
                tasks: fleet.rooms[at].tasks,
            };
            (at, score)
        };
        (1..).zip(keys).map(score).collect()
    }

    fn verdict(&self, view: &View, pools: &mut Pools, (room, own): (&NodeCapacity, u32), score: Option<&Score>) -> NodeVerdict {
        let bound = self.task.as_ref().filter(|_| self.is_global).and_then(|task| task.node);
        if let Some(other) = bound.filter(|node| *node != room.node.id) {
            return NodeVerdict::Bound(other);
        }
        if self.is_global && bound.is_none() && own > 0 {
            return NodeVerdict::HasOne;
        }
        let refusal = self.demand.first_failure(room, self.count(own)).or_else(|| {
            let lack = pools.allocation_error(view, &self.networks, BlockOwner::Node(room.node.id))?;
            Some(FilterFailure::Address(lack.to_string()))
        });
        match (refusal, score) {
            (None, Some(score)) => NodeVerdict::Fits(score.clone()),
            // This case should not occur. Scores and filters could disagree only about the per-node
            // limit of a global service, which has no such limit.
            (None, None) => NodeVerdict::Refused(FilterFailure::MaxReplicas(self.demand.placement.max_per_node)),
            (Some(refusal), _) => NodeVerdict::Refused(refusal),
        }
    }
}

#[cfg(test)]
mod tests;
