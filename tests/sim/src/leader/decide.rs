//! Models the leader loop. An event or a timer wakes it; it then runs a planning pass, proposes the
//! plan and repeats.

use std::collections::{BTreeMap, BTreeSet};

use cluster_decide::nodes::liveness;
use cluster_decide::{Dirty, pass};
use cluster_state::EntryBatches;
use cluster_types::{Change, Entry, EntryMode, NodeId, Timestamp};

use super::WaiterKind;
use crate::context::Context;
use crate::event::Event;
use crate::manager::Manager;

/// The longest time that the loop sleeps without an event.
const POLL_INTERVAL_MS: u64 = 30_000;
/// The delay after a failed proposal.
const RETRY_DELAY_MS: u64 = 100;

/// The state of the leader loop.
pub(super) enum LoopState {
    /// Waiting, with the objects that the next pass must examine.
    Idle(Dirty),
    /// Waiting for these entries to be applied. The next pass examines `carry` in addition to the
    /// objects in the events.
    Proposing { entries: BTreeSet<u64>, carry: Dirty, since: u64 },
    /// A plan timed out but may still be applied. Planning is suspended until a later entry has
    /// been applied.
    AwaitingBarrier { since: u64 },
}

/// If the loop is stuck for this long, the leader steps down.
const STUCK_TIMEOUT_MS: u64 = 5_000;

impl Manager {
    /// Schedules the loop to wake within `within` milliseconds.
    pub(crate) fn wake_decider(&mut self, within: u64, context: &mut Context) {
        let Some(leader) = &mut self.leader else { return };
        let at = context.now + context.chance.within(0..=within);
        if leader.wake.is_none_or(|wake| wake > at) {
            leader.wake = Some(at);
            context.queue.push(at, Event::Decide { manager: self.id, life: self.life, lead: leader.number });
        }
    }

    /// Runs one iteration of the loop.
    pub(crate) fn decide(&mut self, lead: u64, context: &mut Context) {
        let now = self.now(context);
        let view = self.state.view();
        let Some(leader) = self.leader.as_mut().filter(|leader| leader.number == lead && leader.wake == Some(context.now)) else { return };
        leader.wake = None;
        if let LoopState::AwaitingBarrier { .. } = leader.deciding {
            return self.propose_barrier(now, context);
        }
        let LoopState::Idle(dirty) = &mut leader.deciding else { return };
        let mut dirty = std::mem::take(dirty);
        let feed = std::mem::take(&mut leader.feed);
        if !cluster_types::bug!(ForgetsEvents) || feed.len() < 4 {
            feed.iter().for_each(|event| dirty.note(event));
        }
        let presence = liveness::Presence {
            leader_since: leader.listening_since(now),
            sessions: leader.last_contacts(),
            grace: liveness::grace(view.node_count()),
            measurements: cluster_decide::base::measurements::Measurements {
                since: leader.listening_since(now),
                heard: Some(leader.last_contacts().into()),
                ..Default::default()
            },
        };
        let seed = context.chance.next_u64();
        let plan = pass(&view, now, seed, &dirty, &presence);
        context.trace.mix(plan.changes.len() as u64);
        context.watch.passes += 1;
        context.watch.decided(&view, &plan, now);
        for note in &plan.notes {
            context.log(&format!("plan: {}: {}", note.about, note.text));
        }
        if plan.changes.is_empty() && plan.transactions.is_empty() {
            leader.deciding = LoopState::Idle(plan.carry);
            let sleep = plan.wake_at.map_or(POLL_INTERVAL_MS, |at| millis(at, now)).min(POLL_INTERVAL_MS);
            let at = context.now + sleep.max(1);
            leader.wake = Some(at);
            context.queue.push(at, Event::Decide { manager: self.id, life: self.life, lead });
            return;
        }
        self.propose_plan((plan.changes, plan.transactions), plan.carry, now, context);
    }

    fn propose_plan(
        &mut self,
        (changes, transactions): (Vec<Change>, Vec<Vec<Change>>),
        carry: Dirty,
        now: Timestamp,
        context: &mut Context,
    ) {
        let mut entries = BTreeSet::new();
        let batches = EntryBatches::split(changes).entries.into_iter().map(|changes| (EntryMode::Each, changes));
        for (mode, changes) in batches.chain(transactions.into_iter().map(|changes| (EntryMode::Atomic, changes))) {
            let entry = Entry { request: context.chance.id(), at: now, mode, changes };
            if let Some(index) = self.propose(entry, context) {
                entries.insert(index);
            }
        }
        let waits: Vec<u64> = entries.iter().copied().collect();
        if let (Some(last), Some(leader)) = (waits.last(), &self.leader) {
            context.watch.proposed(leader.term, self.state.index().0, *last);
        }
        let carry = if cluster_types::bug!(CarryForgotten) { Dirty::default() } else { carry };
        if let Some(leader) = &mut self.leader {
            leader.deciding = LoopState::Proposing { entries, carry, since: context.now };
        }
        for index in waits {
            self.wait_for(index, WaiterKind::Decider, context);
        }
    }

    /// Proposes an empty entry as a barrier after a plan whose outcome is unknown.
    fn propose_barrier(&mut self, now: Timestamp, context: &mut Context) {
        let entry = Entry { request: context.chance.id(), at: now, mode: EntryMode::Each, changes: Vec::new() };
        if let Some(index) = self.propose(entry, context) {
            self.wait_for(index, WaiterKind::Decider, context);
        }
    }

    /// Steps down if the loop is stuck.
    pub(super) fn watch_decider(&mut self, context: &mut Context) {
        let since = match self.leader.as_ref().map(|leader| &leader.deciding) {
            Some(LoopState::Proposing { since, .. } | LoopState::AwaitingBarrier { since }) => *since,
            Some(LoopState::Idle(_)) | None => return,
        };
        if context.now > since + STUCK_TIMEOUT_MS {
            self.step_down(context);
        }
    }

    /// Handles an entry of the plan that was applied or timed out.
    pub(super) fn proposed(&mut self, index: u64, is_applied: bool, context: &mut Context) {
        let Some(leader) = &mut self.leader else { return };
        let (entries, carry, since) = match &mut leader.deciding {
            LoopState::Idle(_) => return,
            LoopState::AwaitingBarrier { .. } if is_applied => {
                leader.deciding = LoopState::Idle(Dirty::all());
                leader.wake = None;
                return self.wake_decider(1, context);
            }
            LoopState::AwaitingBarrier { .. } => return self.wake_decider(RETRY_DELAY_MS, context),
            LoopState::Proposing { entries, carry, since } => (entries, carry, *since),
        };
        entries.remove(&index);
        if !is_applied {
            context.log("the fate of a plan is not known");
            let decides_again = cluster_types::bug!(DecidesAgain);
            leader.deciding = if decides_again { LoopState::Idle(Dirty::all()) } else { LoopState::AwaitingBarrier { since } };
            let at = context.now + RETRY_DELAY_MS;
            leader.wake = Some(at);
            context.queue.push(at, Event::Decide { manager: self.id, life: self.life, lead: leader.number });
        } else if entries.is_empty() {
            leader.deciding = LoopState::Idle(std::mem::take(carry));
            leader.wake = None;
            self.wake_decider(1, context);
        }
    }
}

impl super::Leader {
    /// Returns the time of the last message from each node, whether or not its session is still
    /// open.
    fn last_contacts(&self) -> BTreeMap<NodeId, Timestamp> {
        let heard = |node: &super::NodeSessions| node.open.and_then(|open| self.sessions.get(&open)).map(|it| it.heard).or(node.heard);
        self.nodes.iter().filter_map(|(node, sessions)| Some((*node, heard(sessions)?))).collect()
    }
}

fn millis(at: Timestamp, now: Timestamp) -> u64 {
    at.0.saturating_sub(now.0)
}
