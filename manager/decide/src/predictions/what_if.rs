//! Predicts what the loss or addition of nodes, or a change of scale, would do within an hour. Real
//! passes run on a copy of the state, with nodes on which every task starts at once.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use cluster_state::View;
use cluster_types::{
    Change, IdStream, Meta, NamedKind, Node, NodeDescription, NodeId, NodeNetwork, NodeSpec, NodeState, NodeStatus, NodeStep, Object,
    Rejection, Service, ServiceId, Task, TaskState, Timestamp,
};

use crate::Dirty;
use crate::predictions::scratch::{MAX_ROUNDS, Scratch, TICK, report};
use crate::services::{autoscale, rebalance};
use crate::storage::standby::predict_takeover;

const HORIZON: Duration = Duration::from_secs(60 * 60);

/// The changes whose effects are predicted.
#[derive(Debug, Clone, Default)]
pub struct Scenario {
    /// The nodes that fail at the same time.
    pub lost: BTreeSet<NodeId>,
    /// The number of new workers, and the node that they resemble.
    pub added: Option<(u32, Arc<Node>)>,
    /// The new numbers of replicas.
    pub scaled: BTreeMap<ServiceId, u64>,
}

/// Where the tasks of a service are.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Layout {
    /// The number of tasks on each working host.
    pub placed: BTreeMap<String, u64>,
    /// The number of other tasks, by reason.
    pub waiting: BTreeMap<String, u64>,
}

/// The predicted effects of a scenario.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Prediction {
    /// Whether the managers lose their majority, so that nothing moves.
    pub loses_quorum: bool,
    /// The layout of each service before and after, except for jobs.
    pub services: BTreeMap<String, [Layout; 2]>,
    /// The volumes on the lost nodes.
    pub volumes: Vec<(String, NodeId)>,
    /// The volumes whose standby takes over, each with its node.
    pub takeovers: BTreeMap<String, NodeId>,
    /// The number of tasks that a rebalance would move to the new nodes.
    pub rebalanced: u64,
    /// Whether the simulation reached a stable state.
    pub settles: bool,
}

impl Layout {
    /// Returns the layout of a service in a state.
    #[must_use]
    pub fn of(view: &View, service: &Service) -> Self {
        let mut layout = Self::default();
        for task in view.tasks_of_service(service.id).filter(|task| task.should_run() && !task.status.state.is_terminal()) {
            let entry = match task.node.and_then(|node| view.node(node)).filter(|_| task.status.state >= TaskState::Assigned) {
                Some(node) if node.status.state == NodeState::Down => {
                    layout.waiting.entry(format!("waits for {} to return", node.description.hostname))
                }
                Some(node) => layout.placed.entry(node.description.hostname.clone()),
                None => layout
                    .waiting
                    .entry(view.with_pending_reason(task).status.error.clone().unwrap_or_else(|| "waits to be scheduled".to_owned())),
            };
            *entry.or_default() += 1;
        }
        layout
    }
}

/// Predicts the effects of a scenario.
///
/// # Errors
/// The state rejects one of the scenario's changes.
pub fn predict(view: &View, now: Timestamp, scenario: &Scenario) -> Result<Prediction, Rejection> {
    let mut scratch = Scratch::new(view, now, Dirty::all());
    scratch.apply(changes(view, now, scenario)).outcomes.into_iter().collect::<Result<(), _>>()?;
    let loses_quorum = lacks_quorum(&scratch.view());
    let takeovers = if loses_quorum { BTreeMap::new() } else { take_over(&mut scratch, &scenario.lost) };
    let settles = loses_quorum || settle(&mut scratch);
    let after = scratch.view();
    let layouts = |service: &Arc<Service>| (service.spec.name.clone(), [view, &after].map(|view| Layout::of(view, service)));
    let volumes = view.named_of(NamedKind::Volume, "").filter_map(|named| Some((named.name.clone(), named.content.volume()?.node?)));
    let moves = scenario.added.iter().flat_map(|_| rebalance::plan(&after, scratch.now, None));
    Ok(Prediction {
        loses_quorum,
        services: view.services().filter(|service| !service.spec.mode.is_job()).map(layouts).collect(),
        volumes: volumes.filter(|(name, node)| scenario.lost.contains(node) && !takeovers.contains_key(name)).collect(),
        takeovers,
        rebalanced: moves.filter(|step| view.node(step.to).is_none()).count() as u64,
        settles,
    })
}

/// Has the standbys of the lost nodes take over, and returns the new node of each of their volumes.
fn take_over(scratch: &mut Scratch, lost: &BTreeSet<NodeId>) -> BTreeMap<String, NodeId> {
    let (view, mut takeovers) = (scratch.view(), BTreeMap::new());
    for (named, set) in view.standby_sets().filter(|(_, set)| lost.contains(&set.pair.owner)) {
        if let Some((changes, node)) = predict_takeover(&scratch.view(), scratch.now, named).zip(set.pair.standby) {
            scratch.apply(changes);
            takeovers.extend(set.volumes.keys().map(|name| (name.clone(), node)));
        }
    }
    takeovers
}

fn changes(view: &View, now: Timestamp, scenario: &Scenario) -> Vec<Change> {
    let down = NodeStatus { state: NodeState::Down, since: now, ..NodeStatus::default() };
    let mut changes: Vec<_> = scenario.lost.iter().map(|node| Change::Node(*node, NodeStep::Status(down.clone()))).collect();
    changes.extend(scenario.scaled.iter().filter_map(|(id, replicas)| autoscale::scale(view.service(*id)?, *replicas, "")));
    if let Some((count, like)) = &scenario.added {
        let mut ids = IdStream::new(view.index().0, 0);
        changes.extend((1..=*count).map(|number| Change::Create(Object::Node(Arc::new(new_worker(like, ids.next_id(), number, now))))));
    }
    changes
}

fn new_worker(like: &Node, id: NodeId, number: u32, now: Timestamp) -> Node {
    Node {
        meta: Meta::default(),
        id,
        spec: NodeSpec { labels: like.spec.labels.clone(), ..NodeSpec::default() },
        description: NodeDescription { hostname: format!("new-{number}"), standalone: Default::default(), ..like.description.clone() },
        status: NodeStatus { state: NodeState::Ready, since: now, ..NodeStatus::default() },
        manager: None,
        number: None,
        found_volumes: [].into(),
        network: NodeNetwork::default(),
    }
}

fn lacks_quorum(view: &View) -> bool {
    let managers = || view.nodes().filter(|node| node.manager.is_some());
    let down = managers().filter(|node| node.status.state == NodeState::Down).count();
    down > 0 && 2 * down >= managers().count()
}

/// Runs passes until nothing changes before the horizon. The clock takes ever larger steps, so that a
/// frequent timer cannot use up the rounds.
fn settle(scratch: &mut Scratch) -> bool {
    let start = scratch.now;
    for _ in 0..MAX_ROUNDS {
        let (changes, wake_at) = scratch.pass();
        let decided = scratch.apply(changes).events.len();
        let view = scratch.view();
        let is_job = |task: &Task| view.service(task.service).is_some_and(|service| service.spec.mode.is_job());
        let reports = view.tasks().filter_map(|task| report(&view, task, is_job(task), scratch.now)).collect();
        let reported = scratch.apply(reports).events.len();
        scratch.now = match wake_at.filter(|at| at.since(start) <= HORIZON) {
            _ if decided + reported > 0 => scratch.now.plus(TICK),
            Some(at) => at.max(scratch.now.plus(TICK + scratch.now.since(start) / 4)),
            None => return true,
        };
    }
    false
}
