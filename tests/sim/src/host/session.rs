//! Models the agent's session: it finds the leader, keeps one session open and rejects older
//! leaders.

use std::collections::BTreeMap;

use cluster_task::{Fence, SessionSequence};
use cluster_types::{SessionStamp, SyncUpdate, ViewItem, ViewKey};

use super::Host;
use super::agent::{Connection, OpenSession};
use super::reports::report_delay;
use super::task_store::Record;
use crate::context::Context;
use crate::event::{Event, SessionId};
use crate::link::{AgentMessage, ManagerItem, ManagerMessage};

/// The interval between timer checks.
const TICK_INTERVAL_MS: u64 = 100;
/// The timeout for a manager to open a session.
const OPEN_TIMEOUT_MS: u64 = 1_500;
/// The maximum delay between connection attempts.
const MAX_BACKOFF_MS: u64 = 2_000;
/// The interval between inspections of all containers.
const INSPECT_INTERVAL_MS: u64 = 60_000;
/// The number of consecutive responses that must report the node as removed.
const REMOVAL_CONFIRMATIONS: u32 = 3;

impl Host {
    pub(crate) fn tick(&mut self, context: &mut Context) {
        context.after(TICK_INTERVAL_MS, Event::AgentTick { host: self.index, life: self.life });
        let now = context.now;
        let Some(agent) = &mut self.agent else { return };
        if now >= agent.survey_at {
            agent.survey_at = now + INSPECT_INTERVAL_MS;
            agent.held.values_mut().for_each(|held| held.stale = true);
            agent.ready.extend(agent.held.keys());
            self.wake_worker(context);
        }
        let Some(agent) = &mut self.agent else { return };
        match &mut agent.link {
            Connection::Backoff(until) if now >= *until => self.connect(context),
            Connection::Connecting { until, .. } if now >= *until => self.close_session("no answer", context),
            Connection::Open(open) if now >= open.silent_at => self.close_session("the manager is silent", context),
            Connection::Open(open) if now >= open.beat_at => {
                open.beat_at = now + open.period;
                let stream = open.stream;
                context.send_to_manager(stream, AgentMessage::Heartbeat);
            }
            Connection::Backoff(_) | Connection::Connecting { .. } | Connection::Open(_) => {}
        }
        self.wake_due(context);
    }

    fn connect(&mut self, context: &mut Context) {
        let managers = self.managers;
        let (node, boot, description) = (self.node, self.boot, self.description.clone());
        let Some(agent) = &mut self.agent else { return };
        let manager = agent.named.take().unwrap_or_else(|| context.chance.index(managers));
        let stream = context.links.open(self.index, manager);
        agent.link = Connection::Connecting { stream, until: context.now + OPEN_TIMEOUT_MS };
        context.send_to_manager(stream, AgentMessage::Hello { node, nonce: agent.nonce, boot, description: Box::new(description) });
    }

    /// Closes the session, or aborts the attempt to open one.
    pub(super) fn close_session(&mut self, why: &str, context: &mut Context) {
        let Some(agent) = &mut self.agent else { return };
        let Some(stream) = agent.stream() else { return };
        if agent.is_in_session() {
            context.log(&format!("host {} leaves session {stream}: {why}", self.index));
        }
        context.send_to_manager(stream, AgentMessage::Closed);
        context.links.close(stream);
        let pause = if agent.named.is_some() && agent.failures < 3 { 0 } else { (50 << agent.failures.min(6)).min(MAX_BACKOFF_MS) };
        agent.failures += 1;
        agent.link = Connection::Backoff(context.now + context.chance.within(pause / 2..=pause));
    }

    /// Handles a message from a manager.
    pub(crate) fn on_message(&mut self, stream: SessionId, message: &ManagerMessage, context: &mut Context) {
        let Some(agent) = &mut self.agent else { return };
        if agent.stream() != Some(stream) {
            return;
        }
        match message.item {
            ManagerItem::NotLeading(leader) => {
                agent.named = leader;
                return self.close_session("it does not lead", context);
            }
            ManagerItem::Removed => return self.removed(context),
            ManagerItem::Closed => return self.close_session("the manager closed it", context),
            _ => {}
        }
        if let Err(refused) = self.check_stamp(stream, message, context) {
            return self.close_session(&refused, context);
        }
        let now = context.now;
        let Some(agent) = &mut self.agent else { return };
        let Some(open) = agent.open() else { return };
        open.silent_at = now + silence_millis(open.period);
        match &message.item {
            ManagerItem::Welcome(period) | ManagerItem::Heartbeat(period) => {
                open.period = *period;
                open.silent_at = now + silence_millis(*period);
            }
            ManagerItem::Files(delivery) => delivery.apply(&mut agent.values),
            ManagerItem::Prefetch(delivery) => delivery.apply(&mut agent.ahead),
            ManagerItem::ConnectBack(relay_id) => self.connect_back(*relay_id, context),
            ManagerItem::Assignments(delivery) => self.assign(delivery, message.stamp, context),
            ManagerItem::Network(version, delivery) => {
                agent.views.push((*version, delivery.clone()));
                self.schedule_view(context);
            }
            ManagerItem::Committed(count) => agent.reports.committed(*count),
            ManagerItem::NotLeading(_) | ManagerItem::Removed | ManagerItem::Closed => {}
        }
    }

    /// Checks a message's session stamp. The first message opens the session.
    fn check_stamp(&mut self, stream: SessionId, message: &ManagerMessage, context: &mut Context) -> Result<(), String> {
        let Some(agent) = &mut self.agent else { return Ok(()) };
        let stamp = message.stamp;
        match (&mut agent.link, &message.item) {
            (Connection::Connecting { .. }, ManagerItem::Welcome(period)) => {
                let sequence = SessionSequence::begin(&mut agent.fence, stamp).map_err(|refused| refused.to_string())?;
                let period = *period;
                agent.link = Connection::Open(OpenSession {
                    stream,
                    sequence,
                    period,
                    silent_at: context.now + silence_millis(period),
                    beat_at: context.now + period,
                });
                self.opened(stamp, context);
                Ok(())
            }
            (Connection::Open(open), ManagerItem::Assignments(_)) => open.sequence.advance(stamp).map_err(|refused| refused.to_string()),
            (Connection::Open(open), _) => open.sequence.check(stamp).map_err(|refused| refused.to_string()),
            (Connection::Connecting { .. } | Connection::Backoff(_), _) => Err("the first message is no welcome".to_owned()),
        }
    }

    fn opened(&mut self, stamp: SessionStamp, context: &mut Context) {
        let Some(agent) = &mut self.agent else { return };
        agent.failures = 0;
        agent.removals = 0;
        agent.named = None;
        agent.reports.restart();
        agent.viewed = None;
        agent.views.clear();
        let fence = Fence { incarnation: stamp.incarnation, term: stamp.term };
        agent.unsaved.push(Record::Fence(fence));
        agent.unsaved_matters = true;
        if stamp.incarnation > agent.incarnation {
            agent.incarnation = stamp.incarnation;
            agent.held.iter().for_each(|(task, held)| agent.reports.put(*task, &held.memory.status));
        }
        self.wake_worker(context);
        self.report_within(cluster_types::TaskState::Running, context);
    }

    /// Handles a leader's response that the node was removed. After enough such responses, stops
    /// all containers.
    fn removed(&mut self, context: &mut Context) {
        let Some(agent) = &mut self.agent else { return };
        agent.removals += 1;
        if agent.removals >= REMOVAL_CONFIRMATIONS {
            self.view.clear();
            agent.values.clear();
            agent.ahead.clear();
            let stamp = SessionStamp { incarnation: agent.fence.incarnation, term: agent.fence.term, sequence: 0 };
            self.assign(&SyncUpdate::full(&BTreeMap::new()), stamp, context);
        }
        self.close_session("the node was removed", context);
    }

    /// Schedules applying the next pending network view.
    fn schedule_view(&mut self, context: &mut Context) {
        let millis = self.operation_delay(1..=12, context);
        context.after(millis, Event::ViewApplied { host: self.index, life: self.life });
    }

    /// Applies and acknowledges the oldest pending network view.
    pub(crate) fn apply_view(&mut self, context: &mut Context) {
        let Some(agent) = &mut self.agent else { return };
        if agent.views.is_empty() {
            return;
        }
        let (version, delivery) = agent.views.remove(0);
        delivery.apply(&mut self.view);
        agent.viewed = Some(version);
        context.trace.mix(version.0);
        let stage = if let Some(ViewItem::Own(own)) = self.view.get(&ViewKey::Own).map(AsRef::as_ref) { own.overlay } else { None };
        context.watch.overlay.applied(self.node, stage);
        if let Some(open) = agent.open() {
            let stream = open.stream;
            context.send_to_manager(stream, AgentMessage::Applied(version));
            if let Some(stage) = stage {
                context.send_to_manager(stream, AgentMessage::OverlayStage(stage.number));
            }
        }
    }

    /// Schedules a report after the delay that applies to a task in `state`.
    pub(super) fn report_within(&mut self, state: cluster_types::TaskState, context: &mut Context) {
        let Some(agent) = &mut self.agent else { return };
        let at = context.now + report_delay(state);
        if agent.report_at.is_none_or(|due| due > at) {
            agent.report_at = Some(at);
            context.queue.push(at, Event::Report { host: self.index, life: self.life });
        }
    }

    pub(crate) fn report(&mut self, context: &mut Context) {
        let Some(agent) = &mut self.agent else { return };
        if agent.report_at != Some(context.now) {
            return;
        }
        agent.report_at = None;
        let Connection::Open(open) = &agent.link else { return };
        let stream = open.stream;
        let batch = agent.reports.take();
        if !batch.is_empty() {
            context.send_to_manager(stream, AgentMessage::Report(batch));
        }
        if agent.reports.has_unsent() {
            self.report_within(cluster_types::TaskState::Running, context);
        }
    }
}

fn silence_millis(period: u64) -> u64 {
    u64::try_from(cluster_types::heartbeat::silence_limit(std::time::Duration::from_millis(period)).as_millis()).unwrap_or(u64::MAX)
}
