//! Invariant: the reservations of a node's tasks never exceed its capacity.

use std::collections::BTreeSet;

use cluster_state::{Applied, View};
use cluster_types::{NodeId, TaskState};

use super::CheckResult;

pub(super) fn follow(applied: &Applied, view: &View) -> CheckResult {
    let tasks = applied.events.iter().filter_map(|event| event.object.task());
    let placed = tasks.filter(|task| task.status.state == TaskState::Assigned).filter_map(|task| task.node);
    for id in placed.collect::<BTreeSet<NodeId>>() {
        let Some(node) = view.node(id) else { continue };
        let holding = view.tasks_on_node(id).filter(|task| task.holds_resources());
        let reserved = holding.filter_map(|task| view.spec_of(task)).map(|spec| spec.task.reservation);
        let (cpus, memory) = reserved.fold((0_u64, 0_u64), |sum, next| (sum.0 + next.nano_cpus, sum.1 + next.memory));
        let has = node.description.capacity;
        if cpus > has.nano_cpus || memory > has.memory {
            return Err(format!(
                "node {} has capacity {has:?}, but {cpus} nano-CPUs and {memory} bytes of memory are reserved",
                node.description.hostname
            ));
        }
    }
    Ok(())
}
