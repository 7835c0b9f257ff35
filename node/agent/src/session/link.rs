//! One session with a manager, from connecting until it ends.

use std::sync::Arc;
use std::time::Duration;

use cluster_api::envelope::Envelope;
use cluster_api::pb::agent_message::Item as Say;
use cluster_api::pb::dispatcher_client::DispatcherClient;
use cluster_api::pb::manager_message::Item as Hear;
use cluster_api::status::{self, code};
use cluster_api::{ApiError, FieldError, pb};
use cluster_task::{Refused, Sequence};
use cluster_types::{Delivery, Edition, ImageAhead, KnownManagers, NodeValue, SessionStamp, TaskAssignment, Version, ViewDelivery};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use tonic::{Code, Status, Streaming};

use super::Connector;
use super::news::News;
use crate::agent::Presence;
use crate::logs::LogPublisher;
use crate::usage::Readings;
use crate::worker::Command;

/// The number of messages that can be queued for the manager. A full queue means that the
/// connection is stalled.
const OUTGOING: usize = 8;
/// The maximum number of statuses in one report, which keeps it well below the maximum message
/// size.
const REPORT: usize = 200;
/// The range to which the manager's heartbeat period is clamped.
const PERIODS: std::ops::RangeInclusive<Duration> = Duration::from_millis(20)..=Duration::from_secs(60);

/// The reason why a session ended.
pub(super) enum End {
    Stopped,
    Redirected(String),
    /// The manager reported that the node was removed from the cluster.
    Removed(String),
    /// Another agent is using this node's identity.
    Copied(String),
    Lost(String),
}

/// An open session.
pub(super) struct Link<'a> {
    agent: &'a mut Connector,
    inbound: Streaming<pb::ManagerMessage>,
    outgoing: mpsc::Sender<pb::AgentMessage>,
    sequence: Sequence,
    /// The chunks of an incomplete assignment update.
    tasks: Delivery<TaskAssignment>,
    /// The chunks of an incomplete update of secrets and configs.
    values: Delivery<NodeValue>,
    /// The chunks of an incomplete update of route certificates.
    certificates: Delivery<NodeValue>,
    /// Decrypts the secrets, configs and certificates of this session.
    envelope: Envelope,
    /// The chunks of an incomplete network view update.
    view: ViewDelivery,
    /// The chunks of an incomplete update of the images to prefetch.
    ahead: Delivery<ImageAhead>,
    /// The number of this session since the agent started.
    number: u64,
    logs: LogPublisher,
    readings: Readings,
    period: Duration,
    /// The time at which the session times out unless the manager sends a message.
    silent_at: Instant,
}

impl<'a> Link<'a> {
    /// Opens a session with a manager and serves it until it ends.
    pub(super) async fn run(agent: &'a mut Connector, manager: &str) -> End {
        let (stop, patience) = (agent.stop.clone(), agent.book.patience(manager));
        let session = async {
            let opening = Self::open(agent, manager);
            let link = timeout(patience, opening)
                .await
                .map_err(|_| End::Lost(format!("timed out opening a session after {} ms", patience.as_millis())))?;
            let mut link = link?;
            let farewell = link.agent.farewell.clone();
            match farewell.run_until_cancelled(link.serve()).await {
                Some(end) => end,
                None => link.part().await,
            }
        };
        let end: Result<std::convert::Infallible, End> = tokio::select! {
            () = stop.cancelled() => return End::Stopped,
            end = session => end,
        };
        match end {
            Ok(never) => match never {},
            Err(end) => end,
        }
    }

    async fn open(agent: &'a mut Connector, manager: &str) -> Result<Self, End> {
        let channel: Channel = agent.dial.dial(manager).map_err(|error| End::Lost(error.to_string()))?;
        let (outgoing, messages) = mpsc::channel(OUTGOING);
        let description = (agent.describe)();
        let (envelope, value_key) = Envelope::new();
        let (nonce, boot_id) = (agent.nonce.clone(), agent.boot_id.clone());
        let hello = pb::Hello { description: Some((&description).into()), nonce, boot_id, value_key, takes_turnovers: true };
        say(&outgoing, Say::Hello(hello))?;
        let mut client = DispatcherClient::new(channel.clone());
        let answer = client.session(ReceiverStream::new(messages)).await.map_err(|status| refused(&status))?;
        let mut inbound = answer.into_inner();
        let first = inbound.message().await.map_err(|status| refused(&status))?;
        let Some(pb::ManagerMessage { stamp, item: Some(Hear::Welcome(welcome)) }) = first else {
            return Err(End::Lost("the manager's first message was not a welcome message".to_owned()));
        };
        let stamp = stamped(stamp)?;
        let sequence = Sequence::begin(&mut agent.fence, stamp).map_err(|refused| End::Lost(refused.to_string()))?;
        agent.reports.restart();
        let logs = LogPublisher::new(channel, Arc::clone(&agent.runtime), Arc::clone(&agent.data_path));
        let readings = Readings::new(Arc::clone(&agent.runtime), Arc::clone(&agent.data_path));
        let mut link = Link {
            agent,
            inbound,
            outgoing,
            sequence,
            tasks: Delivery::default(),
            values: Delivery::default(),
            certificates: Delivery::default(),
            envelope,
            view: ViewDelivery::default(),
            ahead: Delivery::default(),
            number: 0,
            logs,
            readings,
            period: Duration::ZERO,
            silent_at: Instant::now(),
        };
        link.welcomed(manager, stamp, welcome).await?;
        Ok(link)
    }

    async fn welcomed(&mut self, manager: &str, stamp: SessionStamp, welcome: pb::Welcome) -> Result<(), End> {
        self.agent.removal.denied();
        self.learn(stamp, welcome).await?;
        self.agent.book.succeeded(manager);
        tracing::info!(%manager, term = stamp.term, period = ?self.period, "session opened");
        let presence = Presence::Open { manager: manager.to_owned(), incarnation: stamp.incarnation, term: stamp.term };
        self.agent.status.send_modify(|status| {
            status.presence = presence;
            status.sessions += 1;
        });
        self.number = self.agent.status.borrow().sessions;
        Ok(())
    }

    /// Records the managers' identities and addresses and the heartbeat period from a welcome
    /// message.
    async fn learn(&mut self, stamp: SessionStamp, welcome: pb::Welcome) -> Result<(), End> {
        self.set_period(welcome.heartbeat_period_ms);
        self.agent.book.learn(&welcome.manager_addresses);
        self.agent.status.send_modify(|status| status.managers.clone_from(&welcome.manager_addresses));
        let SessionStamp { incarnation, term, .. } = stamp;
        let nodes = welcome.managers.iter().filter_map(|node| node.parse().ok()).collect();
        let known = KnownManagers { edition: Edition { incarnation, index: Version(welcome.index) }, nodes };
        self.agent.dial.know(&known);
        self.command(Command::Opened { incarnation, term, managers: welcome.manager_addresses, known }).await
    }

    /// Notifies the manager that this agent is restarting. The manager closes the session once it
    /// has committed the notice.
    async fn part(&mut self) -> Result<std::convert::Infallible, End> {
        say(&self.outgoing, Say::Farewell(pb::Farewell {}))?;
        while let Ok(Some(_)) = self.inbound.message().await {}
        Err(End::Stopped)
    }

    /// Serves the session until it ends. The reason is always returned as the error.
    async fn serve(&mut self) -> Result<std::convert::Infallible, End> {
        let mut beat_at = Instant::now() + self.period;
        let reports = Arc::clone(&self.agent.reports);
        let mut news = News::of(self.number, &self.agent.views, &*self.agent.data_path);
        loop {
            tokio::select! {
                biased;
                message = self.inbound.message() => {
                    let message = message.map_err(|status| refused(&status))?;
                    self.hear(message.ok_or_else(|| End::Lost("the manager closed the session".to_owned()))?).await?;
                }
                () = sleep_until(self.silent_at) => {
                    return Err(End::Lost(format!("no message from the manager for {} ms", 2 * self.period.as_millis())));
                }
                () = sleep_until(beat_at) => {
                    say(&self.outgoing, Say::Heartbeat(pb::Heartbeat {}))?;
                    beat_at = Instant::now() + self.period;
                }
                () = reports.ready(), if self.outgoing.capacity() > 1 => {
                    say(&self.outgoing, Say::Report(self.report()))?;
                }
                usage = self.readings.next(), if self.outgoing.capacity() > 1 => say(&self.outgoing, Say::Usage(usage))?,
                item = news.next(), if self.outgoing.capacity() > 1 => say(&self.outgoing, item)?,
            }
        }
    }

    fn report(&self) -> pb::Report {
        let told = self.agent.reports.take(REPORT);
        let tasks = told.iter().map(|(task, status)| pb::TaskReport { task: task.to_string(), status: Some(status.into()) });
        pb::Report { tasks: tasks.collect() }
    }

    async fn hear(&mut self, message: pb::ManagerMessage) -> Result<(), End> {
        let stamp = stamped(message.stamp)?;
        let broken = |refused: Refused| End::Lost(refused.to_string());
        if let Some(Hear::Assignments(_)) = &message.item {
            self.sequence.advance(stamp).map_err(broken)?;
        } else {
            self.sequence.check(stamp).map_err(broken)?;
        }
        self.silent_at = Instant::now() + 2 * self.period;
        match message.item {
            Some(Hear::Assignments(piece)) => self.assign(piece).await?,
            Some(Hear::Values(piece)) => self.hold(piece).await?,
            Some(Hear::Certificates(piece)) => self.certify(piece)?,
            Some(Hear::Network(piece)) => self.look_around(piece)?,
            Some(Hear::Ahead(piece)) => self.look_ahead(piece)?,
            Some(Hear::LogsWanted(wanted)) => self.logs.open(wanted),
            Some(Hear::UsageWanted(wanted)) => self.readings.begin(wanted),
            Some(Hear::Summons(summons)) => self.agent.errands.run(summons),
            Some(Hear::LogsDone(subscription)) => self.logs.close(&subscription),
            Some(Hear::ReportsCommitted(count)) => self.agent.reports.committed(count),
            Some(Hear::HeartbeatPeriodMs(period)) => self.set_period(period),
            Some(Hear::RenewNow(pb::RenewNow {})) => self.agent.status.send_modify(|status| status.renewals_wanted += 1),
            // A repeated welcome message means that the set of managers has changed.
            Some(Hear::Welcome(welcome)) => self.learn(stamp, welcome).await?,
            // A newer manager may send message types that this agent does not support.
            None => {}
        }
        Ok(())
    }

    /// Collects assignment chunks and passes the complete update to the worker.
    async fn assign(&mut self, piece: pb::Assignments) -> Result<(), End> {
        let more = piece.more;
        match self.tasks.gather(read(piece)?, more) {
            Some(whole) => self.command(Command::Assign(whole)).await,
            None => Ok(()),
        }
    }

    /// Collects chunks of secrets and configs and passes the complete update to the worker.
    async fn hold(&mut self, piece: pb::ValuePiece) -> Result<(), End> {
        let more = piece.more;
        match self.values.gather(self.envelope.open(piece).map_err(unreadable)?, more) {
            Some(whole) => self.command(Command::Hold(whole)).await,
            None => Ok(()),
        }
    }

    /// Collects certificate chunks and passes the complete update to the data path.
    fn certify(&mut self, piece: pb::ValuePiece) -> Result<(), End> {
        let more = piece.more;
        if let Some(whole) = self.certificates.gather(self.envelope.open(piece).map_err(unreadable)?, more) {
            self.agent.data_path.certify(&whole);
        }
        Ok(())
    }

    /// Collects network view chunks and passes the complete update to the applier, without waiting
    /// for it to be applied.
    fn look_around(&mut self, piece: pb::NetworkPiece) -> Result<(), End> {
        let (more, version) = (piece.more, Version(piece.version));
        let piece = if self.agent.data_path.reads_views() { read(piece)? } else { ViewDelivery::default() };
        if let Some(whole) = self.view.gather(piece, more) {
            // A mismatch ends the session, and the next one starts with a full view.
            self.agent.views.take(self.number, version, whole).map_err(|misfit| End::Lost(misfit.to_string()))?;
        }
        Ok(())
    }

    /// Collects prefetch chunks and passes the complete update to the prefetcher, which pulls the
    /// images in the background.
    fn look_ahead(&mut self, piece: pb::AheadPiece) -> Result<(), End> {
        let more = piece.more;
        if let Some(whole) = self.ahead.gather(read(piece)?, more) {
            self.agent.ahead.take(&whole);
        }
        Ok(())
    }

    /// Sends a command to the worker, waiting while its queue is full, for example because the disk
    /// hangs. Heartbeats stop in the meantime, so the managers notice a node that cannot persist
    /// its assignments.
    async fn command(&mut self, command: Command) -> Result<(), End> {
        self.agent.commands.send(command).await.map_err(|_| End::Lost("the agent's worker has stopped".to_owned()))
    }

    fn set_period(&mut self, period_ms: u64) {
        self.period = Duration::from_millis(period_ms).clamp(*PERIODS.start(), *PERIODS.end());
        self.silent_at = Instant::now() + 2 * self.period;
    }
}

fn say(outgoing: &mpsc::Sender<pb::AgentMessage>, item: Say) -> Result<(), End> {
    let stuck = |_| End::Lost("the connection to the manager is stalled".to_owned());
    outgoing.try_send(pb::AgentMessage { item: Some(item) }).map_err(stuck)
}

fn read<P, T: TryFrom<P, Error = FieldError>>(piece: P) -> Result<T, End> {
    piece.try_into().map_err(unreadable)
}

#[expect(clippy::needless_pass_by_value, reason = "`map_err` passes the error by value")]
fn unreadable(error: FieldError) -> End {
    End::Lost(format!("failed to decode a message from the manager: {error}"))
}

fn stamped(stamp: Option<pb::Stamp>) -> Result<SessionStamp, End> {
    let stamp = stamp.and_then(|stamp| SessionStamp::try_from(stamp).ok());
    stamp.ok_or_else(|| End::Lost(Refused::Unstamped.to_string()))
}

/// Converts a gRPC error from a manager into the reason for ending the session.
fn refused(status: &Status) -> End {
    if let Some(leader) = status::leader(status) {
        return End::Redirected(leader.to_owned());
    }
    let error = ApiError::from(status);
    match (status.code(), error.code.as_str()) {
        (_, code::REMOVED) => End::Removed(error.message),
        (Code::AlreadyExists, _) => End::Copied(error.message),
        _ => End::Lost(format!("{}: {}", status.code(), status::cause(status))),
    }
}
