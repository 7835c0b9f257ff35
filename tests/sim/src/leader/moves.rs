//! Models how the leader moves volumes: it stops their tasks, copies the data between nodes and
//! records the new location.
//!
//! The move runs one step at a time. The client, the leader or a node can fail between any two
//! steps.

use std::sync::Arc;

use cluster_decide::volume_move::obstacle;
use cluster_state::View;
use cluster_types::{Change, Entry, EntryMode, Named, NamedStep, NodeId, NodeState, RequestId, Volume, VolumeMove, VolumeStep, bug};

use super::errands::Caller;
use super::{Waits, answer};
use crate::client::{Answer, Origin};
use crate::context::Context;
use crate::errand::{Deed, Errand, Word};
use crate::event::Event;
use crate::manager::Manager;

/// The interval at which a move rechecks the state.
const LOOK: u64 = 200;
/// The time within which a node must delete the stale copy from an earlier move.
const CLEARING: u64 = 20_000;

/// A volume move in progress.
pub(super) struct Move {
    pub(super) origin: Origin,
    volumes: Vec<Arc<Named>>,
    to: NodeId,
    stage: Stage,
    /// The time of the next check for a lost node.
    looks_at: u64,
    /// The entry that recorded the volumes' new location.
    arrived: Option<(u64, RequestId)>,
}

/// The stage of a move.
enum Stage {
    /// Waiting, until this deadline, for the destination to delete a stale copy.
    Clears(u64),
    /// Checking that the destination has no untracked data for the volume at this index.
    Looks(usize),
    Leaves,
    /// Waiting for the tasks to stop.
    Stops,
    /// Copying the volume at this index, through this relay connection.
    Copies(usize, Errand),
    Arrives,
    /// Rolling back, for this reason.
    Stays(String),
}

impl Manager {
    /// Validates a move and starts it.
    pub(super) fn begin_move(&mut self, origin: Origin, (names, to): (&[String], NodeId), context: &mut Context) {
        let (now, view) = (self.now(context), self.state.view());
        let found: Option<Vec<Arc<Named>>> = names.iter().map(|name| view.volumes_named(name).next().cloned()).collect();
        let (Some(volumes), Some(node)) = (found, view.node(to)) else {
            return answer(origin, Answer::Refused("there is no such volume or node".to_owned()), context);
        };
        if let Some(found) = obstacle(&view, now, &volumes, node) {
            return answer(origin, Answer::Refused(found.why), context);
        }
        let Some(leader) = &mut self.leader else { return };
        let id = context.chance.id();
        let stage = Stage::Clears(context.now + CLEARING);
        leader.moves.insert(id, Move { origin, volumes, to, stage, looks_at: 0, arrived: None });
        self.look_again(id, 1..=50, context);
    }

    fn look_again(&self, id: RequestId, millis: std::ops::RangeInclusive<u64>, context: &mut Context) {
        if let Some(leader) = &self.leader {
            context.soon(millis, Event::Move { manager: self.id, life: self.life, lead: leader.number, id });
        }
    }

    /// Polls a move that is waiting for a change in the state.
    pub(crate) fn look_at_move(&mut self, lead: u64, id: RequestId, context: &mut Context) {
        let view = self.state.view();
        let Some(leader) = self.leader.as_mut().filter(|leader| leader.number == lead) else { return };
        let Some(job) = leader.moves.get_mut(&id) else { return };
        match job.stage {
            Stage::Clears(until) if job.finds_remains(&view) => {
                if context.now > until {
                    return self.take_back(id, "the old copy is not deleted", context);
                }
            }
            Stage::Clears(_) => return self.look_for_data(id, 0, context),
            Stage::Stops if !job.is_used(&view) || bug!(MoveWaitsForNobody) => return self.bring(id, 0, context),
            Stage::Stops | Stage::Copies(..) if context.now >= job.looks_at => {
                job.looks_at = context.now + LOOK;
                if job.is_lost(&view) {
                    return self.take_back(id, "a node is down", context);
                }
            }
            Stage::Stops | Stage::Copies(..) => {}
            Stage::Looks(_) | Stage::Leaves | Stage::Arrives | Stage::Stays(_) => return,
        }
        self.look_again(id, LOOK / 2..=LOOK, context);
    }

    /// Checks that the destination has no data under the volume's name, because the cleanup after a
    /// failed move would delete it.
    fn look_for_data(&mut self, id: RequestId, place: usize, context: &mut Context) {
        let Some(job) = self.leader.as_mut().and_then(|leader| leader.moves.get_mut(&id)) else { return };
        let Some(named) = job.volumes.get(place) else { return self.leave_home(id, context) };
        job.stage = Stage::Looks(place);
        let (to, deed) = (job.to, Deed::Misses(named.name.clone()));
        if let Err(reason) = self.summon(to, deed, Caller::Look(id), context) {
            self.take_back(id, &reason, context);
        }
    }

    /// Handles the destination's response to that check.
    pub(super) fn looked(&mut self, id: RequestId, word: Word, context: &mut Context) {
        let Some(job) = self.leader.as_ref().and_then(|leader| leader.moves.get(&id)) else { return };
        let Stage::Looks(place) = job.stage else { return };
        match word {
            Word::Done => self.look_for_data(id, place + 1, context),
            Word::Failed(reason) => self.take_back(id, &reason, context),
            Word::Gone => self.take_back(id, "its node is gone", context),
            Word::Comes | Word::Begins | Word::Data(_) => {}
        }
    }

    /// Marks the volumes as moving. After that, no task can use them and no client can remove them.
    fn leave_home(&mut self, id: RequestId, context: &mut Context) {
        let Some(leader) = &mut self.leader else { return };
        let Some(job) = leader.moves.get_mut(&id) else { return };
        if !leader.removals.is_empty() {
            return self.take_back(id, "a volume is being removed", context);
        }
        job.stage = Stage::Leaves;
        let to = job.to;
        self.step_move(id, &VolumeStep::Leave(VolumeMove { id, to }), context);
    }

    /// Proposes the step for all volumes in one atomic entry.
    fn step_move(&mut self, id: RequestId, step: &VolumeStep, context: &mut Context) {
        let at = self.now(context);
        let Some(job) = self.leader.as_ref().and_then(|leader| leader.moves.get(&id)) else { return };
        let changes = job.volumes.iter().map(|named| Change::Named(named.id, NamedStep::Move(step.clone()))).collect();
        let entry = Entry { request: context.chance.id(), at, mode: EntryMode::Atomic, changes };
        let request = entry.request;
        match self.propose(entry, context) {
            Some(index) => self.wait_for(index, Waits::Move(id, request), context),
            None => self.stepped(id, Err("another manager leads".to_owned()), context),
        }
    }

    /// Handles a step that was applied, was rejected or has an unknown outcome.
    pub(super) fn stepped(&mut self, id: RequestId, step: Result<(u64, RequestId), String>, context: &mut Context) {
        let Some(job) = self.leader.as_mut().and_then(|leader| leader.moves.get_mut(&id)) else { return };
        match (&job.stage, step) {
            (Stage::Stays(_), _) => self.end_move(id, context),
            (Stage::Leaves, Ok(_)) => {
                job.stage = Stage::Stops;
                self.look_again(id, 0..=LOOK, context);
            }
            (Stage::Arrives, Ok(entry)) => {
                job.arrived = Some(entry);
                self.end_move(id, context);
            }
            (_, Ok(_)) => {}
            (_, Err(reason)) => self.take_back(id, &reason, context),
        }
    }

    /// Starts copying the volume at index `place`, or records the new location if all volumes have
    /// been copied.
    fn bring(&mut self, id: RequestId, place: usize, context: &mut Context) {
        let Some(job) = self.leader.as_mut().and_then(|leader| leader.moves.get_mut(&id)) else { return };
        let Some(named) = job.volumes.get(place) else {
            job.stage = Stage::Arrives;
            return self.step_move(id, &VolumeStep::Arrive(id), context);
        };
        let (to, deed) = (job.to, Deed::Import(named.name.clone()));
        match self.summon(to, deed, Caller::Import(id), context) {
            Err(reason) => self.take_back(id, &reason, context),
            Ok(errand) => {
                if let Some(job) = self.leader.as_mut().and_then(|leader| leader.moves.get_mut(&id)) {
                    job.stage = Stage::Copies(place, errand);
                }
                if place == 0 {
                    self.look_again(id, 0..=LOOK, context);
                }
            }
        }
    }

    /// Handles a message from the destination node.
    pub(super) fn taken(&mut self, id: RequestId, errand: Errand, word: Word, context: &mut Context) {
        let view = self.state.view();
        let Some(job) = self.leader.as_ref().and_then(|leader| leader.moves.get(&id)) else { return };
        let Stage::Copies(place, _) = job.stage else { return };
        let Some((named, from)) = job.volumes.get(place).and_then(|named| Some((named, home(&view, named)?))) else { return };
        match word {
            Word::Comes => {
                let deed = Deed::Export(named.name.clone());
                if let Err(reason) = self.summon(from, deed, Caller::Export(id), context) {
                    self.take_back(id, &reason, context);
                }
            }
            Word::Done => self.bring(id, place + 1, context),
            Word::Failed(reason) => self.take_back(id, &reason, context),
            Word::Gone => self.take_back(id, &format!("the node of errand {errand} is gone"), context),
            Word::Begins | Word::Data(_) => {}
        }
    }

    /// Handles a message from the source node, and forwards its data to the destination.
    pub(super) fn given(&mut self, id: RequestId, word: Word, context: &mut Context) {
        let Some(job) = self.leader.as_ref().and_then(|leader| leader.moves.get(&id)) else { return };
        let Stage::Copies(_, errand) = job.stage else { return };
        match word {
            Word::Data(_) => {
                self.dismiss_all(|by| by == Caller::Export(id), context);
                context.tell_errand(errand, true, word);
            }
            Word::Failed(reason) => self.take_back(id, &reason, context),
            Word::Gone => self.take_back(id, "the node that has the data is gone", context),
            Word::Comes | Word::Begins | Word::Done => {}
        }
    }

    /// Rolls back a move. The cleanup handles whatever cannot be rolled back now.
    pub(super) fn take_back(&mut self, id: RequestId, reason: &str, context: &mut Context) {
        self.dismiss_all(|by| [Caller::Look(id), Caller::Import(id), Caller::Export(id)].contains(&by), context);
        let Some(leader) = &mut self.leader else { return };
        let Some(job) = leader.moves.get_mut(&id) else { return };
        context.say(&format!("a move of {} is taken back: {reason}", job.names()));
        job.stage = Stage::Stays(reason.to_owned());
        leader.waiters.retain(|_, waiter| !matches!(waiter.who, Waits::Move(of, _) if of == id));
        self.step_move(id, &VolumeStep::Stay(id), context);
    }

    /// Reports the result to the client. The move may have succeeded even though a rollback was
    /// attempted.
    fn end_move(&mut self, id: RequestId, context: &mut Context) {
        let view = self.state.view();
        let Some(job) = self.leader.as_mut().and_then(|leader| leader.moves.remove(&id)) else { return };
        let is_there = |named: &Arc<Named>| home(&view, named) == Some(job.to);
        match job.stage {
            Stage::Stays(reason) if !job.volumes.iter().all(is_there) => answer(job.origin, Answer::Refused(reason), context),
            _ => {
                context.say(&format!("{} moved", job.names()));
                answer(job.origin, Answer::Moved(job.arrived), context);
            }
        }
    }

    /// Aborts the moves of a client that has disconnected.
    pub(crate) fn hang_up(&mut self, client: usize, attempt: u64, context: &mut Context) {
        let moves = self.leader.iter().flat_map(|leader| &leader.moves);
        let his = |job: &Move| (job.origin.client, job.origin.attempt) == (client, attempt) && !matches!(job.stage, Stage::Stays(_));
        let his: Vec<RequestId> = moves.filter(|(_, job)| his(job)).map(|(id, _)| *id).collect();
        his.into_iter().for_each(|id| self.take_back(id, "nobody waits for it", context));
    }
}

impl Move {
    /// Returns whether the destination still has a stale copy from an earlier move.
    fn finds_remains(&self, view: &View) -> bool {
        let remains =
            |named: &Arc<Named>| view.named(named.id).and_then(|named| volume(named)).is_some_and(|it| it.remains.contains(&self.to));
        self.volumes.iter().any(remains)
    }

    fn is_used(&self, view: &View) -> bool {
        self.volumes.iter().any(|named| view.volume_user(named.id).is_some())
    }

    /// Returns whether a source node or the destination is down.
    fn is_lost(&self, view: &View) -> bool {
        let homes = self.volumes.iter().filter_map(|named| home(view, named));
        homes.chain([self.to]).any(|id| view.node(id).is_none_or(|node| node.status.state == NodeState::Down))
    }

    /// Returns whether the first step is being proposed. No volume may be removed during that time.
    pub(super) fn is_leaving(&self) -> bool {
        matches!(self.stage, Stage::Leaves)
    }

    fn names(&self) -> String {
        self.volumes.iter().map(|named| named.name.as_str()).collect::<Vec<_>>().join(" and ")
    }
}

/// Returns the volume's current node. Another move may have finished since this one was validated.
fn home(view: &View, named: &Named) -> Option<NodeId> {
    volume(view.named(named.id)?)?.node
}

pub(super) fn volume(named: &Named) -> Option<&Volume> {
    named.content.volume()
}
