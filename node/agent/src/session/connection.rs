//! One session with a manager, from connecting until it ends.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use cluster_api::envelope::Envelope;
use cluster_api::pb::agent_message::Item as Say;
use cluster_api::pb::dispatcher_client::DispatcherClient;
use cluster_api::pb::manager_message::Item as Hear;
use cluster_api::status::{self, code};
use cluster_api::{ApiError, FieldError, pb};
use cluster_async::next_tick;
use cluster_task::{FenceError, SessionSequence};
use cluster_types::heartbeat::silence_limit;
use cluster_types::{
    ClockOffset, FileContent, ImagePrefetch, KnownManagers, NodeDescription, SessionStamp, StateVersion, SyncUpdate, TaskAssignment,
    Version, ViewUpdate,
};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use tonic::{Code, Status, Streaming};

use super::Connector;
use super::network_status::NetworkStatusUpdates;
use crate::agent::SessionState;
use crate::logs::LogPublisher;
use crate::usage::UsageSampler;
use crate::worker::WorkerCommand;

/// The number of messages that can be queued for the manager. A full queue means that the
/// connection is stalled.
const OUTGOING_QUEUE_CAPACITY: usize = 8;
/// The maximum number of statuses in one report, which keeps it well below the maximum message
/// size.
const MAX_STATUSES_PER_REPORT: usize = 200;
/// The range to which the manager's heartbeat period is clamped.
const HEARTBEAT_PERIOD_RANGE: std::ops::RangeInclusive<Duration> = Duration::from_millis(20)..=Duration::from_secs(60);

/// The reason why a session ended.
pub(super) enum SessionEnd {
    Stopped,
    Redirected(String),
    /// The manager reported that the node was removed from the cluster.
    Removed(String),
    /// Another agent is using this node's identity.
    DuplicateIdentity(String),
    Lost(String),
}

/// An open session.
pub(super) struct SessionConnection<'a> {
    agent: &'a mut Connector,
    inbound: Streaming<pb::ManagerMessage>,
    outgoing: mpsc::Sender<pb::AgentMessage>,
    sequence: SessionSequence,
    /// The chunks of an incomplete assignment update.
    tasks: SyncUpdate<TaskAssignment>,
    /// The chunks of an incomplete update of secrets and configs.
    values: SyncUpdate<FileContent>,
    /// The chunks of an incomplete update of route certificates.
    certificates: SyncUpdate<FileContent>,
    /// Decrypts the secrets, configs and certificates of this session.
    envelope: Envelope,
    /// The chunks of an incomplete network view update.
    view: ViewUpdate,
    /// The chunks of an incomplete update of the images to prefetch.
    ahead: SyncUpdate<ImagePrefetch>,
    /// The number of this session since the agent started.
    number: u64,
    logs: LogPublisher,
    readings: UsageSampler,
    period: Duration,
    /// The time at which the session times out unless the manager sends a message.
    silent_at: Instant,
}

impl<'a> SessionConnection<'a> {
    /// Opens a session with a manager and serves it until it ends.
    pub(super) async fn run(agent: &'a mut Connector, manager: &str) -> SessionEnd {
        let (stop, open_timeout) = (agent.stop.clone(), agent.manager_list.open_timeout(manager));
        let session = async {
            let opening = Self::open(agent, manager);
            let link = timeout(open_timeout, opening)
                .await
                .map_err(|_| SessionEnd::Lost(format!("timed out opening a session after {} ms", open_timeout.as_millis())))?;
            let mut link = link?;
            let farewell = link.agent.farewell.clone();
            match farewell.run_until_cancelled(link.serve()).await {
                Some(end) => end,
                None => link.announce_restart().await,
            }
        };
        let end: Result<std::convert::Infallible, SessionEnd> = tokio::select! {
            () = stop.cancelled() => return SessionEnd::Stopped,
            end = session => end,
        };
        match end {
            Ok(never) => match never {},
            Err(end) => end,
        }
    }

    async fn open(agent: &'a mut Connector, manager: &str) -> Result<Self, SessionEnd> {
        let channel: Channel = agent.dial.dial(manager).map_err(|error| SessionEnd::Lost(error.to_string()))?;
        let (outgoing, messages) = mpsc::channel(OUTGOING_QUEUE_CAPACITY);
        let standalone = agent.standalone.borrow_and_update().clone();
        let description = NodeDescription { standalone, ..(agent.describe)() };
        let (envelope, value_key) = Envelope::new();
        let (nonce, boot_id) = (agent.nonce.clone(), agent.boot_id.clone());
        let hello = pb::Hello {
            description: Some((&description).into()),
            nonce,
            boot_id,
            value_key,
            clock_ms: agent.clock.wall().0,
            demands: Some((&*agent.data_path.demands().borrow()).into()),
        };
        send_message(&outgoing, Say::Hello(hello))?;
        let mut client = DispatcherClient::new(channel.clone());
        let answer = client.session(ReceiverStream::new(messages)).await.map_err(|status| classify_status(&status))?;
        let mut inbound = answer.into_inner();
        let first = inbound.message().await.map_err(|status| classify_status(&status))?;
        let Some(pb::ManagerMessage { stamp, item: Some(Hear::Welcome(welcome)) }) = first else {
            return Err(SessionEnd::Lost("the manager's first message was not a welcome message".to_owned()));
        };
        let stamp = parse_stamp(stamp)?;
        let sequence = SessionSequence::begin(&mut agent.fence, stamp).map_err(|refused| SessionEnd::Lost(refused.to_string()))?;
        agent.reports.restart();
        let logs = LogPublisher::new(channel, Arc::clone(&agent.runtime), Arc::clone(&agent.data_path));
        let readings = UsageSampler::new(Arc::clone(&agent.runtime), Arc::clone(&agent.data_path), &agent.relay_handler);
        let mut link = SessionConnection {
            agent,
            inbound,
            outgoing,
            sequence,
            tasks: SyncUpdate::default(),
            values: SyncUpdate::default(),
            certificates: SyncUpdate::default(),
            envelope,
            view: ViewUpdate::default(),
            ahead: SyncUpdate::default(),
            number: 0,
            logs,
            readings,
            period: Duration::ZERO,
            silent_at: Instant::now(),
        };
        link.handle_first_welcome(manager, stamp, welcome).await?;
        Ok(link)
    }

    async fn handle_first_welcome(&mut self, manager: &str, stamp: SessionStamp, welcome: pb::Welcome) -> Result<(), SessionEnd> {
        self.agent.removal.reset();
        self.apply_welcome(stamp, welcome).await?;
        self.agent.manager_list.succeeded(manager);
        tracing::info!(%manager, term = stamp.term, period = ?self.period, "session opened");
        let presence = SessionState::Open { manager: manager.to_owned(), incarnation: stamp.incarnation, term: stamp.term };
        self.agent.status.send_modify(|status| {
            status.presence = presence;
            status.sessions += 1;
        });
        self.number = self.agent.status.borrow().sessions;
        Ok(())
    }

    /// Records the managers' identities and addresses and the heartbeat period from a welcome
    /// message.
    async fn apply_welcome(&mut self, stamp: SessionStamp, welcome: pb::Welcome) -> Result<(), SessionEnd> {
        self.set_period(welcome.heartbeat_period_ms);
        self.agent.manager_list.update(&welcome.manager_addresses);
        self.agent.status.send_modify(|status| status.managers.clone_from(&welcome.manager_addresses));
        let SessionStamp { incarnation, term, .. } = stamp;
        let nodes = welcome.managers.iter().filter_map(|node| node.parse().ok()).collect();
        let known = KnownManagers { state_version: StateVersion { incarnation, index: Version(welcome.index) }, nodes };
        self.agent.dial.set_known_managers(&known);
        self.send_command(WorkerCommand::Opened { incarnation, term, managers: welcome.manager_addresses, known }).await
    }

    /// Notifies the manager that this agent is restarting. The manager closes the session once it
    /// has committed the notice.
    async fn announce_restart(&mut self) -> Result<std::convert::Infallible, SessionEnd> {
        send_message(&self.outgoing, Say::Farewell(pb::Farewell {}))?;
        while let Ok(Some(_)) = self.inbound.message().await {}
        Err(SessionEnd::Stopped)
    }

    /// Serves the session until it ends. The reason is always returned as the error.
    async fn serve(&mut self) -> Result<std::convert::Infallible, SessionEnd> {
        let mut beat_at = next_tick(self.period);
        let reports = Arc::clone(&self.agent.reports);
        let mut news = NetworkStatusUpdates::new(self.number, &self.agent.views, &*self.agent.data_path);
        loop {
            tokio::select! {
                biased;
                message = self.inbound.message() => {
                    let message = message.map_err(|status| classify_status(&status))?;
                    self.handle_message(message.ok_or_else(|| SessionEnd::Lost("the manager closed the session".to_owned()))?).await?;
                }
                () = sleep_until(self.silent_at) => {
                    return Err(SessionEnd::Lost(format!("no message from the manager for {} ms", silence_limit(self.period).as_millis())));
                }
                () = sleep_until(beat_at) => {
                    send_message(&self.outgoing, Say::Heartbeat(pb::Heartbeat { clock_ms: self.agent.clock.wall().0 }))?;
                    beat_at = next_tick(self.period);
                }
                () = reports.ready(), if self.outgoing.capacity() > 1 => {
                    send_message(&self.outgoing, Say::Report(self.report()))?;
                }
                Ok(()) = self.agent.standalone.changed(), if self.outgoing.capacity() > 1 => {
                    let usage = pb::StandaloneUsage::from(&*self.agent.standalone.borrow_and_update());
                    send_message(&self.outgoing, Say::Standalone(usage))?;
                }
                usage = self.readings.next(), if self.outgoing.capacity() > 1 => send_message(&self.outgoing, Say::Usage(usage))?,
                item = news.next(), if self.outgoing.capacity() > 1 => send_message(&self.outgoing, item)?,
            }
        }
    }

    fn report(&self) -> pb::Report {
        let mut told = self.agent.reports.take(MAX_STATUSES_PER_REPORT);
        // The agent's clock keeps an error that the host's clock had at the start, and the leader knows only the latter.
        let (now, wall) = (self.agent.clock.now(), self.agent.clock.wall());
        if ClockOffset::between(now, wall).is_significant() {
            told.iter_mut().for_each(|(_, status)| status.at = status.at.shifted(now, wall));
        }
        let tasks = told.iter().map(|(task, status)| pb::TaskReport { task: task.to_string(), status: Some(status.into()) });
        pb::Report { tasks: tasks.collect() }
    }

    async fn handle_message(&mut self, message: pb::ManagerMessage) -> Result<(), SessionEnd> {
        let stamp = parse_stamp(message.stamp)?;
        let broken = |refused: FenceError| SessionEnd::Lost(refused.to_string());
        if let Some(Hear::Assignments(_)) = &message.item {
            self.sequence.advance(stamp).map_err(broken)?;
        } else {
            self.sequence.check(stamp).map_err(broken)?;
        }
        self.silent_at = Instant::now() + silence_limit(self.period);
        match message.item {
            Some(Hear::Assignments(piece)) => self.handle_assignments(piece).await?,
            Some(Hear::Values(piece)) => self.handle_secrets_and_configs(piece).await?,
            Some(Hear::Certificates(piece)) => self.handle_certificates(piece)?,
            Some(Hear::Network(piece)) => self.handle_network_view(piece)?,
            Some(Hear::Ahead(piece)) => self.handle_prefetch(piece)?,
            Some(Hear::LogsWanted(wanted)) => self.logs.open(wanted),
            Some(Hear::UsageWanted(wanted)) => self.readings.start_sample(wanted),
            Some(Hear::ConnectBack(connect_request)) => self.agent.relay_handler.spawn(connect_request),
            Some(Hear::LogsDone(subscription)) => self.logs.close(&subscription),
            Some(Hear::ReportsCommitted(count)) => self.agent.reports.committed(count),
            Some(Hear::HeartbeatPeriodMs(period)) => self.set_period(period),
            Some(Hear::ClockOffsetMs(offset)) => self.agent.status.send_modify(|status| status.clock_offset = Some(ClockOffset(offset))),
            Some(Hear::RenewNow(pb::RenewNow {})) => self.agent.status.send_modify(|status| status.renewals_wanted += 1),
            // A repeated welcome message means that the set of managers has changed.
            Some(Hear::Welcome(welcome)) => self.apply_welcome(stamp, welcome).await?,
            // A newer manager may send message types that this agent does not support.
            None => {}
        }
        Ok(())
    }

    /// Collects assignment chunks and passes the complete update to the worker.
    async fn handle_assignments(&mut self, piece: pb::Assignments) -> Result<(), SessionEnd> {
        let more = piece.more;
        match self.tasks.accumulate(decode(piece)?, more) {
            Some(whole) => self.send_command(WorkerCommand::Assign(whole)).await,
            None => Ok(()),
        }
    }

    /// Collects chunks of secrets and configs and passes the complete update to the worker.
    async fn handle_secrets_and_configs(&mut self, piece: pb::ValuePiece) -> Result<(), SessionEnd> {
        let more = piece.more;
        match self.values.accumulate(self.envelope.decrypt(piece).map_err(decode_error)?, more) {
            Some(whole) => self.send_command(WorkerCommand::UpdateSecretsAndConfigs(whole)).await,
            None => Ok(()),
        }
    }

    /// Collects certificate chunks and passes the complete update to the data path.
    fn handle_certificates(&mut self, piece: pb::ValuePiece) -> Result<(), SessionEnd> {
        let more = piece.more;
        if let Some(whole) = self.certificates.accumulate(self.envelope.decrypt(piece).map_err(decode_error)?, more) {
            self.agent.data_path.update_certificates(&whole);
        }
        Ok(())
    }

    /// Collects network view chunks and passes the complete update to the applier, without waiting
    /// for it to be applied.
    fn handle_network_view(&mut self, piece: pb::NetworkPiece) -> Result<(), SessionEnd> {
        let (more, version) = (piece.more, Version(piece.version));
        self.agent.view_bytes.fetch_add(piece.put.iter().map(|item| item.len()).sum(), Ordering::Relaxed);
        let piece = decode(piece)?;
        if let Some(whole) = self.view.accumulate(piece, more) {
            // A mismatch ends the session, and the next one starts with a full view.
            self.agent.views.update(self.number, version, whole).map_err(|mismatch| SessionEnd::Lost(mismatch.to_string()))?;
        }
        Ok(())
    }

    /// Collects prefetch chunks and passes the complete update to the prefetcher, which pulls the
    /// images in the background.
    fn handle_prefetch(&mut self, piece: pb::AheadPiece) -> Result<(), SessionEnd> {
        let more = piece.more;
        if let Some(whole) = self.ahead.accumulate(decode(piece)?, more) {
            self.agent.ahead.apply(&whole);
        }
        Ok(())
    }

    /// Sends a command to the worker, waiting while its queue is full, for example because the disk
    /// hangs. Heartbeats stop in the meantime, so the managers notice a node that cannot persist
    /// its assignments.
    async fn send_command(&mut self, command: WorkerCommand) -> Result<(), SessionEnd> {
        self.agent.commands.send(command).await.map_err(|_| SessionEnd::Lost("the agent's worker has stopped".to_owned()))
    }

    fn set_period(&mut self, period_ms: u64) {
        self.period = Duration::from_millis(period_ms).clamp(*HEARTBEAT_PERIOD_RANGE.start(), *HEARTBEAT_PERIOD_RANGE.end());
        self.silent_at = Instant::now() + silence_limit(self.period);
    }
}

fn send_message(outgoing: &mpsc::Sender<pb::AgentMessage>, item: Say) -> Result<(), SessionEnd> {
    let stuck = |_| SessionEnd::Lost("the connection to the manager is stalled".to_owned());
    outgoing.try_send(pb::AgentMessage { item: Some(item) }).map_err(stuck)
}

fn decode<P, T: TryFrom<P, Error = FieldError>>(piece: P) -> Result<T, SessionEnd> {
    piece.try_into().map_err(decode_error)
}

#[expect(clippy::needless_pass_by_value, reason = "`map_err` passes the error by value")]
fn decode_error(error: FieldError) -> SessionEnd {
    SessionEnd::Lost(format!("failed to decode a message from the manager: {error}"))
}

fn parse_stamp(stamp: Option<pb::Stamp>) -> Result<SessionStamp, SessionEnd> {
    let stamp = stamp.and_then(|stamp| SessionStamp::try_from(stamp).ok());
    stamp.ok_or_else(|| SessionEnd::Lost(FenceError::Unstamped.to_string()))
}

/// Converts a gRPC error from a manager into the reason for ending the session.
fn classify_status(status: &Status) -> SessionEnd {
    if let Some(leader) = status::leader(status) {
        return SessionEnd::Redirected(leader.to_owned());
    }
    let error = ApiError::from(status);
    match (status.code(), error.code.as_str()) {
        (_, code::REMOVED) => SessionEnd::Removed(error.message),
        (Code::AlreadyExists, _) => SessionEnd::DuplicateIdentity(error.message),
        _ => SessionEnd::Lost(format!("{}: {}", status.code(), status::root_cause(status))),
    }
}
