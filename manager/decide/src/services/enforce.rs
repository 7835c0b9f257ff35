//! Evicts tasks from nodes that can no longer run them: nodes that are down, removed or drained,
//! and nodes that no longer satisfy a task's constraints, reservations or generic resources.
//!
//! This step stops tasks, and `orchestrate` fills their slots without a restart delay. Paused nodes
//! keep their tasks. Replicas on a reachable drained node are left to [`crate::services::migration`]. A task on
//! a down node stays for as long as its service's `on_node_lost` policy allows, and is unaffected
//! if the node returns in time. A replica that fits on no other node also stays. A task whose
//! volume is being moved is stopped and follows the volume.

use std::collections::BTreeSet;
use std::sync::Arc;

use cluster_state::View;
use cluster_types::{
    Availability, Node, NodeId, NodeLossPolicy, NodeState, ObjectKey, Reservation, Service, ServiceMode, ServiceSpec, Task, TaskState,
};

use crate::base::constraint;
use crate::base::draft::{Draft, NewTask};
use crate::base::node_loss::replacement_time;
use crate::queries::job_work::is_working;
use crate::queries::replacements::{is_blocked_successor, is_migration};
use crate::schedule::{RescheduleCheck, RetainedInstances};

/// Reconciles each node that changed or whose timer expired.
pub(crate) fn step(draft: &mut Draft<'_>) {
    // All lost nodes share one `RescheduleCheck`, because their tasks compete for the same
    // remaining capacity, and because building the check scans all nodes and a service's tasks.
    let mut elsewhere = None;
    for id in nodes_due(draft) {
        let tasks = stop_for_volume_moves(draft, draft.tasks_on(id));
        match draft.node(id).cloned() {
            None => evict_tasks(draft, id, &tasks, "was removed"),
            Some(node) if node.status.state == NodeState::Down => evict_from_down_node(draft, &node, &tasks, &mut elsewhere),
            Some(node) => match node.spec.availability {
                Availability::Drain => evict_from_drained_node(draft, &node, &tasks),
                Availability::Active => evict_unfit_tasks(draft, &node, &tasks),
                Availability::Pause => {}
            },
        }
        // Mark the services that this node affects for reconciliation. A full pass reconciles all
        // services anyway.
        let is_full = draft.is_full();
        for task in &tasks {
            if !is_full && depends_on_node(draft, id, task) {
                draft.touch(task.service);
            }
        }
    }
}

/// Stops the tasks whose volume is moving to another node, and returns the other tasks.
fn stop_for_volume_moves(draft: &mut Draft<'_>, tasks: Vec<Arc<Task>>) -> Vec<Arc<Task>> {
    let (leaving, others): (Vec<_>, Vec<_>) = tasks.into_iter().partition(|task| is_live(task) && draft.view.has_moving_volume(task));
    for task in leaving {
        draft.note(ObjectKey::Task(task.id), "one of the task's volumes is moving to another node".to_owned());
        draft.stop(&task);
    }
    others
}

/// Returns the dirty nodes, plus the down nodes that have tasks of a changed service, because the
/// service's node-loss policy may have changed. Nodes that went down in this pass are already
/// dirty.
fn nodes_due(draft: &mut Draft<'_>) -> BTreeSet<NodeId> {
    let mut due = draft.nodes_due();
    let down: BTreeSet<NodeId> = draft.view.nodes_down().filter(|node| !due.contains(node)).collect();
    let services = if down.is_empty() { BTreeSet::new() } else { draft.services_due() };
    for service in services {
        let slots = draft.slots(service);
        let nodes = slots.tasks().iter().filter(|task| task.should_run()).filter_map(|task| task.node);
        due.extend(nodes.filter(|node| down.contains(node)));
    }
    due
}

/// Stops each task on a down node once its service's current spec allows it and a replacement can
/// be scheduled.
fn evict_from_down_node(draft: &mut Draft<'_>, node: &Node, tasks: &[Arc<Task>], elsewhere: &mut Option<RescheduleCheck>) {
    let mut lost = Vec::new();
    for task in tasks {
        let policy = draft.service(task.service).map(|service| policy_of(draft.view, &service.spec, task)).unwrap_or_default();
        match replacement_time(policy, node.status.since) {
            Some(at) if at > draft.now && is_live(task) => draft.wake_node(at, node.id),
            None if is_live(task) => {}
            Some(_)
                if is_live_replica(draft, task)
                    && !elsewhere.get_or_insert_with(|| RescheduleCheck::of(draft)).try_reserve(draft, task) =>
            {
                draft.recheck_node(node.id);
            }
            Some(_) | None => lost.push(Arc::clone(task)),
        }
    }
    evict_tasks(draft, node.id, &lost, "is down");
}

/// Returns the policy for a task. By default, a migration that its node has accepted gets time to finish, because
/// the node may only be cut off from the managers.
fn policy_of(view: &View, spec: &ServiceSpec, task: &Task) -> NodeLossPolicy {
    let may_be_running = is_live(task) && task.status.state > TaskState::Assigned;
    if spec.task.on_node_lost == NodeLossPolicy::default() && may_be_running && is_migration(view, spec) {
        return NodeLossPolicy::FOR_MIGRATIONS;
    }
    spec.task.on_node_lost
}

fn evict_tasks(draft: &mut Draft<'_>, node: NodeId, tasks: &[Arc<Task>], why: &str) {
    let mut moved = 0;
    let gone = draft.node(node).is_none();
    for task in tasks.iter().filter(|task| is_live(task) || is_abandoned(task, gone)) {
        replace_beside_successor(draft, task);
        draft.stop(task);
        moved += 1;
    }
    if moved > 0 {
        draft.note(ObjectKey::Node(node), format!("the node {why}: replacing {moved} tasks"));
    }
}

/// Replaces a replica whose slot has only one other task, which cannot take over. `orchestrate` sees a filled slot.
fn replace_beside_successor(draft: &mut Draft<'_>, task: &Task) {
    let Some(service) = draft.service(task.service).filter(|service| service.update.is_some() && task.slot > 0) else { return };
    let others = Vec::from_iter(draft.view.tasks_of_slot(service.id, task.slot).filter(|other| other.id != task.id && is_live(other)));
    if matches!(others[..], [new] if is_blocked_successor(draft, &service, (new, task))) {
        draft.create_with_spec(&service, task.spec_version, NewTask { slot: task.slot, ..NewTask::running() });
    }
}

/// Stops the tasks on a drained node, except replicas. The `migration` step stops those after it
/// has started their replacements. Global services stop last, because the other tasks may rely on them.
/// A job may finish, up to the drain's deadline.
fn evict_from_drained_node(draft: &mut Draft<'_>, node: &Node, tasks: &[Arc<Task>]) {
    let moves = |draft: &Draft<'_>, task: &Task| {
        is_live(task) && draft.service(task.service).is_none_or(|service| matches!(service.spec.mode, ServiceMode::Replicated { .. }))
    };
    let (replicas, mut others): (Vec<_>, Vec<_>) = tasks.iter().cloned().partition(|task| moves(draft, task));
    let is_global = |task: &Task| draft.spec_of(task).is_some_and(|spec| spec.mode == ServiceMode::Global);
    let is_occupied = tasks.iter().any(|task| task.holds_resources() && !is_global(task));
    let stays = |task: &mut Arc<Task>| is_occupied && is_global(task) && is_live(task) && task.status.state == TaskState::Running;
    if others.extract_if(.., stays).count() > 0 {
        draft.recheck_node(node.id);
    }
    let deadline = node.spec.drain.deadline;
    let may_finish = |task: &mut Arc<Task>| is_working(draft.view, task) && deadline.is_none_or(|at| at > draft.now);
    if others.extract_if(.., may_finish).count() > 0
        && let Some(at) = deadline
    {
        draft.wake_node(at, node.id);
    }
    evict_tasks(draft, node.id, &others, "is drained");
    replicas.iter().for_each(|task| draft.touch(task.service));
}

/// Returns whether the next decision about the task's service may depend on this node.
fn depends_on_node(draft: &Draft<'_>, node: NodeId, task: &Task) -> bool {
    // The service may be waiting for the node to accept tasks again, or for this task to finish.
    let is_waited_for = task.slot == 0 || task.should_run() == task.status.state.is_terminal();
    // A migration depends on the nodes of both tasks.
    let moves = || task.relocate || shares_slot(draft, task);
    is_waited_for || (is_live(task) && (moves() || affects_update(draft, node, task)))
}

/// Returns whether an update of the service depends on this node: the task has an older spec, and
/// the current spec may exclude the node.
fn affects_update(draft: &Draft<'_>, node: NodeId, task: &Task) -> bool {
    let Some(service) = draft.service(task.service).filter(|service| service.spec_version != task.spec_version) else { return false };
    let placement = &service.spec.task.placement;
    let goes_on = service.update.as_ref().is_some_and(|update| !update.state.is_completed()) && !placement.constraints.is_empty();
    goes_on || draft.node(node).is_some_and(|node| !constraint::is_eligible(node, placement))
}

/// Returns whether the task's slot has another task that should run.
fn shares_slot(draft: &Draft<'_>, task: &Task) -> bool {
    task.slot > 0 && draft.view.tasks_of_slot(task.service, task.slot).filter(|other| other.should_run()).nth(1).is_some()
}

/// Stops the tasks whose constraints the node no longer satisfies or whose generic resources are
/// gone. If the reservations exceed the node's capacity, stops the newest tasks.
fn evict_unfit_tasks(draft: &mut Draft<'_>, node: &Node, tasks: &[Arc<Task>]) {
    let mut live: Vec<&Arc<Task>> = tasks.iter().filter(|task| is_live(task)).collect();
    live.sort_by_key(|task| (task.meta.created, task.id));
    let mut reserved = Reservation::default();
    let mut kept = RetainedInstances::default();
    for task in live {
        let Some(spec) = draft.spec_of(task).cloned() else { continue };
        let with = sum(reserved, spec.task.reservation);
        let unmet = constraint::unmet(node, &spec.task.placement.constraints);
        let placed = task.status.state >= TaskState::Assigned;
        if let Some(unmet) = unmet {
            draft.note(ObjectKey::Task(task.id), format!("the task's node no longer satisfies the constraint {unmet}"));
            draft.stop(task);
        } else if placed && exceeds(with, node.description.capacity) {
            draft.note(ObjectKey::Task(task.id), "reservations exceed the capacity of the task's node".to_owned());
            draft.stop(task);
        } else if let Err(kind) = kept.keep(&node.description.generic, &task.generic) {
            draft.note(ObjectKey::Task(task.id), format!("the task's node no longer has the {kind} assigned to the task"));
            draft.stop(task);
        } else if placed {
            reserved = with;
        }
    }
}

fn is_live_replica(draft: &Draft<'_>, task: &Task) -> bool {
    let is_replicated = |service: Arc<Service>| matches!(service.spec.mode, ServiceMode::Replicated { .. });
    is_live(task) && draft.service(task.service).is_some_and(is_replicated)
}

fn is_live(task: &Task) -> bool {
    task.should_run() && !task.status.state.is_terminal()
}

/// Returns whether a task that should run was orphaned, or is bound to a node that has been
/// removed.
fn is_abandoned(task: &Task, node_is_gone: bool) -> bool {
    task.should_run() && (task.status.state == TaskState::Orphaned || (node_is_gone && task.slot == 0))
}

fn sum(one: Reservation, other: Reservation) -> Reservation {
    Reservation { nano_cpus: one.nano_cpus.saturating_add(other.nano_cpus), memory: one.memory.saturating_add(other.memory) }
}

/// Returns whether the reservations exceed the capacity. A node that has not reported its capacity
/// has a capacity of zero, which still fits tasks without reservations.
fn exceeds(reserved: Reservation, capacity: Reservation) -> bool {
    reserved.nano_cpus > capacity.nano_cpus || reserved.memory > capacity.memory
}

#[cfg(test)]
mod tests;
