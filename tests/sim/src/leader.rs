//! Models a manager's work as leader: planning, dispatching and serving clients.
//!
//! This mirrors the I/O layer that `cluster-manager` puts around the pure planning code. It runs
//! one step at a time, and leadership can end between any two steps.

mod agenda;
mod alerts;
mod autoscaling;
mod backups;
mod captures;
mod cleanup;
mod control;
mod decide;
mod inventory;
mod moves;
mod previews;
mod relay;
mod reports;
mod restores;
mod routes;
mod session;
mod sessions;

use std::collections::BTreeMap;
use std::sync::Arc;

use cluster_decide::Dirty;
use cluster_decide::networking::network_view::Fabric;
use cluster_decide::services::prefetch::PrefetchPlan;
use cluster_state::Applied;
use cluster_types::{Event as Changed, NamedContent, NodeId, Object, Rejection, RequestId, Timestamp, Version};

use self::captures::Capture;
use self::cleanup::Cleanup;
use self::control::Removal;
pub(crate) use self::control::{resolved, true_blobs, value_changes};
use self::decide::LoopState;
use self::moves::Move;
use self::relay::PendingRelay;
use self::reports::Reports;
use self::restores::Restore;
use self::session::Session;
use self::sessions::NodeSessions;
use crate::client::{Origin, Reply, Request};
use crate::context::Context;
use crate::event::SessionId;
use crate::manager::{Manager, PROPOSAL_TIMEOUT_MS};
use crate::relay::RelayId;

/// A gap between ticks that is longer than this indicates a stall. The real leader uses the same
/// value.
const STALL_THRESHOLD_MS: u64 = 800;

/// The leader's in-memory state, which lasts for one term.
pub(crate) struct Leader {
    /// Distinguishes this period of leadership from the manager's earlier ones.
    pub(crate) number: u64,
    pub(crate) term: u64,
    pub(crate) incarnation: u64,
    /// The start of the current period without a stall, and the time of the last tick.
    listening: (Timestamp, Timestamp),
    deciding: LoopState,
    /// The virtual time at which the leader loop next wakes.
    wake: Option<u64>,
    /// The events that the leader loop has not processed yet.
    feed: Vec<Changed>,
    /// The events that have not been applied to the network view builder yet.
    noted: Vec<Changed>,
    noted_index: Version,
    fabric: Option<(Fabric, Version)>,
    /// The images that nodes should prefetch. Computed on first use.
    ahead: Option<PrefetchPlan>,
    reports: Reports,
    nodes: BTreeMap<NodeId, NodeSessions>,
    sessions: BTreeMap<SessionId, Session>,
    /// The sessions that are delaying the stop of tasks, with the view version that all nodes had
    /// applied at the last check.
    holding: BTreeMap<SessionId, Version>,
    waiters: BTreeMap<u64, Waiter>,
    /// The relay requests in progress.
    called: BTreeMap<RelayId, PendingRelay>,
    /// The volume removals in progress, by client.
    removals: BTreeMap<usize, Removal>,
    /// The volume moves in progress.
    moves: BTreeMap<RequestId, Move>,
    /// The backups in progress.
    captures: BTreeMap<RequestId, Capture>,
    restores: BTreeMap<RequestId, Restore>,
    /// The virtual time at which the agenda of backups is next computed.
    next_agenda: u64,
    surveys: inventory::Surveys,
    tidy: Cleanup,
    alerting: alerts::Alerting,
    autoscaling: autoscaling::Autoscaling,
    /// The time of the next review of releases.
    next_review: u64,
    /// The log index of the current or most recent deployment.
    deploys: Option<u64>,
}

/// A party that is waiting for an entry to be applied.
struct Waiter {
    since: u64,
    who: WaiterKind,
}

enum WaiterKind {
    Decider,
    Reports,
    Client(Origin),
    /// A volume move, with the entry's idempotency key.
    Move(RequestId, RequestId),
    /// A restore, with the entry's idempotency key.
    Restore(RequestId, RequestId),
    Capture(RequestId),
    Survey(NodeId),
    Cleanup,
    /// A client whose deployment is planned once the entry is applied.
    QueuedDeploy(Origin, Arc<Request>),
}

impl Leader {
    pub(crate) fn new(number: u64, term: u64, incarnation: u64, since: Timestamp) -> Self {
        Self {
            number,
            term,
            incarnation,
            listening: (since, since),
            deciding: LoopState::Idle(Dirty::all()),
            wake: None,
            feed: Vec::new(),
            noted: Vec::new(),
            noted_index: Version(0),
            fabric: None,
            ahead: None,
            reports: Reports::default(),
            nodes: BTreeMap::new(),
            sessions: BTreeMap::new(),
            holding: BTreeMap::new(),
            waiters: BTreeMap::new(),
            called: BTreeMap::new(),
            removals: BTreeMap::new(),
            moves: BTreeMap::new(),
            captures: BTreeMap::new(),
            restores: BTreeMap::new(),
            next_agenda: 0,
            surveys: inventory::Surveys::default(),
            tidy: Cleanup::default(),
            alerting: alerts::Alerting::default(),
            autoscaling: autoscaling::Autoscaling::default(),
            next_review: 0,
            deploys: None,
        }
    }

    /// Records a tick at `now`, and returns the time since which the leader has run without a
    /// stall.
    fn listening_since(&mut self, now: Timestamp) -> Timestamp {
        let (since, last) = self.listening;
        let stalled = now.0.saturating_sub(last.0) > STALL_THRESHOLD_MS;
        self.listening = (if stalled { now } else { since }, now.max(last));
        self.listening.0
    }

    /// Returns the number of queued items, for the check on queue sizes.
    pub(crate) fn queue_len(&self) -> usize {
        self.feed.len() + self.noted.len() + self.waiters.len() + self.reports.len()
    }

    /// Returns whether a move or a restore is in a step during which no volume may be removed.
    fn excludes_removals(&self) -> bool {
        self.moves.values().any(Move::is_starting) || self.restores.values().any(Restore::excludes_removals)
    }

    /// Returns whether no work is in progress.
    pub(crate) fn is_idle(&self, view: &cluster_state::View) -> bool {
        let has_callers = !self.called.is_empty() || !self.moves.is_empty() || !self.restores.is_empty() || !self.tidy.is_idle();
        !has_callers
            && self.surveys.is_idle(view)
            && self.waiters.is_empty()
            && self.feed.is_empty()
            && matches!(self.deciding, LoopState::Idle(_))
            && self.reports.len() == 0
    }
}

impl Manager {
    /// Records a tick, and times out proposals, idle sessions and relay requests.
    pub(crate) fn lead_tick(&mut self, context: &mut Context) {
        let now = self.now(context);
        let Some(leader) = &mut self.leader else { return };
        leader.listening_since(now);
        let late: Vec<u64> =
            leader.waiters.iter().filter(|(_, waiter)| context.now > waiter.since + PROPOSAL_TIMEOUT_MS).map(|(index, _)| *index).collect();
        for index in late {
            self.proposal_failed(index, context);
        }
        self.end_idle_sessions(context);
        self.time_out_relays(context);
        self.poll_captures(context);
        self.poll_restores(context);
        self.run_agenda(context);
        self.run_surveys(context);
        self.watch_decider(context);
        self.run_alerting(context);
        self.run_autoscaling(context);
        self.expire_previews(context);
    }

    /// Handles an entry that was applied while this manager is the leader.
    pub(crate) fn on_applied(&mut self, index: u64, applied: Applied, context: &mut Context) {
        let Some(leader) = &mut self.leader else { return };
        leader.feed.extend(applied.events.iter().cloned());
        leader.surveys.note(&self.state.view(), &applied.events, context.now);
        leader.noted_index = applied.index;
        if leader.fabric.is_some() {
            leader.noted.extend(applied.events.iter().cloned());
        }
        let waiter = leader.waiters.remove(&index);
        if !leader.feed.is_empty() {
            self.wake_decider(8, context);
        }
        self.route(&applied, context);
        if applied.events.iter().any(is_volume) {
            self.wake_cleanup(context);
        }
        match waiter.map(|waiter| waiter.who) {
            Some(WaiterKind::Decider) => self.proposed(index, true, context),
            Some(WaiterKind::Reports) => self.flushed(index, true, context),
            Some(WaiterKind::Client(origin)) => self.reply(origin, outcome(index, &applied.outcomes), context),
            Some(WaiterKind::Move(id, entry)) => {
                let step = rejection_reason(&applied.outcomes).map_or(Ok((index, entry)), Err);
                self.stepped(id, step, context);
            }
            Some(WaiterKind::Restore(id, entry)) => {
                self.restore_stepped(id, rejection_reason(&applied.outcomes).map_or(Ok((index, entry)), Err), context);
            }
            Some(WaiterKind::Capture(id)) => self.end_capture(id, rejection_reason(&applied.outcomes).map_or(Ok(index), Err), context),
            Some(WaiterKind::Survey(node)) => self.survey_stepped(node, rejection_reason(&applied.outcomes).is_none(), context),
            Some(WaiterKind::Cleanup) => self.end_cleanup_action(true, context),
            Some(WaiterKind::QueuedDeploy(origin, request)) => self.deploy(origin, &request, context),
            None => {}
        }
    }

    fn proposal_failed(&mut self, index: u64, context: &mut Context) {
        let Some(waiter) = self.leader.as_mut().and_then(|leader| leader.waiters.remove(&index)) else { return };
        match waiter.who {
            WaiterKind::Decider => self.proposed(index, false, context),
            WaiterKind::Reports => self.flushed(index, false, context),
            WaiterKind::Client(origin) | WaiterKind::QueuedDeploy(origin, _) => self.reply(origin, Reply::Unknown, context),
            WaiterKind::Move(id, _) => self.stepped(id, Err("it is not known whether the managers have it".to_owned()), context),
            WaiterKind::Restore(id, _) => self.end_restore(id, Err("it is not known whether the managers have it"), context),
            WaiterKind::Capture(id) => self.end_capture(id, Err("it is not known whether the managers have it".to_owned()), context),
            WaiterKind::Survey(node) => self.survey_stepped(node, false, context),
            WaiterKind::Cleanup => self.end_cleanup_action(false, context),
        }
    }

    /// Sends the result of a request to its client.
    fn reply(&mut self, origin: Origin, what: Reply, context: &mut Context) {
        if let Some(leader) = &mut self.leader {
            leader.removals.remove(&origin.client);
        }
        send_reply(origin, what, context);
    }

    fn wait_for(&mut self, index: u64, who: WaiterKind, context: &Context) {
        if let Some(leader) = &mut self.leader {
            leader.waiters.insert(index, Waiter { since: context.now, who });
        }
    }

    /// Ends leadership. Sessions are closed, and waiting clients are told that the outcome is
    /// unknown.
    pub(crate) fn end_lead(&mut self, context: &mut Context) {
        self.close_relays(|_| true, context);
        let Some(leader) = self.leader.take() else { return };
        for waiter in leader.waiters.into_values() {
            if let WaiterKind::Client(origin) | WaiterKind::QueuedDeploy(origin, _) = waiter.who {
                send_reply(origin, Reply::Unknown, context);
            }
        }
        leader.moves.into_values().for_each(|job| send_reply(job.origin, Reply::Unknown, context));
        let origins = leader.restores.values().map(|job| job.origin).chain(leader.captures.values().map(|job| job.origin));
        origins.flatten().for_each(|origin| send_reply(origin, Reply::Unknown, context));
        for (stream, session) in leader.sessions {
            context.send_to_agent(stream, session.stamp, crate::link::ManagerItem::NotLeading(None));
        }
    }
}

fn outcome(index: u64, outcomes: &[Result<(), Rejection>]) -> Reply {
    rejection_reason(outcomes).map_or(Reply::Done(index), Reply::Refused)
}

/// Returns the reason that an entry was rejected, if it was.
fn rejection_reason(outcomes: &[Result<(), Rejection>]) -> Option<String> {
    let refused = outcomes.iter().filter_map(|outcome| outcome.as_ref().err());
    refused.min_by_key(|rejection| **rejection == Rejection::Aborted).map(ToString::to_string)
}

fn is_volume(event: &Changed) -> bool {
    matches!(&event.object, Object::Named(named) if matches!(named.content, NamedContent::Volume(_)))
}

fn send_reply(origin: Origin, answer: Reply, context: &mut Context) {
    let millis = context.chance.within(0..=3);
    context.after(millis, crate::event::Event::Reply { client: origin.client, attempt: origin.attempt, answer });
}
