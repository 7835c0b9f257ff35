//! The session with one agent. It sends the agent its network view and assignments, and receives
//! heartbeats and reports. Each session is one async task. It ends when the stream breaks, the
//! agent stops sending heartbeats, another session replaces it, or this manager stops leading.

mod clock;
mod description;
mod network;
mod report;

use std::sync::Arc;
use std::time::Duration;

use cluster_api::envelope::Envelope;
use cluster_api::pb::manager_message::Item;
use cluster_api::{ApiError, chunking, pb};
use cluster_decide::nodes::{assignment, liveness, versioned_files};
use cluster_types::{
    Assignments, Change, FileContent, ImagePrefetch, Node, NodeNetwork, NodeState, NodeStatus, NodeStep, Role, SessionStamp, SyncSet,
    SyncUpdate, Version,
};
use futures::future::OptionFuture;
use tokio::sync::mpsc;
use tokio::time::Instant;
use tonic::{Status, Streaming};

use super::AgentPeer;
use crate::core::{Core, LeaderTerm};
use crate::sessions::SessionHandle;
use crate::view_rounds::ViewRound;
use description::HostDescription;
use network::SentNetworkView;

/// The queue of messages to the agent.
pub(crate) type Outbox = mpsc::Sender<Result<pb::ManagerMessage, Status>>;

/// An open session, and what has been sent to its agent so far.
pub(crate) struct Session {
    core: Arc<Core>,
    term: LeaderTerm,
    handle: Arc<SessionHandle>,
    outbox: Outbox,
    /// The agent's connection details. The role starts as the role in the node's certificate, and
    /// is updated when the node is asked to renew the certificate.
    peer: AgentPeer,
    /// Whether the node is assumed to be a Raft member.
    is_raft_member: bool,
    stamp: SessionStamp,
    /// The task assignments last sent.
    sent: Option<Assignments>,
    /// The secrets and configs last sent.
    given: Option<SyncSet<FileContent>>,
    /// The tasks that the node is starting again, although the state says that they run.
    forgotten: std::collections::BTreeSet<cluster_types::TaskId>,
    /// The route certificates last sent.
    certified: Option<Arc<SyncSet<FileContent>>>,
    /// Encrypts secrets and certificates for the agent.
    envelope: Envelope,
    /// The images to prefetch that were last sent.
    ahead: Option<SyncSet<ImagePrefetch>>,
    shown: SentNetworkView,
    /// The network status that the node last reported.
    described: Option<NodeNetwork>,
    host: HostDescription,
    /// The clock offset last sent.
    sent_offset: Option<cluster_types::ClockOffset>,
    received: u64,
    acknowledged: u64,
}

/// The result of a session step. An error ends the session for a reason other than the agent
/// disconnecting.
type SessionResult = Result<(), Status>;

impl Session {
    /// Creates a session in which nothing has been sent yet.
    pub(crate) fn new(
        core: Arc<Core>,
        term: LeaderTerm,
        handle: Arc<SessionHandle>,
        outbox: Outbox,
        peer: AgentPeer,
        envelope: Envelope,
        hello: &pb::Hello,
    ) -> Self {
        let stamp = SessionStamp { incarnation: term.incarnation, term: term.number, sequence: 0 };
        if let Some(demands) = &hello.demands {
            network::record_demands(&core, handle.node, demands, true);
        }
        clock::record(&core, &handle, hello.clock_ms);
        Self {
            core,
            term,
            handle,
            outbox,
            // Assume that a manager is still a Raft member. If it lost its membership while it was
            // disconnected, `needs_renewal` then detects the change and requests one renewal.
            is_raft_member: peer.role == Role::Manager,
            peer,
            stamp,
            sent: None,
            given: None,
            forgotten: [].into(),
            certified: None,
            envelope,
            ahead: None,
            shown: SentNetworkView::default(),
            described: None,
            host: HostDescription::default(),
            sent_offset: None,
            received: 0,
            acknowledged: 0,
        }
    }

    /// Runs the session until it ends, then marks the node as disconnected.
    pub(crate) async fn run(mut self, description: Option<pb::NodeDescription>, mut inbox: Streaming<pb::AgentMessage>) {
        let ended = match self.start(description).await {
            Ok(()) => self.serve(&mut inbox).await,
            Err(status) => Err(status),
        };
        let reason = match &ended {
            Ok(()) => "the connection was lost",
            Err(status) => status.message(),
        };
        tracing::info!(node = %self.handle.node, reason, "session ended");
        self.mark_disconnected(reason);
        if let Err(status) = ended {
            // Ignore the result, because the agent may be gone.
            drop(self.outbox.try_send(Err(status)));
        }
    }

    /// Records the node's description and status, and sends the welcome message and any pending
    /// messages.
    async fn start(&mut self, description: Option<pb::NodeDescription>) -> SessionResult {
        self.handle.peer.get_or_init(|| (self.peer.address.clone(), self.peer.certified));
        let node = self.handle.node;
        let view = self.core.raft.view();
        let known = view.node(node).ok_or_else(ApiError::removed)?;
        if let Some(description) = description {
            self.describe_host(description).map_err(|error| Status::from(error.within("hello.description")))?;
        }
        let NodeStatus { state, address, certified, .. } = &known.status;
        if *state != NodeState::Ready || *address != self.peer.address || *certified < self.peer.certified {
            self.core.reports.push_change(self.status_change(NodeState::Ready, "connected"));
        }
        self.send(Item::Welcome(super::welcome(&view))).await?;
        self.send_clock_offset().await?;
        self.flush_pending().await
    }

    async fn serve(&mut self, inbox: &mut Streaming<pb::AgentMessage>) -> SessionResult {
        let (core, handle) = (Arc::clone(&self.core), Arc::clone(&self.handle));
        let term = self.term.clone();
        let (mut turn, mut heard) = (None, Instant::now());
        loop {
            if turn.is_none() && handle.take_change() {
                turn = Some(core.looks.next_round());
            }
            let silence = self.grace();
            tokio::select! {
                biased;
                () = handle.end.cancelled() => return Err(Status::aborted("the session was replaced by a newer one, or the node was removed")),
                () = term.ended.cancelled() => return Err(self.core.not_leader_error()),
                message = tokio::time::timeout_at(heard + silence, inbox.message()) => match message {
                    Err(_) => return Err(Status::deadline_exceeded(format!("no heartbeat for {} ms", silence.as_millis()))),
                    Ok(Ok(Some(message))) => {
                        self.handle_message(message).await?;
                        heard = Instant::now();
                    }
                    Ok(Ok(None) | Err(_)) => return Ok(()),
                },
                () = handle.woken() => self.flush_pending().await?,
                () = self.wait_for_drain_deadline(), if turn.is_none() => handle.mark_changed(),
                Some(look) = OptionFuture::from(turn.as_mut()) => {
                    turn = None;
                    self.sync_state(&*look.map_err(|_| core.not_leader_error())?).await?;
                }
            }
        }
    }

    /// Handles one message from the agent.
    async fn handle_message(&mut self, message: pb::AgentMessage) -> SessionResult {
        self.handle.record_message(self.core.clock.now());
        match message.item {
            Some(pb::agent_message::Item::Heartbeat(pb::Heartbeat { clock_ms })) => {
                clock::record(&self.core, &self.handle, clock_ms);
                self.send_clock_offset().await?;
                self.send(Item::HeartbeatPeriodMs(self.period_ms())).await
            }
            Some(pb::agent_message::Item::Report(report)) => {
                self.report(report);
                Ok(())
            }
            Some(pb::agent_message::Item::NetworkApplied(pb::NetworkApplied { version })) => {
                self.handle_view_applied(Version(version));
                Ok(())
            }
            Some(pb::agent_message::Item::Answering(answering)) => {
                self.handle_busy_addresses(answering);
                Ok(())
            }
            Some(pb::agent_message::Item::Demands(demands)) => {
                network::record_demands(&self.core, self.handle.node, &demands, false);
                Ok(())
            }
            Some(pb::agent_message::Item::Network(network)) => {
                self.describe_network(network);
                Ok(())
            }
            Some(pb::agent_message::Item::Standalone(usage)) => {
                self.describe_standalone(usage);
                Ok(())
            }
            Some(pb::agent_message::Item::Usage(usage)) => {
                self.core.questions.deliver(self.handle.node, usage);
                Ok(())
            }
            Some(pb::agent_message::Item::Wake(wake)) => {
                let (view, names) = (self.core.raft.view(), std::collections::BTreeSet::from_iter(wake.names));
                names
                    .iter()
                    .filter_map(|name| cluster_decide::services::autoscale::wake(&view, name))
                    .for_each(|change| self.core.reports.push_change(change));
                Ok(())
            }
            Some(pb::agent_message::Item::Hello(_)) => Err(Status::invalid_argument("hello is only allowed as the first message")),
            Some(pb::agent_message::Item::Farewell(pb::Farewell {})) => Err(self.handle_farewell().await),
            // Ignore unknown messages. They come from a newer agent, which does not depend on a
            // response.
            None => Ok(()),
        }
    }

    /// Sends the queued messages and the pending acknowledgment.
    async fn flush_pending(&mut self) -> SessionResult {
        for message in self.handle.take_messages() {
            self.send(message).await?;
        }
        self.acknowledge().await
    }

    /// Sends the node whatever has changed for it. The network view goes first, before the tasks
    /// that use it.
    async fn sync_state(&mut self, look: &ViewRound) -> SessionResult {
        let view = self.core.raft.view();
        let node = view.node(self.handle.node).ok_or_else(ApiError::removed)?;
        if self.needs_renewal(node) {
            self.send(Item::RenewNow(pb::RenewNow {})).await?;
        }
        self.send_certificates(look.fabric.certificates(node)).await?;
        self.send_network_view(look).await?;
        let held = self.draining_tasks(&look.view);
        let mut wanted = assignment::for_node(&look.view, self.handle.node, &held);
        if let Some(sent) = &self.sent {
            wanted.retain(|task, assignment| sent.contains_key(task) || self.has_sent_networks(assignment));
        }
        let values = versioned_files::for_node(&look.view, self.handle.node, &wanted, &self.forgotten);
        let values = SyncUpdate::next(&mut self.given, values);
        self.send_encrypted(&values, Item::Values).await?;
        for piece in chunking::assignments(&SyncUpdate::next(&mut self.sent, wanted)) {
            self.stamp.sequence += 1;
            self.send(Item::Assignments(piece)).await?;
        }
        let ahead = self.core.prefetch().images_for(self.handle.node);
        for piece in chunking::prefetches(&SyncUpdate::next(&mut self.ahead, ahead)) {
            self.send(Item::Ahead(piece)).await?;
        }
        Ok(())
    }

    /// Sends the route certificates if they changed. An unchanged set is usually the same `Arc`,
    /// which makes the check cheap.
    async fn send_certificates(&mut self, wanted: Arc<SyncSet<FileContent>>) -> SessionResult {
        let delivery = match self.certified.replace(Arc::clone(&wanted)) {
            Some(sent) if Arc::ptr_eq(&sent, &wanted) => return Ok(()),
            Some(sent) => SyncUpdate::between(&sent, &wanted),
            None => SyncUpdate::full(&wanted),
        };
        self.send_encrypted(&delivery, Item::Certificates).await
    }

    /// Sends secret data, encrypted for the agent.
    async fn send_encrypted(&self, delivery: &SyncUpdate<FileContent>, item: fn(pb::ValuePiece) -> Item) -> SessionResult {
        for piece in chunking::files(delivery) {
            self.send(item(self.envelope.encrypt(piece))).await?;
        }
        Ok(())
    }

    /// Returns whether the node must renew its certificate, which is how it learns its current
    /// role. Renewal is needed if the node's role changed, or if it lost its Raft membership. The
    /// second condition catches a node that was demoted and promoted again between two checks.
    fn needs_renewal(&mut self, node: &Node) -> bool {
        let (role, is_raft_member) = (node.role(), node.manager.is_some());
        let otherwise = role != self.peer.role || (role == Role::Manager && self.is_raft_member && !is_raft_member);
        (self.peer.role, self.is_raft_member) = (role, is_raft_member);
        otherwise
    }

    async fn acknowledge(&mut self) -> SessionResult {
        let committed = self.handle.committed_statuses();
        if committed <= self.acknowledged {
            return Ok(());
        }
        self.acknowledged = committed;
        self.send(Item::ReportsCommitted(committed)).await
    }

    /// Sends a message with the current session stamp, whose sequence number is that of the last
    /// chunk of assignments. Fails if the agent does not read its messages in time.
    async fn send(&self, item: Item) -> SessionResult {
        let message = pb::ManagerMessage { stamp: Some((&self.stamp).into()), item: Some(item) };
        let sending = self.outbox.send(Ok(message));
        match tokio::time::timeout(self.grace(), sending).await {
            Ok(Ok(())) => Ok(()),
            Ok(Err(_)) => Err(Status::unavailable("the agent disconnected")),
            Err(_) => Err(Status::deadline_exceeded("the agent is not reading its messages")),
        }
    }

    /// Handles a clean shutdown of the agent's daemon. The status is committed before the session
    /// ends, because this manager may be running in that same daemon.
    async fn handle_farewell(&self) -> Status {
        let reason = "its daemon was stopped cleanly and is expected back soon";
        if self.core.sessions.close(&self.handle) {
            let status = NodeStatus { restarting: true, ..self.status_of(NodeState::Disconnected, reason) };
            let change = Change::Node(self.handle.node, NodeStep::Status(status));
            if let Err(error) = self.core.propose_each(vec![change]).await {
                tracing::warn!(node = %self.handle.node, %error, "failed to record that a daemon is restarting; its tasks may be replaced early");
            }
        }
        Status::cancelled(reason)
    }

    /// Marks the node as disconnected, unless another session has replaced this one or leadership
    /// was lost.
    fn mark_disconnected(&self, reason: &str) {
        if self.core.sessions.close(&self.handle) && !self.term.ended.is_cancelled() {
            self.core.reports.push_change(self.status_change(NodeState::Disconnected, reason));
        }
    }

    fn status_change(&self, state: NodeState, message: &str) -> Change {
        Change::Node(self.handle.node, NodeStep::Status(self.status_of(state, message)))
    }

    fn status_of(&self, state: NodeState, message: &str) -> NodeStatus {
        let known = self.core.raft.view().node(self.handle.node).map(|node| node.status.certified).unwrap_or_default();
        let (message, address, certified) = (message.to_owned(), self.peer.address.clone(), self.peer.certified.max(known));
        NodeStatus { state, message, address, since: self.core.clock.now(), certified, restarting: false }
    }

    fn grace(&self) -> Duration {
        liveness::HeartbeatTiming::of_node(&self.core.raft.view(), self.handle.node).grace
    }

    fn period_ms(&self) -> u64 {
        let period = liveness::HeartbeatTiming::of_node(&self.core.raft.view(), self.handle.node).period;
        u64::try_from(period.as_millis()).unwrap_or(u64::MAX)
    }
}
