//! Computes each node's task assignments. Called by the dispatcher for each open session.
//!
//! A task is sent from the time it is scheduled until its record is deleted. A container exists as
//! long as its task, so the logs of a finished task stay readable. A finished task is never sent
//! with the desired state `Running`, so a node that lost its local state does not run it again.
//! Orphaned tasks are not sent, so a returning node removes their containers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cluster_state::View;
use cluster_types::{
    Assignments, ContainerSpec, DesiredState, Event, EventKind, MountKind, NamedContent, NodeId, Object, ServiceId, ServiceSpec, Task,
    TaskAssignment, TaskId, TaskSpec, TaskState, Version, bug,
};

use crate::base::template::{self, TemplateContext};
use crate::queries::host_ties;
use crate::queries::standbys::replicated_volumes;
use crate::queries::volumes::node_of;
use crate::storage::volume::generations;
use crate::storage::writers::stores_data;

/// Returns a node's current assignments, which are empty if the node does not exist. The tasks in
/// `held` are not told to stop yet; see [`crate::networking::drain`].
#[must_use]
pub fn for_node(view: &View, node: NodeId, held: &BTreeSet<TaskId>) -> Assignments {
    // Tasks of the same revision share one spec, unless it contains values that are filled in per
    // task.
    let mut templates: BTreeMap<(ServiceId, Version), (Arc<TaskSpec>, bool)> = BTreeMap::new();
    let of = if bug!(WrongNode) { view.nodes().next().map_or(node, |first| first.id) } else { node };
    let told = view.node(node);
    let sent = view.tasks_on_node(of).filter(|task| task.status.state >= TaskState::Assigned && task.status.state != TaskState::Orphaned);
    let assign = |task: &Arc<Task>| {
        let spec = view.spec_of(task)?;
        let shared = || {
            let container = &spec.task.container;
            (Arc::new(with_stack_label(spec)), template::has_templates(container) || container.volumes().next().is_some())
        };
        let (template, is_filled) = templates.entry((task.service, task.spec_version)).or_insert_with(shared);
        let facts = TemplateContext { service: task.service, spec, task, node: told.map(|node| &**node) };
        let mut own = if *is_filled {
            let mut container = facts.container(&template.container);
            resolve_volumes(view, task, &mut container);
            Arc::new(TaskSpec { container, ..TaskSpec::clone(template) })
        } else {
            Arc::clone(template)
        };
        if host_ties::has_left_its_data(view, task, spec) {
            require_host_paths(&mut Arc::make_mut(&mut own).container, spec);
        }
        let desired =
            if waits_for_predecessor(view, task, spec, held) { DesiredState::Ready } else { desired(task, held.contains(&task.id)) };
        let (generations, replicated) = (generations::required_by(view, task), replicated_volumes(view, task));
        Some((task.id, Arc::new(TaskAssignment { generations, replicated, ..assignment(task, desired, spec, own) })))
    };
    if told.is_none() { Assignments::new() } else { sent.filter_map(assign).collect() }
}

/// Keeps the node from creating the writable host paths, so that it rejects the task unless a user has put them there.
fn require_host_paths(container: &mut ContainerSpec, spec: &ServiceSpec) {
    let Some(compose) = &mut container.compose else { return };
    for mount in spec.task.container.mounts.iter().filter(|mount| stores_data(mount)) {
        if let Some(options) = compose.mounts.get_mut(&mount.target) {
            options.creates_source = false;
        }
    }
}

/// Returns the template of a service's tasks, in which containers name their stack, as in Swarm.
fn with_stack_label(spec: &ServiceSpec) -> TaskSpec {
    let mut task = spec.task.clone();
    if let Some(stack) = cluster_types::stack_of(&spec.labels).filter(|_| spec.compose().is_some()) {
        task.container.labels.insert(cluster_types::STACK_LABEL.to_owned(), stack.to_owned());
    }
    task
}

/// Returns the nodes whose assignments an event may have changed. A status report alone changes none.
#[must_use]
pub fn affected_nodes(event: &Event) -> Vec<NodeId> {
    let before = event.before.as_ref().filter(|_| event.kind == EventKind::Updated);
    match &event.object {
        Object::Task(task) => {
            // A task of a global service has a node before it is assigned.
            let sent = |task: &Task| (task.node, task.desired, task.status.state >= TaskState::Assigned);
            task.node.filter(|_| before.and_then(Object::task).is_none_or(|before| sent(before) != sent(task))).into_iter().collect()
        }
        Object::Named(named) => node_of(named).or(named.content.standby().map(|set| set.pair.owner)).into_iter().collect(),
        _ => Vec::new(),
    }
}

/// Sets each mount's volume name and options from the replicated state, which overrides the options
/// in the service spec.
fn resolve_volumes(view: &View, task: &Task, container: &mut ContainerSpec) {
    let named = container.mounts.iter_mut().filter_map(|mount| match &mut mount.kind {
        MountKind::Volume(volume) if !volume.name.is_empty() => Some(volume),
        MountKind::Volume(_) | MountKind::Bind { .. } | MountKind::Tmpfs { .. } => None,
    });
    for (mount, id) in named.zip(&task.volumes) {
        let Some(named) = view.named(*id) else { continue };
        if let NamedContent::Volume(volume) = &named.content {
            mount.name.clone_from(&named.name);
            mount.options.clone_from(&volume.options);
        }
    }
}

/// Returns whether a task must wait because its predecessor is in `held` and still writes to a
/// volume that both tasks use. The node makes the new task wait only once it has been told to stop
/// the predecessor. After a failover, a leader whose clock is ahead could otherwise start the new
/// task before then.
fn waits_for_predecessor(view: &View, task: &Task, spec: &ServiceSpec, held: &BTreeSet<TaskId>) -> bool {
    let shares = |old: &Arc<Task>| {
        let is_predecessor = (old.service, old.slot) == (task.service, task.slot);
        // A volume that was removed while the node was down may have had the same directory.
        let is_shared = |id| (is_predecessor && task.volumes.contains(id)) || (old.node == task.node && view.named(*id).is_none());
        old.volumes.iter().any(is_shared)
    };
    (task.desired == DesiredState::Running && task.status.state < TaskState::Starting)
        && spec.task.container.writable_volumes().next().is_some()
        && held.iter().filter_map(|old| view.task(*old)).any(shares)
}

fn desired(task: &Task, is_held: bool) -> DesiredState {
    if task.status.state.is_terminal() {
        return task.desired.max(DesiredState::Shutdown);
    }
    if is_held { task.desired.min(DesiredState::Running) } else { task.desired }
}

fn assignment(task: &Task, desired: DesiredState, spec: &ServiceSpec, template: Arc<TaskSpec>) -> TaskAssignment {
    TaskAssignment {
        task: task.id,
        service: task.service,
        service_name: spec.name.clone(),
        slot: task.slot,
        desired,
        spec: template,
        ports: spec.host_ports().copied().collect(),
        addresses: task.addresses.clone(),
        generic: task.generic.clone(),
        network_parent: task.network_parent,
        generations: BTreeMap::new(),
        replicated: Vec::new(),
        is_autoscaled: spec.autoscale().is_some(),
    }
}

#[cfg(test)]
mod tests;
