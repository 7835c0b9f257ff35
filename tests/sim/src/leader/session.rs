//! Models one session of the dispatcher: it tracks what the agent has been sent, and sends the
//! difference to the current state.

use std::collections::{BTreeMap, BTreeSet};

use cluster_decide::networking::drain;
use cluster_decide::networking::network_view::Fabric;
use cluster_decide::networking::view_acks::ViewAcks;
use cluster_decide::nodes::admission::AgentInstance;
use cluster_decide::nodes::{assignment, versioned_files};
use cluster_decide::services::prefetch::PrefetchPlan;
use cluster_state::View;
use cluster_types::{
    Assignments, FileContent, ImagePrefetch, NodeId, SessionStamp, SyncSet, SyncUpdate, TaskAssignment, TaskId, TaskState, Timestamp,
    Version, ViewItems, ViewKey,
};

use crate::context::Context;
use crate::event::SessionId;
use crate::link::ManagerItem;
use crate::manager::Manager;

/// The leader's state for one agent session.
pub(super) struct Session {
    pub(super) node: NodeId,
    pub(super) arrival: AgentInstance,
    pub(super) stamp: SessionStamp,
    pub(super) heard: Timestamp,
    sent: Option<Assignments>,
    /// The secrets and configs that were sent.
    given: Option<SyncSet<FileContent>>,
    /// The image prefetches that were sent.
    ahead: Option<SyncSet<ImagePrefetch>>,
    pub(super) shown: SentView,
    pub(super) progress: ViewAcks,
    pub(super) received: u64,
    pub(super) committed: u64,
    pub(super) is_woken: bool,
}

/// The network view that was sent to the node.
#[derive(Default)]
pub(super) struct SentView {
    items: Option<ViewItems>,
    looked: Version,
    /// The deadline after which tasks are stopped even if nodes have not acknowledged the view.
    pub(super) due: Option<Timestamp>,
}

impl Session {
    pub(super) fn new(node: NodeId, arrival: AgentInstance, stamp: SessionStamp, heard: Timestamp) -> Self {
        Self {
            node,
            arrival,
            stamp,
            heard,
            sent: None,
            given: None,
            ahead: None,
            shown: SentView::default(),
            progress: ViewAcks::default(),
            received: 0,
            committed: 0,
            is_woken: false,
        }
    }

    /// Returns whether the node has been sent all networks of a new task.
    fn has_sent_networks(&self, assignment: &TaskAssignment) -> bool {
        let Some(shown) = self.shown.items.as_ref().filter(|shown| shown.contains_key(&ViewKey::Own)) else { return true };
        assignment.addresses.iter().all(|has| shown.contains_key(&ViewKey::Network(has.network)))
    }
}

impl Manager {
    /// Sends the node whatever has changed: first the network view, then the tasks.
    pub(crate) fn sync_session(&mut self, stream: SessionId, context: &mut Context) {
        let (now, grace, view) = (self.now(context), self.grace(), self.state.view());
        let Some(leader) = &mut self.leader else { return };
        let Some(session) = leader.sessions.get_mut(&stream) else { return };
        session.is_woken = false;
        let node = session.node;
        if view.node(node).is_none() {
            context.send_to_agent(stream, session.stamp, ManagerItem::Removed);
            return self.forget(node, context);
        }
        leader.follow(&view);
        self.send_network_view(stream, &view, context);
        let Some(leader) = &mut self.leader else { return };
        let held = leader.held(stream, node, &view, (now, grace));
        let Some(session) = leader.sessions.get_mut(&stream) else { return };
        let mut wanted = assignment::for_node(&view, node, &held);
        if let Some(sent) = &session.sent {
            wanted.retain(|task, assignment| sent.contains_key(task) || session.has_sent_networks(assignment));
        }
        let given = SyncUpdate::next(&mut session.given, versioned_files::for_node(&view, node, &wanted, &[].into()));
        if !given.is_empty() {
            context.watch.sent_files(node, &given, &view);
            context.send_to_agent(stream, session.stamp, ManagerItem::Files(given));
        }
        let delivery = SyncUpdate::next(&mut session.sent, wanted);
        if !delivery.is_empty() {
            session.stamp.sequence += 1;
            context.watch.assigned(node, &delivery, &view, (now, grace));
            context.send_to_agent(stream, session.stamp, ManagerItem::Assignments(delivery));
        }
        let wanted = leader.ahead.get_or_insert_with(|| PrefetchPlan::of(&view)).images_for(node);
        let delivery = SyncUpdate::next(&mut session.ahead, wanted);
        if !delivery.is_empty() {
            context.watch.sent_prefetches(node, &delivery, &view);
            context.send_to_agent(stream, session.stamp, ManagerItem::Prefetch(delivery));
        }
    }

    /// Sends the network view or the changes to it.
    fn send_network_view(&mut self, stream: SessionId, view: &View, context: &mut Context) {
        let Some(leader) = &mut self.leader else { return };
        let Some((fabric, index)) = &leader.fabric else { return };
        let Some(session) = leader.sessions.get_mut(&stream) else { return };
        let index = *index;
        if session.shown.items.is_some() && index <= session.shown.looked {
            return;
        }
        let wanted = fabric.node_view(view, session.node);
        session.shown.looked = index;
        let delivery = SyncUpdate::next(&mut session.shown.items, wanted);
        let sends = !delivery.is_empty();
        let before = session.progress.applied();
        session.progress.record_evaluation(index, sends);
        let is_further = session.progress.applied() > before;
        if sends {
            context.send_to_agent(stream, session.stamp, ManagerItem::Network(index, delivery));
        }
        if is_further {
            self.wake_holding(context);
        }
    }
}

impl super::Leader {
    /// Applies the pending events to the network view builder.
    fn follow(&mut self, view: &View) {
        let noted = std::mem::take(&mut self.noted);
        match &mut self.fabric {
            None => self.fabric = Some((Fabric::of(view), view.index())),
            Some((fabric, index)) => {
                if !noted.is_empty() {
                    fabric.apply_events(view, &noted);
                }
                *index = (*index).max(self.noted_index);
            }
        }
    }

    /// Returns the node's tasks that must not be told to stop yet.
    fn held(&mut self, stream: SessionId, node: NodeId, view: &View, (now, grace): (Timestamp, std::time::Duration)) -> BTreeSet<TaskId> {
        let drains = view.tasks_on_node(node).any(|task| task.status.state == TaskState::Running && !task.should_run());
        if !drains {
            self.holding.remove(&stream);
            if let Some(session) = self.sessions.get_mut(&stream) {
                session.shown.due = None;
            }
            return BTreeSet::new();
        }
        let applied: BTreeMap<NodeId, Version> = self.sessions.values().map(|session| (session.node, session.progress.applied())).collect();
        self.holding.insert(stream, applied.values().min().copied().unwrap_or_default());
        let traffic = drain::Traffic { leader_since: self.listening.0, applied, ..drain::Traffic::default() };
        let (held, due) = drain::held(view, node, &traffic, now, grace);
        if held.is_empty() {
            self.holding.remove(&stream);
        }
        if let Some(session) = self.sessions.get_mut(&stream) {
            session.shown.due = due.filter(|_| !held.is_empty());
        }
        held
    }
}
