//! Models how the dispatcher wakes the sessions that an event affects.

use std::collections::BTreeSet;

use cluster_decide::networking::network_view::{self, AffectedNodes};
use cluster_decide::nodes::{assignment, versioned_files};
use cluster_state::Applied;
use cluster_types::{Change, Event, EventKind, NodeId, NodeState, NodeStatus, NodeStep, Object, TaskState};

use crate::context::Context;
use crate::event::SessionId;
use crate::manager::Manager;

impl Manager {
    /// Processes the events of an entry.
    pub(super) fn route(&mut self, applied: &Applied, context: &mut Context) {
        if applied.events.is_empty() {
            return;
        }
        let mut wake = BTreeSet::new();
        let view = self.state.view();
        for event in &applied.events {
            wake.extend(versioned_files::affected_node(event, &view));
            wake.extend(assignment::affected_nodes(event));
            match (&event.object, event.kind) {
                (Object::Node(node), EventKind::Removed) => self.forget(node.id, context),
                (Object::Node(node), EventKind::Created | EventKind::Updated) => {
                    wake.insert(node.id);
                    self.correct_node_status(node.id, &node.status, context);
                }
                _ => {}
            }
        }
        if let Some(ahead) = self.leader.as_mut().and_then(|leader| leader.ahead.as_mut()) {
            wake.extend(ahead.apply_events(&view, &applied.events));
        }
        let all = self.add_view_changes(&applied.events, &mut wake);
        let Some(leader) = &self.leader else { return };
        let is_concerned = |node: &NodeId| all || wake.contains(node);
        let streams: Vec<SessionId> =
            leader.sessions.iter().filter(|(_, session)| is_concerned(&session.node)).map(|(stream, _)| *stream).collect();
        streams.into_iter().for_each(|stream| self.wake_session(stream, context));
    }

    /// Adds the nodes whose network views may have changed. Returns `true` if all sessions must be
    /// woken, because every view may have changed or a task is draining.
    fn add_view_changes(&self, events: &[Event], nodes: &mut BTreeSet<NodeId>) -> bool {
        match network_view::affected_nodes(events, &self.state.view()) {
            AffectedNodes::All => return true,
            AffectedNodes::Nodes(concerned) => nodes.extend(concerned),
        }
        events.iter().any(is_draining)
    }

    /// Marks a node ready again if it was marked down just as it reconnected.
    fn correct_node_status(&mut self, node: NodeId, status: &NodeStatus, context: &mut Context) {
        let has_session = self.leader.as_ref().is_some_and(|leader| leader.nodes.get(&node).is_some_and(|node| node.open.is_some()));
        if status.state == NodeState::Ready || !has_session {
            return;
        }
        let since = self.now(context);
        let status =
            NodeStatus { state: NodeState::Ready, message: "its session is open".to_owned(), since, restarting: false, ..status.clone() };
        self.report_node(Change::Node(node, NodeStep::Status(status)), context);
    }
}

fn is_draining(event: &Event) -> bool {
    event.after().and_then(Object::task).is_some_and(|task| task.status.state == TaskState::Running && !task.should_run())
}
