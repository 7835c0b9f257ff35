//! Models how the leader asks nodes for their volume directories, and keeps the state in agreement
//! with them. The decisions are the real ones.

use std::collections::BTreeMap;

use cluster_decide::storage::volume::inventory::{expectations, reconcile};
use cluster_decide::storage::volume::surveys::{affected_nodes, is_unsettled, nodes_with_data};
use cluster_state::View;
use cluster_types::{Entry, EntryMode, Event, NamedId, NamedKind, NodeId, NodeState, Version, bug};

use super::WaiterKind;
use super::relay::RelayOwner;
use crate::context::Context;
use crate::manager::Manager;
use crate::relay::{RelayMessage, VolumeAction};

/// The delay after a change, in which further changes can join the same request.
const GATHERING_DELAY_MS: u64 = 100;
/// The delay before a node is asked again while data is missing, or after a failure.
const RETRY_DELAY_MS: u64 = 2_000;
/// The interval at which the nodes that have volumes are asked without a cause.
const ROUTINE_INTERVAL_MS: u64 = 60_000;

/// The leader's requests for inventories.
#[derive(Default)]
pub(super) struct Surveys {
    /// When each node is asked next.
    due: BTreeMap<NodeId, u64>,
    running: BTreeMap<NodeId, Stage>,
    /// The time of the next routine round, or `None` before the first round of a term.
    routine: Option<u64>,
}

enum Stage {
    /// Waiting for the response, with what the state expected when the node was asked.
    Asking(Vec<(NamedId, Version)>),
    /// Waiting for this many entries.
    Proposing(usize),
}

impl Surveys {
    /// A node whose volume is missing is asked until an operator acts, as after a removal that a leader did not finish.
    pub(super) fn is_idle(&self, view: &View) -> bool {
        let volumes = || view.named_of(NamedKind::Volume, "").filter_map(|named| named.content.volume());
        self.running.is_empty() && self.due.keys().all(|node| volumes().any(|volume| volume.is_missing && volume.node == Some(*node)))
    }

    fn schedule(&mut self, node: NodeId, at: u64) {
        self.due.entry(node).and_modify(|due| *due = at.min(*due)).or_insert(at);
    }

    /// Schedules a request to a node that has opened a session, because it may have booted with other disks.
    pub(super) fn connected(&mut self, node: NodeId, now: u64) {
        if !bug!(ReconnectUnnoticed) {
            self.schedule(node, now + GATHERING_DELAY_MS);
        }
    }

    /// Schedules requests to the nodes whose directories may have changed, or may have another meaning.
    pub(super) fn note(&mut self, view: &View, events: &[Event], now: u64) {
        events.iter().flat_map(|event| affected_nodes(view, event)).for_each(|node| self.schedule(node, now + GATHERING_DELAY_MS));
    }
}

impl Manager {
    /// Asks the nodes that are due.
    pub(super) fn run_surveys(&mut self, context: &mut Context) {
        let Some(surveys) = self.leader.as_mut().map(|leader| &mut leader.surveys) else { return };
        if surveys.routine.is_none_or(|at| at <= context.now) {
            let view = self.state.view();
            let nodes = if surveys.routine.is_some() { nodes_with_data(&view) } else { view.nodes().map(|node| node.id).collect() };
            nodes.into_iter().for_each(|node| surveys.schedule(node, context.now));
            surveys.routine = Some(context.now + ROUTINE_INTERVAL_MS);
        }
        let due = surveys.due.extract_if(.., |node, at| *at <= context.now && !surveys.running.contains_key(node));
        for (node, _) in due.collect::<Vec<_>>() {
            self.begin_survey(node, context);
        }
    }

    fn begin_survey(&mut self, node: NodeId, context: &mut Context) {
        let view = self.state.view();
        if view.node(node).is_none_or(|node| node.status.state != NodeState::Ready) {
            return;
        }
        let is_asked = self.open_relay(node, VolumeAction::List, RelayOwner::Survey(node), context).is_ok();
        let Some(leader) = &mut self.leader else { return };
        if is_asked {
            leader.surveys.running.insert(node, Stage::Asking(expectations(&view, node)));
        } else {
            leader.surveys.schedule(node, context.now + RETRY_DELAY_MS);
        }
    }

    /// Compares a node's response with the state, unless the state expects something else by now.
    pub(super) fn on_survey_message(&mut self, node: NodeId, message: RelayMessage, context: &mut Context) {
        let (view, at) = (self.state.view(), self.now(context));
        let Some(leader) = self.leader.as_mut().filter(|_| message.is_last()) else { return };
        let is_current = matches!(leader.surveys.running.remove(&node), Some(Stage::Asking(before)) if before == expectations(&view, node));
        // A removal deletes the data first, so until it ends, that data would seem to be missing.
        let is_valid = is_current && leader.removals.is_empty() && !leader.excludes_removals();
        let (RelayMessage::Listed(inventory), true) = (message, is_valid) else {
            return leader.surveys.schedule(node, context.now + RETRY_DELAY_MS);
        };
        if is_unsettled(&view, node) {
            leader.surveys.schedule(node, context.now + RETRY_DELAY_MS);
        }
        let groups = reconcile(&view, at, context.chance.next_u64().into(), node, &inventory);
        leader.surveys.running.extend((!groups.is_empty()).then_some((node, Stage::Proposing(groups.len()))));
        for changes in groups {
            match self.propose(Entry { request: context.chance.id(), at, mode: EntryMode::Atomic, changes }, context) {
                Some(index) => self.wait_for(index, WaiterKind::Survey(node), context),
                None => self.survey_stepped(node, false, context),
            }
        }
    }

    /// Handles an entry that was applied, was rejected or has an unknown outcome.
    pub(super) fn survey_stepped(&mut self, node: NodeId, is_applied: bool, context: &Context) {
        let Some(surveys) = self.leader.as_mut().map(|leader| &mut leader.surveys) else { return };
        if let Some(Stage::Proposing(count @ 2..)) = surveys.running.remove(&node) {
            surveys.running.insert(node, Stage::Proposing(count - 1));
        }
        if !is_applied {
            surveys.schedule(node, context.now + RETRY_DELAY_MS);
        }
    }
}
