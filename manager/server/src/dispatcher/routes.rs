//! Wakes the sessions that an event concerns, and no others: a thousand sessions look at the state only when something of theirs changed.

use std::collections::BTreeSet;

use cluster_api::pb::manager_message::Item;
use cluster_decide::network_view::{self, Concerned};
use cluster_decide::values;
use cluster_types::{Change, Event, EventKind, ManagerSeat, NodeId, NodeState, NodeStatus, NodeStep, Object, Role, Task, TaskState};

use crate::core::Core;

/// Follows the events of one entry.
pub(crate) fn follow(core: &Core, events: &[Event]) {
    let mut wake = BTreeSet::new();
    if events.iter().any(changes_managers) {
        tell_managers(core);
    }
    let view = core.raft.view();
    for event in events {
        wake.extend(values::concerns(event, &view));
        match (&event.object, event.kind) {
            (Object::Task(task), kind) => wake.extend(concerned(task, event.before.as_ref(), kind)),
            (Object::Node(node), EventKind::Removed) => core.sessions.forget(node.id),
            (Object::Node(node), EventKind::Created | EventKind::Updated) => {
                wake.insert(node.id);
                correct(core, node.id, &node.status);
            }
            _ => {}
        }
    }
    wake.extend(core.ahead().follow(&view, events));
    if shows(core, events, &mut wake) { core.sessions.wake_all() } else { core.sessions.wake(wake) }
}

/// Adds the nodes whose network views may change. Whether it may be those of all nodes, or a task drains: then each session looks, if only
/// to find that its node has it out already.
fn shows(core: &Core, events: &[Event], nodes: &mut BTreeSet<NodeId>) -> bool {
    match network_view::concerns(events, &core.raft.view()) {
        Concerned::All => return true,
        Concerned::Nodes(concerned) => nodes.extend(concerned),
    }
    events.iter().any(is_draining)
}

/// Whether a task runs that is wanted no longer. Each change of it counts: the nodes are to have seen the last one.
fn is_draining(event: &Event) -> bool {
    event.after().and_then(Object::task).is_some_and(|task| task.status.state == TaskState::Running && !task.is_wanted())
}

/// Whether an event changes who is a manager, or where one is reached.
fn changes_managers(event: &Event) -> bool {
    manager(event.after()) != manager(event.before.as_ref())
}

/// The seat of a node that is a manager; one that is new has none yet.
fn manager(object: Option<&Object>) -> Option<Option<&ManagerSeat>> {
    object.and_then(Object::node).filter(|node| node.role() == Role::Manager).map(|node| node.manager.as_ref())
}

/// Says to every node who the managers are now, and where: one that knew only those that are gone would find nobody, and would take a removed
/// one at its word.
fn tell_managers(core: &Core) {
    let welcome = super::welcome(&core.raft.view());
    for handle in core.sessions.nodes().into_iter().filter_map(|node| core.sessions.of(node)) {
        handle.send(Item::Welcome(welcome.clone()));
    }
}

/// The node whose assignments a change of a task changes. A mere report changes none.
fn concerned(task: &Task, before: Option<&Object>, kind: EventKind) -> Option<NodeId> {
    let Some(before) = before.and_then(Object::task).filter(|_| kind == EventKind::Updated) else { return task.node };
    let same = before.node == task.node && before.desired == task.desired && assigned(before) == assigned(task);
    if same { None } else { task.node }
}

/// Whether the scheduler has placed a task: one of a global service has a node before that.
fn assigned(task: &Task) -> bool {
    task.status.state >= cluster_types::TaskState::Assigned
}

/// A node that was called lost just as it came back: its open session says better.
fn correct(core: &Core, node: NodeId, status: &NodeStatus) {
    if status.state == NodeState::Ready || core.sessions.of(node).is_none() {
        return;
    }
    let status = NodeStatus {
        state: NodeState::Ready,
        message: "its session is open".to_owned(),
        since: core.clock.now(),
        restarting: false,
        ..status.clone()
    };
    core.reports.node(Change::Node(node, NodeStep::Status(status)));
}
