//! One session, from the dial to its end.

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

/// Messages on their way to the manager; more means that the connection does not move.
const OUTGOING: usize = 8;
/// Statuses in one report: far below the largest message.
const REPORT: usize = 200;
/// Heartbeat periods that are believed.
const PERIODS: std::ops::RangeInclusive<Duration> = Duration::from_millis(20)..=Duration::from_secs(60);

/// How a session ended.
pub(super) enum End {
    Stopped,
    Redirected(String),
    /// The cluster does not know the node.
    Removed(String),
    /// Another agent has this node's identity (failures D10).
    Copied(String),
    Lost(String),
}

/// An open session.
pub(super) struct Link<'a> {
    agent: &'a mut Connector,
    inbound: Streaming<pb::ManagerMessage>,
    outgoing: mpsc::Sender<pb::AgentMessage>,
    sequence: Sequence,
    /// Pieces of what is to run, of which more are to come.
    tasks: Delivery<TaskAssignment>,
    /// The same of their secrets and configs.
    values: Delivery<NodeValue>,
    /// The same of the certificates of routes.
    certificates: Delivery<NodeValue>,
    /// What those come in.
    envelope: Envelope,
    /// The same of the network view.
    view: ViewDelivery,
    /// The same of the images that are fetched ahead.
    ahead: Delivery<ImageAhead>,
    /// Counts the agent's sessions.
    number: u64,
    logs: LogPublisher,
    readings: Readings,
    period: Duration,
    /// When it is given up unless the manager says something.
    silent_at: Instant,
}

impl<'a> Link<'a> {
    /// Opens a session with a manager and serves it to its end.
    pub(super) async fn run(agent: &'a mut Connector, manager: &str) -> End {
        let (stop, patience) = (agent.stop.clone(), agent.book.patience(manager));
        let session = async {
            let opening = Self::open(agent, manager);
            let link = timeout(patience, opening).await.map_err(|_| End::Lost(format!("no session within {} ms", patience.as_millis())))?;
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
            return Err(End::Lost("the manager's first message is no welcome".to_owned()));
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
        tracing::info!(%manager, term = stamp.term, period = ?self.period, "session open");
        let presence = Presence::Open { manager: manager.to_owned(), incarnation: stamp.incarnation, term: stamp.term };
        self.agent.status.send_modify(|status| {
            status.presence = presence;
            status.sessions += 1;
        });
        self.number = self.agent.status.borrow().sessions;
        Ok(())
    }

    /// Who the managers are, where, and how often they want to hear of this node.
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

    /// Says that this agent will be back soon. The manager ends the session once that is in the log.
    async fn part(&mut self) -> Result<std::convert::Infallible, End> {
        say(&self.outgoing, Say::Farewell(pb::Farewell {}))?;
        while let Ok(Some(_)) = self.inbound.message().await {}
        Err(End::Stopped)
    }

    /// Serves the session until it ends; how it ended is always the error.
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
                    return Err(End::Lost(format!("the manager was silent for {} ms", 2 * self.period.as_millis())));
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
            // A further welcome: there are other managers than before.
            Some(Hear::Welcome(welcome)) => self.learn(stamp, welcome).await?,
            // A later manager may say more than this agent knows.
            None => {}
        }
        Ok(())
    }

    /// What the node is to run goes to the worker, once it is whole.
    async fn assign(&mut self, piece: pb::Assignments) -> Result<(), End> {
        let more = piece.more;
        match self.tasks.gather(read(piece)?, more) {
            Some(whole) => self.command(Command::Assign(whole)).await,
            None => Ok(()),
        }
    }

    /// So do secrets and configs.
    async fn hold(&mut self, piece: pb::ValuePiece) -> Result<(), End> {
        let more = piece.more;
        match self.values.gather(self.envelope.open(piece).map_err(unreadable)?, more) {
            Some(whole) => self.command(Command::Hold(whole)).await,
            None => Ok(()),
        }
    }

    /// Certificates go to the data path.
    fn certify(&mut self, piece: pb::ValuePiece) -> Result<(), End> {
        let more = piece.more;
        if let Some(whole) = self.certificates.gather(self.envelope.open(piece).map_err(unreadable)?, more) {
            self.agent.data_path.certify(&whole);
        }
        Ok(())
    }

    /// A network view goes to the applier, once it is whole; nobody waits for that.
    fn look_around(&mut self, piece: pb::NetworkPiece) -> Result<(), End> {
        let (more, version) = (piece.more, Version(piece.version));
        let piece = if self.agent.data_path.reads_views() { read(piece)? } else { ViewDelivery::default() };
        if let Some(whole) = self.view.gather(piece, more) {
            // The next session begins with a whole view.
            self.agent.views.take(self.number, version, whole).map_err(|misfit| End::Lost(misfit.to_string()))?;
        }
        Ok(())
    }

    /// What later tasks need is fetched beside all else.
    fn look_ahead(&mut self, piece: pb::AheadPiece) -> Result<(), End> {
        let more = piece.more;
        if let Some(whole) = self.ahead.gather(read(piece)?, more) {
            self.agent.ahead.take(&whole);
        }
        Ok(())
    }

    /// Waits while the worker is far behind (a disk that hangs): a node that cannot save what it is told should be missed by the managers.
    async fn command(&mut self, command: Command) -> Result<(), End> {
        self.agent.commands.send(command).await.map_err(|_| End::Lost("the worker has ended".to_owned()))
    }

    fn set_period(&mut self, period_ms: u64) {
        self.period = Duration::from_millis(period_ms).clamp(*PERIODS.start(), *PERIODS.end());
        self.silent_at = Instant::now() + 2 * self.period;
    }
}

fn say(outgoing: &mpsc::Sender<pb::AgentMessage>, item: Say) -> Result<(), End> {
    let stuck = |_| End::Lost("the connection does not move".to_owned());
    outgoing.try_send(pb::AgentMessage { item: Some(item) }).map_err(stuck)
}

fn read<P, T: TryFrom<P, Error = FieldError>>(piece: P) -> Result<T, End> {
    piece.try_into().map_err(unreadable)
}

#[expect(clippy::needless_pass_by_value, reason = "it is what `map_err` gives")]
fn unreadable(error: FieldError) -> End {
    End::Lost(format!("what the manager tells cannot be read: {error}"))
}

fn stamped(stamp: Option<pb::Stamp>) -> Result<SessionStamp, End> {
    let stamp = stamp.and_then(|stamp| SessionStamp::try_from(stamp).ok());
    stamp.ok_or_else(|| End::Lost(Refused::Unstamped.to_string()))
}

/// What a manager's refusal means.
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
