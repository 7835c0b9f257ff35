//! Models how the dispatcher opens, serves, wakes and closes sessions.

use std::time::Duration;

use cluster_decide::nodes::admission::{AdmissionDecision, AgentInstance, CurrentSession, ReplacedNonces};
use cluster_decide::nodes::liveness;
use cluster_types::{Change, NodeId, NodeState, NodeStatus, NodeStep, SessionStamp, Timestamp, Version};

use super::session::Session;
use crate::context::Context;
use crate::event::{Event, SessionId};
use crate::link::{AgentMessage, ManagerItem};
use crate::manager::Manager;

/// The session history of one node.
#[derive(Default)]
pub(super) struct NodeSessions {
    pub(super) open: Option<SessionId>,
    /// The time of the last message in a session that has ended.
    pub(super) heard: Option<Timestamp>,
    nonces: ReplacedNonces,
}

impl Manager {
    /// Handles a message from an agent.
    pub(crate) fn on_agent_message(&mut self, stream: SessionId, message: AgentMessage, context: &mut Context) {
        let now = self.now(context);
        let known = self.leader.as_mut().and_then(|leader| leader.sessions.get_mut(&stream));
        match (message, known) {
            (AgentMessage::Hello { node, nonce, boot, description }, None) => self.open(stream, node, (nonce, boot), &description, context),
            (AgentMessage::Hello { .. }, Some(_)) => {}
            (AgentMessage::Closed, None) => {}
            (AgentMessage::Closed, Some(_)) => self.close(stream, "its session broke off", context),
            (_, None) => context.send_to_agent(stream, SessionStamp::default(), ManagerItem::Closed),
            (AgentMessage::Heartbeat, Some(session)) => {
                session.heard = now;
                let stamp = session.stamp;
                context.send_to_agent(stream, stamp, ManagerItem::Heartbeat(self.period()));
            }
            (AgentMessage::Report(statuses), Some(session)) => {
                session.heard = now;
                session.received += statuses.len() as u64;
                let (node, received) = (session.node, session.received);
                let view = self.state.view();
                let own = statuses.into_iter().filter(|(id, _)| view.task(*id).is_some_and(|task| task.node == Some(node))).collect();
                self.report_tasks((stream, node), own, received, context);
            }
            (AgentMessage::OverlayStage(stage), Some(session)) => {
                let node = session.node;
                self.report_overlay_stage(node, stage, context);
            }
            (AgentMessage::Applied(version), Some(session)) => {
                session.heard = now;
                let before = session.progress.applied();
                session.progress.acknowledge(version);
                if session.progress.applied() > before {
                    self.wake_holding(context);
                }
            }
        }
    }

    fn open(
        &mut self,
        stream: SessionId,
        node: NodeId,
        (nonce, boot): (u64, u64),
        description: &cluster_types::NodeDescription,
        context: &mut Context,
    ) {
        let now = self.now(context);
        let leads = self.leads;
        let Some(ends) = context.links.ends(stream) else { return };
        let count = self.nodes;
        let Some(leader) = &mut self.leader else {
            return context.send_to_agent(stream, SessionStamp::default(), ManagerItem::NotLeading(leads));
        };
        let arrival = AgentInstance { nonce: nonce.to_string(), boot: boot.to_string() };
        let sessions = leader.nodes.entry(node).or_default();
        let present = sessions.open.and_then(|open| leader.sessions.get(&open)).map(Session::present);
        let silence = cluster_types::heartbeat::silence_limit(liveness::heartbeat_period(count));
        if sessions.nonces.judge(present.as_ref(), &arrival, silence, now) != AdmissionDecision::Open {
            return context.send_to_agent(stream, SessionStamp::default(), ManagerItem::Closed);
        }
        if let Some(old) = sessions.open.take() {
            if let Some(session) = leader.sessions.remove(&old) {
                if session.arrival.nonce != arrival.nonce {
                    sessions.nonces.replace(session.arrival.nonce);
                }
                context.send_to_agent(old, session.stamp, ManagerItem::Closed);
            }
            leader.holding.remove(&old);
        }
        sessions.open = Some(stream);
        leader.surveys.connected(node, context.now);
        // Sessions that are waiting for this node must now track what it applies in the new
        // session.
        leader.holding.values_mut().for_each(|seen| *seen = Version(0));
        let stamp = SessionStamp { incarnation: leader.incarnation, term: leader.term, sequence: 0 };
        leader.sessions.insert(stream, Session::new(node, arrival, stamp, now));
        context.log(&format!("session {stream} of host {} opens at manager {} in term {}", ends.host, self.id, leader.term));
        self.arrive(stream, node, description, context);
    }

    /// Records the node's description and status, sends the welcome and schedules the first sync.
    fn arrive(&mut self, stream: SessionId, node: NodeId, description: &cluster_types::NodeDescription, context: &mut Context) {
        let view = self.state.view();
        let Some(known) = view.node(node) else {
            context.send_to_agent(stream, SessionStamp::default(), ManagerItem::Removed);
            if let Some(leader) = &mut self.leader {
                leader.sessions.remove(&stream);
                leader.nodes.remove(&node);
            }
            return;
        };
        if known.description != *description {
            self.report_node(Change::Node(node, NodeStep::Describe(description.clone())), context);
        }
        if known.status.state != NodeState::Ready {
            let change = self.status(node, NodeState::Ready, "its session is open", context);
            self.report_node(change, context);
        }
        let period = self.period();
        if let Some(session) = self.leader.as_ref().and_then(|leader| leader.sessions.get(&stream)) {
            context.send_to_agent(stream, session.stamp, ManagerItem::Welcome(period));
        }
        self.wake_session(stream, context);
    }

    /// Closes a session. If it was the node's current session, marks the node disconnected.
    pub(super) fn close(&mut self, stream: SessionId, reason: &str, context: &mut Context) {
        let Some(leader) = &mut self.leader else { return };
        let Some(session) = leader.sessions.remove(&stream) else { return };
        leader.holding.remove(&stream);
        context.send_to_agent(stream, session.stamp, ManagerItem::Closed);
        let Some(sessions) = leader.nodes.get_mut(&session.node).filter(|sessions| sessions.open == Some(stream)) else { return };
        sessions.open = None;
        sessions.heard = Some(session.heard);
        context.log(&format!("session {stream} ends: {reason}"));
        self.wake_holding(context);
        let change = self.status(session.node, NodeState::Disconnected, reason, context);
        self.report_node(change, context);
    }

    pub(super) fn end_idle_sessions(&mut self, context: &mut Context) {
        let (now, grace) = (self.now(context), self.grace());
        let Some(leader) = &self.leader else { return };
        let silent = |(_, session): &(&SessionId, &Session)| now.since(session.heard) > grace;
        let ended: Vec<SessionId> = leader.sessions.iter().filter(silent).map(|(stream, _)| *stream).collect();
        ended.into_iter().for_each(|stream| self.close(stream, "nothing was heard from it", context));
        let due = |(_, session): &(&SessionId, &Session)| session.shown.due.is_some_and(|due| due <= now);
        let Some(leader) = &self.leader else { return };
        let due: Vec<SessionId> = leader.sessions.iter().filter(due).map(|(stream, _)| *stream).collect();
        due.into_iter().for_each(|stream| self.wake_session(stream, context));
    }

    /// Discards the session state of a removed node.
    pub(super) fn forget(&mut self, node: NodeId, context: &mut Context) {
        let Some(leader) = &mut self.leader else { return };
        let Some(stream) = leader.nodes.remove(&node).and_then(|sessions| sessions.open) else { return };
        leader.holding.remove(&stream);
        if let Some(session) = leader.sessions.remove(&stream) {
            context.send_to_agent(stream, session.stamp, ManagerItem::Closed);
        }
        self.wake_holding(context);
    }

    /// Schedules a sync of a session.
    pub(super) fn wake_session(&mut self, stream: SessionId, context: &mut Context) {
        let Some(session) = self.leader.as_mut().and_then(|leader| leader.sessions.get_mut(&stream)) else { return };
        if !session.is_woken {
            session.is_woken = true;
            context.after_random(0..=10, Event::SyncSession { manager: self.id, life: self.life, stream });
        }
    }

    /// Wakes the sessions that are delaying a stop, if all nodes have applied a newer view since
    /// their last check.
    pub(super) fn wake_holding(&mut self, context: &mut Context) {
        let Some(leader) = &self.leader else { return };
        if leader.holding.is_empty() {
            return;
        }
        let applied = leader.sessions.values().map(|session| session.progress.applied()).min().unwrap_or_default();
        let ready: Vec<SessionId> = leader.holding.iter().filter(|(_, seen)| **seen < applied).map(|(stream, _)| *stream).collect();
        ready.into_iter().for_each(|stream| self.wake_session(stream, context));
    }

    pub(super) fn status(&mut self, node: NodeId, state: NodeState, message: &str, context: &Context) -> Change {
        let since = self.now(context);
        let status = NodeStatus { state, message: message.to_owned(), since, ..NodeStatus::default() };
        Change::Node(node, NodeStep::Status(status))
    }

    pub(super) fn grace(&self) -> Duration {
        liveness::grace(self.nodes)
    }

    fn period(&self) -> u64 {
        u64::try_from(liveness::heartbeat_period(self.nodes).as_millis()).unwrap_or(u64::MAX)
    }
}

impl Session {
    fn present(&self) -> CurrentSession {
        CurrentSession { arrival: self.arrival.clone(), heard: self.heard }
    }
}
