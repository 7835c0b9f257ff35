//! Decides when the leader asks a node for its volume directories.

use std::collections::BTreeSet;

use cluster_state::View;
use cluster_types::{Event, NamedKind, NodeId, Object, Task, TaskState, Volume};

use super::generations::required_by;
use crate::queries::volumes::node_of;

/// Returns the nodes that are asked at intervals, without a cause.
#[must_use]
pub fn nodes_with_data(view: &View) -> BTreeSet<NodeId> {
    // The disk with a volume that is out of reach can be mounted on any host.
    let is_astray = |volume: &Volume| volume.is_missing || volume.node.is_some_and(|node| view.node(node).is_none());
    let is_searching = view.named_of(NamedKind::Volume, "").filter_map(|named| named.content.volume()).any(is_astray);
    let found = view.nodes().filter(|node| is_searching || !node.found_volumes.is_empty()).map(|node| node.id);
    view.named_of(NamedKind::Volume, "").filter_map(|named| node_of(named)).chain(found).collect()
}

/// Returns the nodes whose directories may have changed, or may have another meaning, after an event.
#[must_use]
pub fn affected_nodes(view: &View, event: &Event) -> Vec<NodeId> {
    match (&event.object, &event.before) {
        (Object::Task(task), Some(Object::Task(before))) if !task.volumes.is_empty() && task.status.state != before.status.state => {
            task.node.filter(|_| task.status.state >= TaskState::Running || awaits_generation(view, task)).into_iter().collect()
        }
        (Object::Node(node), Some(Object::Node(before))) if node.status != before.status || node.description != before.description => {
            vec![node.id]
        }
        (Object::Named(named), before) if named.content.volume().is_some() => {
            let before = before.as_ref().and_then(Object::object).and_then(|before| before.content.volume());
            let former = before.into_iter().flat_map(|volume| volume.node.iter().chain(&volume.remains)).copied();
            let finders = view.nodes().filter(|node| node.found_volumes.contains(&named.name)).map(|node| node.id);
            finders.chain(node_of(named)).chain(former).collect()
        }
        (Object::Named(named), before) => {
            let sets = [Some(&**named), before.as_ref().and_then(Object::object)].into_iter().flatten();
            sets.filter_map(|named| named.content.standby()).flat_map(|set| set.nodes()).collect()
        }
        _ => Vec::new(),
    }
}

/// Returns whether a node must be asked again soon, because a directory is missing or a task waits for one.
#[must_use]
pub fn is_unsettled(view: &View, node: NodeId) -> bool {
    let mut volumes = view.named_of(NamedKind::Volume, "").filter_map(|named| named.content.volume());
    volumes.any(|volume| volume.is_missing && volume.node == Some(node)) || view.tasks_on_node(node).any(|it| awaits_generation(view, it))
}

fn awaits_generation(view: &View, task: &Task) -> bool {
    task.status.state == TaskState::Starting && required_by(view, task).values().any(Option::is_none)
}
