//! Invariant: once set, a task's node and addresses and a node's overlay number never change.

use cluster_types::{Event, Object};

use super::CheckResult;

pub(super) fn follow(event: &Event) -> CheckResult {
    match (&event.object, &event.before) {
        (Object::Task(task), Some(Object::Task(before))) if before.node.is_some() && before.node != task.node => {
            Err(format!("task {} moved to another node", task.id.short()))
        }
        (Object::Task(task), Some(Object::Task(before))) if !before.addresses.is_empty() && before.addresses != task.addresses => {
            Err(format!("the addresses of task {} changed", task.id.short()))
        }
        (Object::Node(node), Some(Object::Node(before))) if before.number.is_some() && before.number != node.number => {
            Err(format!("the overlay number of node {} changed", node.id.short()))
        }
        _ => Ok(()),
    }
}
