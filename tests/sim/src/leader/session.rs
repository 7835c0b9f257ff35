//! Models one session of the dispatcher: it tracks what the agent has been sent, and sends the
//! difference to the current state.

use std::collections::{BTreeMap, BTreeSet};

use cluster_decide::admission::Arrival;
use cluster_decide::ahead::Ahead;
use cluster_decide::network_view::Fabric;
use cluster_decide::progress::Progress;
use cluster_decide::{assignment, drain, values};
use cluster_state::View;
use cluster_types::{
    Assignments, Delivery, ImageAhead, Items, NodeId, NodeValue, SessionStamp, TaskAssignment, TaskId, TaskState, Timestamp, Version,
    ViewItems, ViewKey,
};

use crate::context::Context;
use crate::event::Stream;
use crate::link::DownItem;
use crate::manager::Manager;

/// The leader's state for one agent session.
pub(super) struct Session {
    pub(super) node: NodeId,
    pub(super) arrival: Arrival,
    pub(super) stamp: SessionStamp,
    pub(super) heard: Timestamp,
    sent: Option<Assignments>,
    /// The secrets and configs that were sent.
    given: Option<Items<NodeValue>>,
    /// The image prefetches that were sent.
    ahead: Option<Items<ImageAhead>>,
    pub(super) shown: Shown,
    pub(super) progress: Progress,
    pub(super) received: u64,
    pub(super) committed: u64,
    pub(super) is_woken: bool,
}

/// The network view that was sent to the node.
#[derive(Default)]
pub(super) struct Shown {
    items: Option<ViewItems>,
    looked: Version,
    /// The deadline after which tasks are stopped even if nodes have not acknowledged the view.
    pub(super) due: Option<Timestamp>,
}

impl Session {
    pub(super) fn new(node: NodeId, arrival: Arrival, stamp: SessionStamp, heard: Timestamp) -> Self {
        Self {
            node,
            arrival,
            stamp,
            heard,
            sent: None,
            given: None,
            ahead: None,
            shown: Shown::default(),
            progress: Progress::default(),
            received: 0,
            committed: 0,
            is_woken: false,
        }
    }

    /// Returns whether the node has been sent all networks of a new task.
    fn shows_networks(&self, assignment: &TaskAssignment) -> bool {
        let Some(shown) = self.shown.items.as_ref().filter(|shown| shown.contains_key(&ViewKey::Own)) else { return true };
        assignment.addresses.iter().all(|has| shown.contains_key(&ViewKey::Network(has.network)))
    }
}

impl Manager {
    /// Sends the node whatever has changed: first the network view, then the tasks.
    pub(crate) fn look(&mut self, stream: Stream, context: &mut Context) {
        let (now, grace, view) = (self.now(context), self.grace(), self.state.view());
        let Some(leader) = &mut self.leader else { return };
        let Some(session) = leader.sessions.get_mut(&stream) else { return };
        session.is_woken = false;
        let node = session.node;
        if view.node(node).is_none() {
            context.say_down(stream, session.stamp, DownItem::Removed);
            return self.forget(node, context);
        }
        leader.follow(&view);
        self.show(stream, &view, context);
        let Some(leader) = &mut self.leader else { return };
        let held = leader.held(stream, node, &view, (now, grace));
        let Some(session) = leader.sessions.get_mut(&stream) else { return };
        let mut wanted = assignment::wanted(&view, node, &held);
        if let Some(sent) = &session.sent {
            wanted.retain(|task, assignment| sent.contains_key(task) || session.shows_networks(assignment));
        }
        let given = Delivery::next(&mut session.given, values::wanted(&view, node, &wanted));
        if !given.is_empty() {
            context.watch.given(node, &given, &view);
            context.say_down(stream, session.stamp, DownItem::Values(given));
        }
        let delivery = Delivery::next(&mut session.sent, wanted);
        if !delivery.is_empty() {
            session.stamp.sequence += 1;
            context.watch.assigned(node, &delivery, &view, (now, grace));
            context.say_down(stream, session.stamp, DownItem::Assignments(delivery));
        }
        let wanted = leader.ahead.get_or_insert_with(|| Ahead::of(&view)).wanted(node);
        let delivery = Delivery::next(&mut session.ahead, wanted);
        if !delivery.is_empty() {
            context.watch.told_ahead(node, &delivery, &view);
            context.say_down(stream, session.stamp, DownItem::Ahead(delivery));
        }
    }

    /// Sends the network view or the changes to it.
    fn show(&mut self, stream: Stream, view: &View, context: &mut Context) {
        let Some(leader) = &mut self.leader else { return };
        let Some((fabric, index)) = &leader.fabric else { return };
        let Some(session) = leader.sessions.get_mut(&stream) else { return };
        let index = *index;
        if session.shown.items.is_some() && index <= session.shown.looked {
            return;
        }
        let wanted = fabric.wanted(view, session.node);
        session.shown.looked = index;
        let delivery = Delivery::next(&mut session.shown.items, wanted);
        let sends = !delivery.is_empty();
        let before = session.progress.applied();
        session.progress.look(index, sends);
        let is_further = session.progress.applied() > before;
        if sends {
            context.say_down(stream, session.stamp, DownItem::Network(index, delivery));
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
                    fabric.follow(view, &noted);
                }
                *index = (*index).max(self.noted_index);
            }
        }
    }

    /// Returns the node's tasks that must not be told to stop yet.
    fn held(&mut self, stream: Stream, node: NodeId, view: &View, (now, grace): (Timestamp, std::time::Duration)) -> BTreeSet<TaskId> {
        let drains = view.tasks_on_node(node).any(|task| task.status.state == TaskState::Running && !task.is_wanted());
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
