//! Models the leader's cleanup after volume moves, which rolls back abandoned moves and deletes
//! stale copies.
//!
//! Each round takes its actions from the state at its start, and performs them one at a time.

use std::collections::VecDeque;

use cluster_types::{Change, Entry, EntryMode, NamedId, NamedKind, NamedStep, NodeId, NodeState, RequestId, VolumeStep, bug};

use super::Waits;
use super::errands::Caller;
use super::moves::volume;
use crate::context::Context;
use crate::errand::{Deed, Word};
use crate::event::Event;
use crate::manager::Manager;

/// The delay before retrying after a failed action.
const AGAIN: u64 = 2_000;

/// The state of the cleanup.
#[derive(Default)]
pub(super) struct Tidy {
    /// The remaining actions of this round.
    chores: VecDeque<Chore>,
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
    Rests,
    /// A round is scheduled.
    Wakes,
    Works,
}

enum Chore {
    TakeBack(NamedId, RequestId),
    Delete(NamedId, String, NodeId),
}

impl Tidy {
    /// Returns whether there is nothing to do.
    pub(super) fn rests(&self) -> bool {
        self.state == State::Rests
    }
}

impl Manager {
    /// Schedules a round, because a volume has changed or a term has started.
    pub(crate) fn wake_tidy(&mut self, context: &mut Context) {
        let Some(leader) = &mut self.leader else { return };
        leader.tidy.is_stale = true;
        if leader.tidy.state == State::Rests {
            self.tidy_within(0..=20, context);
        }
    }

    fn tidy_within(&mut self, millis: std::ops::RangeInclusive<u64>, context: &mut Context) {
        let Some(leader) = &mut self.leader else { return };
        leader.tidy.state = State::Wakes;
        context.soon(millis, Event::Tidy { manager: self.id, life: self.life, lead: leader.number });
    }

    /// Starts a round.
    pub(crate) fn tidy(&mut self, lead: u64, context: &mut Context) {
        let view = self.state.view();
        let Some(leader) = self.leader.as_mut().filter(|leader| leader.number == lead) else { return };
        let mut chores = VecDeque::new();
        for named in view.named_of(NamedKind::Volume, "") {
            let Some(volume) = volume(named) else { continue };
            match &volume.moving {
                Some(moving) => chores.push_back(Chore::TakeBack(named.id, moving.id)),
                None => chores.extend(volume.remains.iter().map(|node| Chore::Delete(named.id, named.name.clone(), *node))),
            }
        }
        leader.tidy = Tidy { chores, is_tidy: true, is_stale: false, state: State::Works };
        self.next_chore(context);
    }

    fn next_chore(&mut self, context: &mut Context) {
        let view = self.state.view();
        let Some(leader) = &mut self.leader else { return };
        let tidy = &mut leader.tidy;
        let Some(chore) = tidy.chores.front() else {
            tidy.state = State::Rests;
            return match (tidy.is_tidy, tidy.is_stale) {
                (false, _) => self.tidy_within(AGAIN..=AGAIN, context),
                (true, true) => self.tidy_within(0..=5, context),
                (true, false) => {}
            };
        };
        match chore {
            Chore::TakeBack(volume, id) => {
                tidy.is_tidy = false;
                let step = Change::Named(*volume, NamedStep::Move(VolumeStep::Stay(*id)));
                if leader.moves.contains_key(id) || bug!(MoveNeverTakenBack) {
                    self.end_chore(true, context)
                } else {
                    self.clear(step, context)
                }
            }
            Chore::Delete(volume, name, node) => {
                let (deed, node, gone) =
                    (Deed::Delete(name.clone()), *node, Change::Named(*volume, NamedStep::Move(VolumeStep::Clear(*node))));
                match view.node(node).map(|node| node.status.state) {
                    None => self.clear(gone, context),
                    Some(NodeState::Ready) if self.summon(node, deed, Caller::Tidy, context).is_ok() => {}
                    Some(_) => self.end_chore(false, context),
                }
            }
        }
    }

    /// Handles a node's response to the deletion of a stale copy.
    pub(super) fn tidied(&mut self, word: Word, context: &mut Context) {
        match (word, self.leader.as_ref().and_then(|leader| leader.tidy.chores.front())) {
            (Word::Done, Some(Chore::Delete(volume, _, node))) => {
                let gone = Change::Named(*volume, NamedStep::Move(VolumeStep::Clear(*node)));
                self.clear(gone, context);
            }
            (Word::Failed(_) | Word::Gone, _) => self.end_chore(false, context),
            _ => {}
        }
    }

    fn clear(&mut self, change: Change, context: &mut Context) {
        let entry = Entry { request: context.chance.id(), at: self.now(context), mode: EntryMode::Each, changes: vec![change] };
        match self.propose(entry, context) {
            Some(index) => self.wait_for(index, Waits::Tidy, context),
            None => self.end_chore(false, context),
        }
    }

    /// Records the result of the current action and starts the next.
    pub(super) fn end_chore(&mut self, is_done: bool, context: &mut Context) {
        let Some(leader) = &mut self.leader else { return };
        leader.tidy.chores.pop_front();
        leader.tidy.is_tidy &= is_done;
        self.next_chore(context);
    }
}
