//! Models the leader's cleanup after volume moves, which rolls back abandoned moves and deletes
//! stale copies.
//!
//! Each round takes its actions from the state at its start, and performs them one at a time.

use std::collections::VecDeque;

use cluster_types::{Change, Entry, EntryMode, NamedId, NamedKind, NamedStep, NodeId, NodeState, RequestId, VolumeStep, bug};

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
    chores: VecDeque<CleanupAction>,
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
    Delete(NamedId, String, NodeId),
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
        let mut chores = VecDeque::new();
        for named in view.named_of(NamedKind::Volume, "") {
            let Some(volume) = volume(named) else { continue };
            match &volume.moving {
                Some(moving) => chores.push_back(CleanupAction::AbortMove(named.id, moving.id)),
                None => chores.extend(volume.remains.iter().map(|node| CleanupAction::Delete(named.id, named.name.clone(), *node))),
            }
        }
        leader.tidy = Cleanup { chores, is_tidy: true, is_stale: false, state: State::Running };
        self.next_cleanup_action(context);
    }

    fn next_cleanup_action(&mut self, context: &mut Context) {
        let view = self.state.view();
        let Some(leader) = &mut self.leader else { return };
        let tidy = &mut leader.tidy;
        let Some(chore) = tidy.chores.front() else {
            tidy.state = State::Idle;
            return match (tidy.is_tidy, tidy.is_stale) {
                (false, _) => self.schedule_cleanup(RETRY_DELAY_MS..=RETRY_DELAY_MS, context),
                (true, true) => self.schedule_cleanup(0..=5, context),
                (true, false) => {}
            };
        };
        match chore {
            CleanupAction::AbortMove(volume, id) => {
                tidy.is_tidy = false;
                let step = Change::Named(*volume, NamedStep::Move(VolumeStep::Stay(*id)));
                if leader.moves.contains_key(id) || bug!(MoveNeverTakenBack) {
                    self.end_cleanup_action(true, context)
                } else {
                    self.clear(step, context)
                }
            }
            CleanupAction::Delete(volume, name, node) => {
                let (deed, node, gone) =
                    (VolumeAction::Delete(name.clone()), *node, Change::Named(*volume, NamedStep::Move(VolumeStep::Clear(*node))));
                match view.node(node).map(|node| node.status.state) {
                    None => self.clear(gone, context),
                    Some(NodeState::Ready) if self.open_relay(node, deed, RelayOwner::Cleanup, context).is_ok() => {}
                    Some(_) => self.end_cleanup_action(false, context),
                }
            }
        }
    }

    /// Handles a node's response to the deletion of a stale copy.
    pub(super) fn on_cleanup_message(&mut self, word: RelayMessage, context: &mut Context) {
        match (word, self.leader.as_ref().and_then(|leader| leader.tidy.chores.front())) {
            (RelayMessage::Done, Some(CleanupAction::Delete(volume, _, node))) => {
                let gone = Change::Named(*volume, NamedStep::Move(VolumeStep::Clear(*node)));
                self.clear(gone, context);
            }
            (RelayMessage::Failed(_) | RelayMessage::Disconnected, _) => self.end_cleanup_action(false, context),
            _ => {}
        }
    }

    fn clear(&mut self, change: Change, context: &mut Context) {
        let entry = Entry { request: context.chance.id(), at: self.now(context), mode: EntryMode::Each, changes: vec![change] };
        match self.propose(entry, context) {
            Some(index) => self.wait_for(index, WaiterKind::Cleanup, context),
            None => self.end_cleanup_action(false, context),
        }
    }

    /// Records the result of the current action and starts the next.
    pub(super) fn end_cleanup_action(&mut self, is_done: bool, context: &mut Context) {
        let Some(leader) = &mut self.leader else { return };
        leader.tidy.chores.pop_front();
        leader.tidy.is_tidy &= is_done;
        self.next_cleanup_action(context);
    }
}
