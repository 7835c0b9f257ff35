//! Finds the node that has the data of a replica's writable host paths.

use std::collections::BTreeSet;
use std::path::Path;

use cluster_state::View;
use cluster_types::host_use::{HostTie, needs_host_data, tying_path, written_paths};
use cluster_types::{Named, NamedKind, NodeId, ONE_OFF_LABEL, ServiceSpec, Task, TaskState, stack_of};

use super::ownership::stack_of_spec;
use crate::base::draft::Draft;

/// Returns the name of the record for a replica.
pub(crate) fn record_name(service: &str, slot: u64) -> String {
    format!("{service}.{slot}")
}

/// Returns the record of a replica.
pub(crate) fn record<'v>(view: &'v View, service: &str, slot: u64) -> Option<&'v Named> {
    view.named_by_name(NamedKind::HostTie, &record_name(service, slot)).map(|named| &**named)
}

/// Returns the tie that the newest task of a slot has made by running. The record follows it a pass later.
pub(crate) fn of_tasks(view: &View, service: &str, slot: u64) -> Option<HostTie> {
    let tasks = view.tasks_of_slot(view.service_by_name(service)?.id, slot);
    let task = tasks.filter(|task| task.should_run() && has_run(task)).max_by_key(|task| (task.meta.created, task.id))?;
    let spec = view.spec_of(task)?;
    let paths = BTreeSet::from_iter(written_paths(spec).map(str::to_owned));
    let tie = HostTie { node: task.node?, stack: stack_of(&spec.labels).map(str::to_owned), slot, paths };
    (!tie.paths.is_empty()).then_some(tie)
}

/// A task that could not start has left no data, and may have failed because its node lacks the path.
fn has_run(task: &Task) -> bool {
    task.life.ran.is_some() || task.status.state == TaskState::Complete
}

/// Returns the node on which a replica has run. A one-off container has the node of its service's first replica.
pub(crate) fn own_node(view: &View, spec: &ServiceSpec, slot: u64) -> Option<NodeId> {
    let service = spec.labels.get(ONE_OFF_LABEL).unwrap_or(&spec.name);
    let recorded = || Some(record(view, service, slot)?.content.host_tie()?.node);
    of_tasks(view, service, slot).map(|tie| tie.node).or_else(recorded)
}

/// Returns whether a task must wait for its node, because that has the data of its host paths.
pub(crate) fn is_tied(view: &View, task: &Task) -> bool {
    let Some(service) = view.service(task.service).filter(|service| tying_path(&service.spec).is_some()) else { return false };
    task.node.is_some() && own_node(view, &service.spec, task.slot) == task.node
}

/// Returns whether a constraint has sent a task to another node than the one that has the data of its host paths.
pub(crate) fn has_left_its_data(view: &View, task: &Task, spec: &ServiceSpec) -> bool {
    if !needs_host_data(spec) || tying_path(spec).is_some() {
        return false;
    }
    let Some(tie) = record(view, &spec.name, task.slot).and_then(|named| named.content.host_tie()) else { return false };
    task.node != Some(tie.node) && written_paths(spec).any(|path| tie.paths.contains(path))
}

/// Returns the node on which another service of the stack has one of the same paths, for the same slot. That service
/// may be gone, as after a rename, or may have been scheduled in this pass.
pub(crate) fn node_of_sibling(draft: &Draft<'_>, spec: &ServiceSpec, slot: u64) -> Option<NodeId> {
    let stack = stack_of_spec(spec)?;
    let is_shared = |other: &str| written_paths(spec).any(|own| Path::new(own).starts_with(other) || Path::new(other).starts_with(own));
    for tie in draft.view.named_of(NamedKind::HostTie, "").filter_map(|named| named.content.host_tie()) {
        if tie.stack.as_deref() == Some(stack) && tie.slot == slot && tie.paths.iter().any(|path| is_shared(path)) {
            return Some(tie.node);
        }
    }
    let is_sibling = |other: &ServiceSpec| other.name != spec.name && stack_of(&other.labels) == Some(stack);
    let siblings = draft.view.services().filter(|other| is_sibling(&other.spec) && written_paths(&other.spec).any(is_shared));
    let mut tasks = siblings.flat_map(|other| draft.tasks_of(other.id));
    tasks.find(|task| task.slot == slot && task.should_run() && task.holds_resources())?.node
}
