//! Orchestrates a global service: one task on each node that accepts tasks and satisfies the
//! constraints.
//!
//! A task is bound to its node on creation, and `schedule` admits it once the node has capacity. A
//! paused or disconnected node keeps its task.

use std::collections::{BTreeMap, BTreeSet};

use cluster_types::{Node, NodeId, ObjectKey, Service, Version};

use crate::base::constraint;
use crate::base::draft::{Draft, NewTask};
use crate::base::slots::Slot;
use crate::queries::replacements::added_versions;

/// Reconciles the service on the nodes in `only`, or on all nodes.
pub(super) fn reconcile(draft: &mut Draft<'_>, service: &Service, only: Option<&BTreeSet<NodeId>>) {
    let slots = draft.slots(service.id);
    let filled: BTreeMap<NodeId, Slot<'_>> =
        slots.iter().filter(|slot| slot.is_filled()).filter_map(|slot| Some((slot.key().node?, slot))).collect();
    let nodes: Vec<_> = draft.nodes().filter(|node| only.is_none_or(|only| only.contains(&node.id))).cloned().collect();
    let mut versions = added_versions(draft, service);
    for node in nodes {
        match filled.get(&node.id) {
            Some(slot) if !is_eligible(service, &node) => stop_tasks(draft, *slot, &node),
            None if is_eligible(service, &node) && node.is_schedulable() => {
                // The version from before the canaries may have constraints that exclude this node.
                let fits = |version: &Version| {
                    draft.view.spec(service.id, *version).is_some_and(|spec| constraint::is_eligible(&node, &spec.task.placement))
                };
                let version = versions.next().filter(fits).unwrap_or(service.spec_version);
                draft.create_with_spec(service, version, NewTask { node: Some(node.id), ..NewTask::running() });
            }
            Some(_) | None => {}
        }
    }
}

/// Checks a node against the service's current spec. `enforce` checks the spec of a running task.
fn is_eligible(service: &Service, node: &Node) -> bool {
    constraint::is_eligible(node, &service.spec.task.placement)
}

fn stop_tasks(draft: &mut Draft<'_>, slot: Slot<'_>, node: &Node) {
    slot.wanted().for_each(|task| draft.stop(task));
    draft.note(ObjectKey::Node(node.id), format!("the node is no longer eligible for the service of task {}", slot.newest().id));
}
