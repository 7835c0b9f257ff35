//! Models the leader's cleanup after volume moves and restores. It rolls back abandoned ones, renames
//! restored directories, and deletes scratch volumes and the stale copies whose volumes are confirmed.
//!
//! Each round takes its actions from the state at its start, and performs them one at a time.

use std::collections::VecDeque;
use std::sync::Arc;

use cluster_decide::queries::volumes::node_of;
use cluster_decide::storage::backup::next_renames;
use cluster_decide::storage::volume::generations::deletion;
use cluster_decide::storage::volume::renames::awaits_rename;
use cluster_decide::storage::volume::stale_copies::{Keeper, Presence, may_delete};
use cluster_types::backup::SCRATCH_LABEL;
use cluster_types::volume::{Deletion, VolumeInventory};
use cluster_types::{
    Change, Entry, EntryMode, Named, NamedId, NamedKind, NamedStep, NodeId, NodeState, ObjectKey, PendingRename, RequestId, VolumeStep, bug,
};

use super::WaiterKind;
use super::moves::volume;
use super::relay::RelayOwner;
use crate::context::Context;
use crate::event::Event;
use crate::manager::Manager;
use crate::relay::{RelayMessage, VolumeAction};

/// The delay before retrying after a failed action.
const RETRY_DELAY_MS: u64 = 2_000;

/// The state of the cleanup.
#[derive(Default)]
pub(super) struct Cleanup {
    /// The remaining actions of this round.
    actions: VecDeque<CleanupAction>,
    /// Whether all actions of this round have succeeded so far.
    is_tidy: bool,
    /// Whether a volume has changed since the round started.
    is_stale: bool,
    state: State,
}

#[derive(Default, PartialEq, Eq)]
enum State {
    /// Waiting for a volume to change.
    #[default]
    Idle,
    /// A round is scheduled.
    Scheduled,
    Running,
}

enum CleanupAction {
    AbortMove(NamedId, RequestId),
    /// Asks the volume's own node for its data, before the stale copy on this node is deleted.
    CheckHome(Arc<Named>, NodeId),
    /// Asks the node for its stale copy, given what the volume's own node has.
    CheckCopy(Arc<Named>, NodeId, Presence),
    /// Turns the stale copy into a volume of its own.
    Keep(Arc<Named>, NodeId),
    Delete(Arc<Named>, NodeId),
    Rename(NamedId, String, NodeId, PendingRename),
    /// Commits an empty entry, after which the state includes the last entry of each ended restore.
    Barrier,
    DeleteScratch(NamedId),
}

impl Cleanup {
    /// Returns whether there is nothing to do.
    pub(super) fn is_idle(&self) -> bool {
        self.state == State::Idle
    }
}

impl Manager {
    /// Schedules a round, because a volume has changed or a term has started.
    pub(crate) fn wake_cleanup(&mut self, context: &mut Context) {
        let Some(leader) = &mut self.leader else { return };
        leader.tidy.is_stale = true;
        if leader.tidy.state == State::Idle {
            self.schedule_cleanup(0..=20, context);
        }
    }

    fn schedule_cleanup(&mut self, millis: std::ops::RangeInclusive<u64>, context: &mut Context) {
        let Some(leader) = &mut self.leader else { return };
        leader.tidy.state = State::Scheduled;
        context.after_random(millis, Event::Cleanup { manager: self.id, life: self.life, lead: leader.number });
    }

    /// Starts a round.
    pub(crate) fn run_cleanup(&mut self, lead: u64, context: &mut Context) {
        let view = self.state.view();
        let Some(leader) = self.leader.as_mut().filter(|leader| leader.number == lead) else { return };
        let mut actions = VecDeque::new();
        for named in view.named_of(NamedKind::Volume, "") {
            let Some(volume) = volume(named) else { continue };
            match &volume.moving {
                Some(moving) => actions.push_back(CleanupAction::AbortMove(named.id, moving.id)),
                None => actions.extend(volume.remains.iter().map(|node| CleanupAction::CheckHome(Arc::clone(named), *node))),
            }
        }
        let rename = |(named, node, pending): (&Arc<Named>, _, &PendingRename)| {
            CleanupAction::Rename(named.id, named.name.clone(), node, pending.clone())
        };
        actions.extend(next_renames(&view).into_iter().map(rename));
        let mut is_tidy = true;
        for named in view.named_of(NamedKind::Volume, "") {
            let owner = named.labels.get(SCRATCH_LABEL).and_then(|owner| owner.parse().ok());
            is_tidy &= owner.is_none() && !awaits_rename(&view, named);
            if owner.is_some_and(|owner| !leader.restores.contains_key(&owner)) {
                actions.extend([CleanupAction::Barrier, CleanupAction::DeleteScratch(named.id)]);
            }
        }
        leader.tidy = Cleanup { actions, is_tidy, is_stale: false, state: State::Running };
        self.next_cleanup_action(context);
    }

    fn next_cleanup_action(&mut self, context: &mut Context) {
        let view = self.state.view();
        let Some(leader) = &mut self.leader else { return };
        let tidy = &mut leader.tidy;
        let Some(action) = tidy.actions.front() else {
            tidy.state = State::Idle;
            return match (tidy.is_tidy, tidy.is_stale) {
                (false, _) => self.schedule_cleanup(RETRY_DELAY_MS..=RETRY_DELAY_MS, context),
                (true, true) => self.schedule_cleanup(0..=5, context),
                (true, false) => {}
            };
        };
        match action {
            CleanupAction::AbortMove(_, id) => {
                tidy.is_tidy = false;
                if leader.moves.contains_key(id) || leader.restores.contains_key(id) || bug!(MoveNeverTakenBack) {
                    self.end_cleanup_action(true, context)
                } else {
                    self.record_cleanup(context)
                }
            }
            CleanupAction::Delete(named, node) => {
                let (action, node) = (VolumeAction::Delete(named.name.clone(), deletion(&view, named, *node)), *node);
                self.ask_node(node, action, context);
            }
            CleanupAction::Rename(_, name, node, pending) => {
                let (action, node) = (VolumeAction::Rename(pending.clone(), name.clone()), *node);
                self.ask_node(node, action, context);
            }
            CleanupAction::CheckHome(named, node) => {
                let (named, node) = (Arc::clone(named), *node);
                self.check_home(named, node, context);
            }
            CleanupAction::CheckCopy(_, node, _) => {
                let node = *node;
                self.ask_node(node, VolumeAction::List, context);
            }
            CleanupAction::Barrier | CleanupAction::Keep(..) => self.record_cleanup(context),
            CleanupAction::DeleteScratch(id) => match view.named(*id).and_then(|named| Some((named.name.clone(), volume(named)?.node?))) {
                Some((name, node)) => self.ask_node(node, VolumeAction::Delete(name, Deletion::ByName), context),
                None => self.end_cleanup_action(true, context),
            },
        }
    }

    fn check_home(&mut self, named: Arc<Named>, node: NodeId, context: &mut Context) {
        let view = self.state.view();
        let home = node_of(&named).and_then(|home| view.node(home)).filter(|home| home.status.state != NodeState::Down);
        match (view.node(node).map(|node| node.status.state), home) {
            (None, _) => self.record_cleanup(context),
            (Some(NodeState::Ready), Some(home)) => self.ask_node(home.id, VolumeAction::List, context),
            (Some(NodeState::Ready), None) => self.continue_with(CleanupAction::CheckCopy(named, node, Presence::Unknown), context),
            (Some(_), _) => self.end_cleanup_action(false, context),
        }
    }

    /// Decides the next step for a stale copy from a node's inventory.
    fn on_cleanup_inventory(&mut self, inventory: &VolumeInventory, context: &mut Context) {
        let presence = |is_there| if is_there { Presence::Present } else { Presence::Absent };
        let next = match self.leader.as_ref().and_then(|leader| leader.tidy.actions.front()) {
            Some(CleanupAction::CheckHome(named, node)) => {
                let (expected, actual) = (volume(named).and_then(|volume| volume.generation), inventory.generation(&named.name));
                CleanupAction::CheckCopy(Arc::clone(named), *node, presence(actual.is_some() && expected.or(actual) == actual))
            }
            Some(CleanupAction::CheckCopy(named, node, own))
                if may_delete(named, *node, *own, presence(inventory.generation(&named.name).is_some())) =>
            {
                CleanupAction::Delete(Arc::clone(named), *node)
            }
            Some(CleanupAction::CheckCopy(named, node, _)) => CleanupAction::Keep(Arc::clone(named), *node),
            _ => return,
        };
        self.continue_with(next, context);
    }

    /// Replaces the current action with its next step.
    fn continue_with(&mut self, next: CleanupAction, context: &mut Context) {
        if let Some(current) = self.leader.as_mut().and_then(|leader| leader.tidy.actions.front_mut()) {
            *current = next;
            self.next_cleanup_action(context);
        }
    }

    /// Asks a node to perform the current action. A node that was removed has nothing to do.
    fn ask_node(&mut self, node: NodeId, action: VolumeAction, context: &mut Context) {
        match self.state.view().node(node).map(|node| node.status.state) {
            None if !matches!(action, VolumeAction::Rename(..)) => self.record_cleanup(context),
            Some(NodeState::Ready) if self.open_relay(node, action, RelayOwner::Cleanup, context).is_ok() => {}
            Some(_) | None => self.end_cleanup_action(false, context),
        }
    }

    /// Proposes the change that records the current action.
    fn record_cleanup(&mut self, context: &mut Context) {
        let step = |volume: &NamedId, step| vec![Change::Named(*volume, NamedStep::Move(step))];
        let (view, at) = (self.state.view(), self.now(context));
        let changes = match self.leader.as_ref().and_then(|leader| leader.tidy.actions.front()) {
            Some(CleanupAction::AbortMove(volume, id)) => step(volume, VolumeStep::Stay(*id)),
            Some(CleanupAction::Delete(named, node) | CleanupAction::CheckHome(named, node) | CleanupAction::CheckCopy(named, node, _)) => {
                step(&named.id, VolumeStep::Clear(*node))
            }
            Some(CleanupAction::Keep(named, node)) => Keeper::new(&view, at, context.chance.next_u64().into()).keep(named, *node),
            Some(CleanupAction::Rename(volume, _, _, pending)) => step(volume, VolumeStep::Renamed(pending.clone())),
            Some(CleanupAction::DeleteScratch(volume)) => vec![Change::Remove { key: ObjectKey::Named(*volume), expect: None }],
            Some(CleanupAction::Barrier) | None => Vec::new(),
        };
        let entry = Entry { request: context.chance.id(), at, mode: EntryMode::Atomic, changes };
        match self.propose(entry, context) {
            Some(index) => self.wait_for(index, WaiterKind::Cleanup, context),
            None => self.end_cleanup_action(false, context),
        }
    }

    /// Handles a node's response to the current action.
    pub(super) fn on_cleanup_message(&mut self, word: RelayMessage, context: &mut Context) {
        match word {
            RelayMessage::Done => self.record_cleanup(context),
            RelayMessage::Failed(_) | RelayMessage::Disconnected => self.end_cleanup_action(false, context),
            RelayMessage::Listed(inventory) => self.on_cleanup_inventory(&inventory, context),
            _ => {}
        }
    }

    /// Records the result of the current action and starts the next.
    pub(super) fn end_cleanup_action(&mut self, is_done: bool, context: &mut Context) {
        let Some(leader) = &mut self.leader else { return };
        if matches!(leader.tidy.actions.pop_front(), Some(CleanupAction::Barrier)) && !is_done {
            leader.tidy.actions.pop_front();
        }
        leader.tidy.is_tidy &= is_done;
        self.next_cleanup_action(context);
    }
}
