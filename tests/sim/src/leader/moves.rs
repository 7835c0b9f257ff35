//! Models how the leader moves volumes: it stops their tasks, copies the data between nodes and
//! records the new location.
//!
//! The move runs one step at a time. The client, the leader or a node can fail between any two
//! steps.

use std::sync::Arc;

use cluster_decide::queries::volumes::step;
use cluster_decide::storage::volume::moves::find_blocker;
use cluster_state::View;
use cluster_types::{Change, Entry, EntryMode, Named, NodeId, NodeState, RequestId, Volume, VolumeMove, VolumeStep, bug};

use super::relay::RelayOwner;
use super::{WaiterKind, send_reply};
use crate::client::{Origin, Reply};
use crate::context::Context;
use crate::event::Event;
use crate::manager::Manager;
use crate::relay::{RelayId, RelayMessage, VolumeAction};

/// The interval at which a move rechecks the state.
const POLL_INTERVAL_MS: u64 = 200;
/// The time within which a node must delete the stale copy from an earlier move.
const STALE_COPY_TIMEOUT_MS: u64 = 20_000;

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
    DeletingStaleCopy(u64),
    /// Checking that the destination has no untracked data for the volume at this index.
    CheckingDestination(usize),
    Starting,
    /// Waiting for the tasks to stop.
    StoppingTasks,
    /// Copying the volume at this index, through this relay connection.
    Copying(usize, RelayId),
    /// Waiting for the destination to confirm that it has the copies.
    Confirming,
    Committing,
    /// Rolling back, for this reason.
    RollingBack(String),
}

impl Manager {
    /// Validates a move and starts it.
    pub(super) fn begin_move(&mut self, origin: Origin, (names, to): (&[String], NodeId), context: &mut Context) {
        let (now, view) = (self.now(context), self.state.view());
        let found: Option<Vec<Arc<Named>>> = names.iter().map(|name| view.volumes_named(name).next().cloned()).collect();
        let (Some(volumes), Some(node)) = (found, view.node(to)) else {
            return send_reply(origin, Reply::Refused("there is no such volume or node".to_owned()), context);
        };
        if let Some(found) = find_blocker(&view, now, &volumes, node) {
            return send_reply(origin, Reply::Refused(found.why), context);
        }
        let Some(leader) = &mut self.leader else { return };
        let id = context.chance.id();
        let stage = Stage::DeletingStaleCopy(context.now + STALE_COPY_TIMEOUT_MS);
        leader.moves.insert(id, Move { origin, volumes, to, stage, looks_at: 0, arrived: None });
        self.schedule_move_poll(id, 1..=50, context);
    }

    fn schedule_move_poll(&self, id: RequestId, millis: std::ops::RangeInclusive<u64>, context: &mut Context) {
        if let Some(leader) = &self.leader {
            context.after_random(millis, Event::Move { manager: self.id, life: self.life, lead: leader.number, id });
        }
    }

    /// Polls a move that is waiting for a change in the state.
    pub(crate) fn poll_move(&mut self, lead: u64, id: RequestId, context: &mut Context) {
        let view = self.state.view();
        let Some(leader) = self.leader.as_mut().filter(|leader| leader.number == lead) else { return };
        let Some(job) = leader.moves.get_mut(&id) else { return };
        match job.stage {
            Stage::DeletingStaleCopy(until) if job.has_stale_copy(&view) => {
                if context.now > until {
                    return self.abort_move(id, "the old copy is not deleted", context);
                }
            }
            Stage::DeletingStaleCopy(_) => return self.check_destination(id, 0, context),
            Stage::StoppingTasks if !job.is_used(&view) || bug!(MoveWaitsForNobody) => return self.copy_volume(id, 0, context),
            Stage::StoppingTasks | Stage::Copying(..) if context.now >= job.looks_at => {
                job.looks_at = context.now + POLL_INTERVAL_MS;
                if job.is_lost(&view) {
                    return self.abort_move(id, "a node is down", context);
                }
            }
            Stage::StoppingTasks | Stage::Copying(..) => {}
            Stage::CheckingDestination(_) | Stage::Starting | Stage::Confirming | Stage::Committing | Stage::RollingBack(_) => return,
        }
        self.schedule_move_poll(id, POLL_INTERVAL_MS / 2..=POLL_INTERVAL_MS, context);
    }

    /// Checks that the destination has no data under the volume's name, because the cleanup after a
    /// failed move would delete it.
    fn check_destination(&mut self, id: RequestId, place: usize, context: &mut Context) {
        let Some(job) = self.leader.as_mut().and_then(|leader| leader.moves.get_mut(&id)) else { return };
        let Some(named) = job.volumes.get(place) else { return self.mark_moving(id, context) };
        job.stage = Stage::CheckingDestination(place);
        let (to, action) = (job.to, VolumeAction::CheckAbsent(named.name.clone()));
        if let Err(reason) = self.open_relay(to, action, RelayOwner::CheckAbsent(id), context) {
            self.abort_move(id, &reason, context);
        }
    }

    /// Handles the destination's response to that check.
    pub(super) fn on_destination_checked(&mut self, id: RequestId, word: RelayMessage, context: &mut Context) {
        let Some(job) = self.leader.as_ref().and_then(|leader| leader.moves.get(&id)) else { return };
        let Stage::CheckingDestination(place) = job.stage else { return };
        match word {
            RelayMessage::Done => self.check_destination(id, place + 1, context),
            RelayMessage::Failed(reason) => self.abort_move(id, &reason, context),
            RelayMessage::Disconnected => self.abort_move(id, "its node is gone", context),
            _ => {}
        }
    }

    /// Marks the volumes as moving. After that, no task can use them and no client can remove them.
    fn mark_moving(&mut self, id: RequestId, context: &mut Context) {
        let Some(leader) = &mut self.leader else { return };
        let Some(job) = leader.moves.get_mut(&id) else { return };
        if !leader.removals.is_empty() {
            return self.abort_move(id, "a volume is being removed", context);
        }
        job.stage = Stage::Starting;
        let to = job.to;
        self.step_move(id, &VolumeStep::Leave(VolumeMove { id, to, is_restore: false }), context);
    }

    /// Proposes the step for all volumes in one atomic entry.
    fn step_move(&mut self, id: RequestId, next: &VolumeStep, context: &mut Context) {
        let Some(job) = self.leader.as_ref().and_then(|leader| leader.moves.get(&id)) else { return };
        let changes = job.volumes.iter().map(|named| step(named.id, next.clone())).collect();
        self.propose_for_move(id, changes, context);
    }

    fn propose_for_move(&mut self, id: RequestId, changes: Vec<Change>, context: &mut Context) {
        let entry = Entry { request: context.chance.id(), at: self.now(context), mode: EntryMode::Atomic, changes };
        let request = entry.request;
        match self.propose(entry, context) {
            Some(index) => self.wait_for(index, WaiterKind::Move(id, request), context),
            None => self.stepped(id, Err("another manager leads".to_owned()), context),
        }
    }

    /// Handles a step that was applied, was rejected or has an unknown outcome.
    pub(super) fn stepped(&mut self, id: RequestId, step: Result<(u64, RequestId), String>, context: &mut Context) {
        let Some(job) = self.leader.as_mut().and_then(|leader| leader.moves.get_mut(&id)) else { return };
        match (&job.stage, step) {
            (Stage::RollingBack(_), _) => self.end_move(id, context),
            (Stage::Starting, Ok(_)) => {
                job.stage = Stage::StoppingTasks;
                self.schedule_move_poll(id, 0..=POLL_INTERVAL_MS, context);
            }
            (Stage::Committing, Ok(entry)) => {
                job.arrived = Some(entry);
                self.end_move(id, context);
            }
            (_, Ok(_)) => {}
            (_, Err(reason)) => self.abort_move(id, &reason, context),
        }
    }

    /// Starts copying the volume at index `place`, or asks the destination for its directories if all
    /// volumes have been copied.
    fn copy_volume(&mut self, id: RequestId, place: usize, context: &mut Context) {
        let Some(job) = self.leader.as_mut().and_then(|leader| leader.moves.get_mut(&id)) else { return };
        let Some(named) = job.volumes.get(place) else {
            job.stage = Stage::Confirming;
            let to = job.to;
            if let Err(reason) = self.open_relay(to, VolumeAction::List, RelayOwner::Confirm(id), context) {
                self.abort_move(id, &reason, context);
            }
            return;
        };
        let (to, action) = (job.to, VolumeAction::Import(named.name.clone()));
        match self.open_relay(to, action, RelayOwner::Import(id), context) {
            Err(reason) => self.abort_move(id, &reason, context),
            Ok(relay_id) => {
                if let Some(job) = self.leader.as_mut().and_then(|leader| leader.moves.get_mut(&id)) {
                    job.stage = Stage::Copying(place, relay_id);
                }
                if place == 0 {
                    self.schedule_move_poll(id, 0..=POLL_INTERVAL_MS, context);
                }
            }
        }
    }

    /// Records the new location and the new generations, if the destination has all copies.
    pub(super) fn on_copies_listed(&mut self, id: RequestId, word: RelayMessage, context: &mut Context) {
        let Some(job) = self.leader.as_mut().and_then(|leader| leader.moves.get_mut(&id)).filter(|_| word.is_last()) else { return };
        let RelayMessage::Listed(inventory) = word else { return self.abort_move(id, "the destination does not respond", context) };
        let arrive = |named: &Arc<Named>| {
            let identify = VolumeStep::Identify(Some(inventory.generation(&named.name)?));
            Some([step(named.id, VolumeStep::Arrive(id)), step(named.id, identify)])
        };
        let Some(changes) = job.volumes.iter().map(arrive).collect::<Option<Vec<_>>>() else {
            return self.abort_move(id, "the destination no longer has the data", context);
        };
        job.stage = Stage::Committing;
        self.propose_for_move(id, changes.concat(), context);
    }

    /// Handles a message from the destination node.
    pub(super) fn on_import_message(&mut self, id: RequestId, relay_id: RelayId, word: RelayMessage, context: &mut Context) {
        let view = self.state.view();
        let Some(job) = self.leader.as_ref().and_then(|leader| leader.moves.get(&id)) else { return };
        let Stage::Copying(place, _) = job.stage else { return };
        let Some((named, from)) = job.volumes.get(place).and_then(|named| Some((named, volume_node(&view, named)?))) else { return };
        match word {
            RelayMessage::Connected => {
                let generation = view.named(named.id).and_then(|named| volume(named)?.generation);
                let action = VolumeAction::Export((named.name.clone(), generation.filter(|_| !bug!(MoveSourceUnchecked))));
                if let Err(reason) = self.open_relay(from, action, RelayOwner::Export(id), context) {
                    self.abort_move(id, &reason, context);
                }
            }
            RelayMessage::Done => self.copy_volume(id, place + 1, context),
            RelayMessage::Failed(reason) => self.abort_move(id, &reason, context),
            RelayMessage::Disconnected => self.abort_move(id, &format!("the node of relay {relay_id} is gone"), context),
            _ => {}
        }
    }

    /// Handles a message from the source node, and forwards its data to the destination.
    pub(super) fn on_export_message(&mut self, id: RequestId, word: RelayMessage, context: &mut Context) {
        let Some(job) = self.leader.as_ref().and_then(|leader| leader.moves.get(&id)) else { return };
        let Stage::Copying(_, relay_id) = job.stage else { return };
        match word {
            RelayMessage::Data(_) => {
                self.close_relays(|by| by == RelayOwner::Export(id), context);
                context.send_relay(relay_id, true, word);
            }
            RelayMessage::Failed(reason) => self.abort_move(id, &reason, context),
            RelayMessage::Disconnected => self.abort_move(id, "the node that has the data is gone", context),
            _ => {}
        }
    }

    /// Rolls back a move. The cleanup handles whatever cannot be rolled back now.
    pub(super) fn abort_move(&mut self, id: RequestId, reason: &str, context: &mut Context) {
        let owners = [RelayOwner::CheckAbsent, RelayOwner::Import, RelayOwner::Export, RelayOwner::Confirm].map(|owner| owner(id));
        self.close_relays(|by| owners.contains(&by), context);
        let Some(leader) = &mut self.leader else { return };
        let Some(job) = leader.moves.get_mut(&id) else { return };
        context.log(&format!("a move of {} is taken back: {reason}", job.names()));
        job.stage = Stage::RollingBack(reason.to_owned());
        leader.waiters.retain(|_, waiter| !matches!(waiter.who, WaiterKind::Move(of, _) if of == id));
        self.step_move(id, &VolumeStep::Stay(id), context);
    }

    /// Reports the result to the client. The move may have succeeded even though a rollback was
    /// attempted.
    fn end_move(&mut self, id: RequestId, context: &mut Context) {
        let view = self.state.view();
        let Some(job) = self.leader.as_mut().and_then(|leader| leader.moves.remove(&id)) else { return };
        let is_there = |named: &Arc<Named>| volume_node(&view, named) == Some(job.to);
        match job.stage {
            Stage::RollingBack(reason) if !job.volumes.iter().all(is_there) => send_reply(job.origin, Reply::Refused(reason), context),
            _ => {
                context.log(&format!("{} moved", job.names()));
                send_reply(job.origin, Reply::Moved(job.arrived), context);
            }
        }
    }

    /// Aborts the moves and restores of a client that has disconnected.
    pub(crate) fn hang_up(&mut self, client: usize, attempt: u64, context: &mut Context) {
        let mut restores = self.leader.iter().flat_map(|leader| &leader.restores);
        if let Some((&id, _)) =
            restores.find(|(_, job)| job.origin.is_some_and(|origin| (origin.client, origin.attempt) == (client, attempt)))
        {
            self.end_restore(id, Err("nobody waits for it"), context);
        }
        let moves = self.leader.iter().flat_map(|leader| &leader.moves);
        let his = |job: &Move| (job.origin.client, job.origin.attempt) == (client, attempt) && !matches!(job.stage, Stage::RollingBack(_));
        let his: Vec<RequestId> = moves.filter(|(_, job)| his(job)).map(|(id, _)| *id).collect();
        his.into_iter().for_each(|id| self.abort_move(id, "nobody waits for it", context));
    }
}

impl Move {
    /// Returns whether the destination still has a stale copy from an earlier move.
    fn has_stale_copy(&self, view: &View) -> bool {
        let remains =
            |named: &Arc<Named>| view.named(named.id).and_then(|named| volume(named)).is_some_and(|it| it.remains.contains(&self.to));
        self.volumes.iter().any(remains)
    }

    fn is_used(&self, view: &View) -> bool {
        self.volumes.iter().any(|named| view.volume_user(named.id).is_some())
    }

    /// Returns whether a source node or the destination is down.
    fn is_lost(&self, view: &View) -> bool {
        let homes = self.volumes.iter().filter_map(|named| volume_node(view, named));
        homes.chain([self.to]).any(|id| view.node(id).is_none_or(|node| node.status.state == NodeState::Down))
    }

    /// Returns whether the first step is being proposed. No volume may be removed during that time.
    pub(super) fn is_starting(&self) -> bool {
        matches!(self.stage, Stage::Starting)
    }

    fn names(&self) -> String {
        self.volumes.iter().map(|named| named.name.as_str()).collect::<Vec<_>>().join(" and ")
    }
}

/// Returns the volume's current node. Another move may have finished since this one was validated.
fn volume_node(view: &View, named: &Named) -> Option<NodeId> {
    volume(view.named(named.id)?)?.node
}

pub(super) fn volume(named: &Named) -> Option<&Volume> {
    named.content.volume()
}
