//! Wakes only the sessions that an event affects, so that thousands of sessions do not re-evaluate
//! the state on every change.

use std::collections::BTreeSet;

use cluster_api::pb::manager_message::Item;
use cluster_decide::networking::network_view::{self, AffectedNodes};
use cluster_decide::nodes::{assignment, versioned_files};
use cluster_types::{Change, Event, EventKind, NodeId, NodeState, NodeStatus, NodeStep, Object, RaftMember, Role, TaskState};

use crate::core::Core;

/// Wakes the sessions affected by the events of one entry.
pub(crate) fn route_events(core: &Core, events: &[Event]) {
    let mut wake = BTreeSet::new();
    if events.iter().any(changes_managers) {
        broadcast_managers(core);
    }
    let view = core.raft.view();
    for event in events {
        wake.extend(versioned_files::affected_node(event, &view));
        wake.extend(assignment::affected_nodes(event));
        match (&event.object, event.kind) {
            (Object::Node(node), EventKind::Removed) => core.sessions.remove(node.id),
            (Object::Node(node), EventKind::Created | EventKind::Updated) => {
                wake.insert(node.id);
                correct_node_status(core, node.id, &node.status);
            }
            _ => {}
        }
    }
    wake.extend(core.prefetch().apply_events(&view, events));
    if collect_view_changes(core, events, &mut wake) { core.sessions.wake_all() } else { core.sessions.wake(wake) }
}

/// Adds the nodes whose network views may have changed to `nodes`. Returns true if all sessions
/// must be woken instead. That is the case if all views may have changed, or if a task is draining,
/// because every node must then confirm that it no longer routes to the task.
fn collect_view_changes(core: &Core, events: &[Event], nodes: &mut BTreeSet<NodeId>) -> bool {
    match network_view::affected_nodes(events, &core.raft.view()) {
        AffectedNodes::All => return true,
        AffectedNodes::Nodes(concerned) => nodes.extend(concerned),
    }
    events.iter().any(is_draining)
}

/// Returns whether an event is about a task that is running but should stop. Any change to such a
/// task qualifies, because the nodes must acknowledge the task's latest version before it is
/// stopped.
fn is_draining(event: &Event) -> bool {
    event.after().and_then(Object::task).is_some_and(|task| task.status.state == TaskState::Running && !task.should_run())
}

/// Returns whether an event changes the set of managers or a manager's address.
fn changes_managers(event: &Event) -> bool {
    manager_membership(event.after()) != manager_membership(event.before.as_ref())
}

/// Returns the Raft membership of a manager node. Returns `Some(None)` for a manager that is not a
/// Raft member yet, and `None` for any other object.
fn manager_membership(object: Option<&Object>) -> Option<Option<&RaftMember>> {
    object.and_then(Object::node).filter(|node| node.role() == Role::Manager).map(|node| node.manager.as_ref())
}

/// Sends the current list of managers to every node. A node with an outdated list might find no
/// manager at all, and would still trust a removed one.
fn broadcast_managers(core: &Core) {
    let welcome = super::welcome(&core.raft.view());
    for handle in core.sessions.nodes().into_iter().filter_map(|node| core.sessions.get(node)) {
        handle.send(Item::Welcome(welcome.clone()));
    }
}

/// Marks a node as ready if it has an open session. It may have been marked down just as it
/// reconnected.
fn correct_node_status(core: &Core, node: NodeId, status: &NodeStatus) {
    if status.state == NodeState::Ready {
        return;
    }
    // The stored address may predate the session, and must not replace the one that the session wrote.
    let Some((address, certified)) = core.sessions.get(node).and_then(|session| session.peer.get().cloned()) else { return };
    let status = NodeStatus {
        state: NodeState::Ready,
        message: "connected".to_owned(),
        since: core.clock.now(),
        restarting: false,
        address,
        certified: certified.max(status.certified),
    };
    core.reports.push_change(Change::Node(node, NodeStep::Status(status)));
}
