//! Classifies the replicas of a service as serving, starting normally or missing.

use std::collections::BTreeMap;
use std::time::Duration;

use cluster_state::View;
use cluster_types::{JobStatus, Node, NodeId, NodeState, Service, ServiceMode, Task, TaskState, Timestamp};

use super::nodes::was_interrupted;
use crate::volume::file_copies::can_change_node;
use crate::volume::node_of;

/// How long a container must run after repeated failures before it counts as serving.
const STABLE_TIME: Duration = Duration::from_secs(10);

/// The state of a replica. If it has two tasks, the better state applies.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum ReplicaState {
    /// It serves or has completed its work.
    Serving,
    Starting,
    Missing,
}

/// The replicas of a service that is not a job.
pub(super) struct Replicas<'v> {
    pub(super) desired: u64,
    pub(super) serving: u64,
    /// A task of each replica that neither serves nor starts normally.
    pub(super) missing: Vec<&'v Task>,
}

impl<'v> Replicas<'v> {
    pub(super) fn of(view: &'v View, service: &Service, now: Timestamp) -> Self {
        let may_wait = awaits_dependency(view, service) || awaits_predecessor(view, service);
        let mut replicas: BTreeMap<(u64, Option<NodeId>), (ReplicaState, &Task)> = BTreeMap::new();
        for task in view.tasks_of_service(service.id).filter(|task| task.should_run()) {
            let state = classify(view, service, task, may_wait, now);
            let best = replicas.entry((task.slot, task.node.filter(|_| task.slot == 0))).or_insert((state, task));
            if state < best.0 {
                *best = (state, task);
            }
        }
        let with = |wanted| replicas.values().filter(move |(state, _)| *state == wanted).map(|(_, task)| *task);
        let desired = if let ServiceMode::Replicated { replicas } = service.spec.mode { replicas } else { replicas.len() as u64 };
        Self { desired, serving: with(ReplicaState::Serving).count() as u64, missing: with(ReplicaState::Missing).collect() }
    }
}

fn classify(view: &View, service: &Service, task: &Task, may_wait: bool, now: Timestamp) -> ReplicaState {
    let is_unstable = task.failures > 1 && task.status.is_serving() && task.life.ran.is_some_and(|ran| now.since(ran) < STABLE_TIME);
    let has_obstacle = task.unschedulable_reason().is_some() || service.unschedulable_reason(task).is_some();
    let is_new =
        task.failures == 0 && !task.status.state.is_terminal() && now.since(task.meta.created) < service.spec.update.progress_deadline;
    if (task.status.state != TaskState::Complete && down_node(view, task.node).is_some()) || task.status.is_unhealthy() || is_unstable {
        ReplicaState::Missing
    } else if service.spec.is_satisfied_by(task) {
        ReplicaState::Serving
    } else if (is_new && (!has_obstacle || may_wait)) || view.has_moving_volume(task) {
        ReplicaState::Starting
    } else {
        ReplicaState::Missing
    }
}

/// Returns the services that a service cannot start without.
pub(super) fn dependencies<'v>(view: &'v View, service: &Service) -> impl Iterator<Item = &'v Service> {
    let names = service.spec.depends_on.iter().map(|dependency| dependency.service.as_str()).chain(service.spec.task.sidecar_of());
    names.filter_map(|name| view.service_by_name(name)).map(|service| &**service)
}

/// Returns whether a dependency is still starting, or is a job that is running.
fn awaits_dependency(view: &View, service: &Service) -> bool {
    dependencies(view, service).any(|other| {
        let is_unfinished = |task: &Task| !task.status.state.is_terminal() && (!task.status.is_serving() || other.spec.may_complete());
        other.job.as_ref().is_some_and(JobStatus::is_running)
            || view.tasks_of_service(other.id).any(|task| task.should_run() && is_unfinished(task))
    })
}

/// Returns whether an update may still stop a task that has what the new ones need.
fn awaits_predecessor(view: &View, service: &Service) -> bool {
    let is_placed = |task: &Task| task.node.is_some() && !task.status.state.is_terminal();
    crate::routes::is_updating(service) && view.tasks_of_service(service.id).any(|task| is_placed(task))
}

fn down_node(view: &View, node: Option<NodeId>) -> Option<&Node> {
    view.node(node?).map(|node| &**node).filter(|node| node.status.state == NodeState::Down)
}

/// Returns the node whose loss explains a missing replica: the task is there, or it cannot be scheduled
/// and its data or its predecessor is there.
pub(super) fn lost_node<'v>(view: &'v View, task: &Task) -> Option<&'v Node> {
    if task.node.is_some() {
        return down_node(view, task.node);
    }
    let volumes = view.spec_of(task)?.task.container.volumes().flat_map(|mount| view.volumes_named(&mount.name));
    let holders = volumes.filter(|named| can_change_node(view, named)).map(|named| node_of(named));
    let predecessors = view.tasks_of_slot(task.service, task.slot).filter(|other| was_interrupted(other));
    holders.chain(predecessors.map(|other| other.node)).find_map(|node| down_node(view, node))
}
