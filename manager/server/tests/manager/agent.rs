//! A fake agent. It speaks the real protocol over real TLS, its containers start instantly, and its
//! network is simply the last view that it received.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::{Arc, Mutex};

use cluster_api::pb::agent_message::Item as Up;
use cluster_api::pb::dispatcher_client::DispatcherClient;
use cluster_api::pb::manager_message::Item as Down;
use cluster_api::{Credentials, pb};
use cluster_types::{ViewItem, ViewItems, ViewKey, ViewUpdate};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use tonic::{Status, Streaming};

use crate::testbed::{TestBed, description};

/// The shared record of what an agent has received.
pub(crate) type SharedAgentState = Arc<Mutex<AgentState>>;

#[derive(Debug, Default)]
pub(crate) struct AgentState {
    pub(crate) assignments: BTreeMap<String, pb::TaskAssignment>,
    pub(crate) sequence: u64,
    pub(crate) committed: u64,
    pub(crate) logs_wanted: Vec<pb::LogsWanted>,
    pub(crate) connect_request: Vec<pb::ConnectBack>,
    pub(crate) usage_wanted: Vec<pb::UsageWanted>,
    pub(crate) renewals: u32,
    /// The last complete network view.
    pub(crate) view: ViewItems,
    /// The version of that view.
    pub(crate) version: u64,
    /// The number of complete views received.
    pub(crate) views: u32,
    /// The chunks of an incomplete view.
    pieces: ViewUpdate,
    /// The number of endpoint deltas received.
    pub(crate) endpoint_deltas: usize,
    /// Whether views are applied without being acknowledged, as if the host's network setup hung.
    pub(crate) silent: bool,
    /// All tasks that the agent has been told to stop.
    pub(crate) stopped: BTreeSet<String>,
    /// Whether a task was assigned before its networks appeared in a view.
    pub(crate) surprised: bool,
}

impl AgentState {
    /// Returns the addresses that a service name resolves to on this node.
    pub(crate) fn endpoints(&self, service: &str) -> Vec<Ipv4Addr> {
        let service = self.view.values().find_map(|item| match &**item {
            ViewItem::Service(view) if view.name == service => Some(view),
            _ => None,
        });
        service.iter().flat_map(|view| &view.networks).flat_map(|network| network.endpoints.addresses()).collect()
    }
}

pub(crate) struct Agent {
    pub(crate) told: SharedAgentState,
    up: mpsc::Sender<pb::AgentMessage>,
    running: JoinHandle<Result<(), Status>>,
}

impl Agent {
    /// Starts node `w1` with an agent that runs `tasks` tasks of the service `web`.
    pub(crate) async fn with_tasks(bed: &TestBed, tasks: u64) -> (Credentials, Self) {
        let own = bed.join("w1").await;
        let agent = Self::start("w1", "n", bed.channel(&own));
        bed.create("web", tasks).await;
        bed.until_running("web", tasks).await;
        (own, agent)
    }

    pub(crate) fn start(hostname: &str, nonce: &str, channel: Channel) -> Self {
        let (told, (up, messages)) = (SharedAgentState::default(), mpsc::channel(64));
        let description = Some((&description(hostname)).into());
        let hello = pb::Hello {
            description,
            nonce: nonce.to_owned(),
            boot_id: "boot".into(),
            value_key: vec![1; 32],
            clock_ms: 0,
            demands: Some(Default::default()),
        };
        up.try_send(pb::AgentMessage { item: Some(Up::Hello(hello)) }).unwrap();
        let running = tokio::spawn(run(channel, up.clone(), messages, Arc::clone(&told)));
        Self { told, up, running }
    }

    /// Sends an unsolicited message.
    pub(crate) async fn send(&self, item: Up) {
        self.up.send(pb::AgentMessage { item: Some(item) }).await.unwrap();
    }

    /// Acknowledges the current view, and acknowledges later views immediately.
    pub(crate) async fn resume_acks(&self) {
        let version = {
            let mut seen = self.told.lock().unwrap();
            seen.silent = false;
            seen.version
        };
        self.send(Up::NetworkApplied(pb::NetworkApplied { version })).await;
    }

    /// Simulates a host failure by dropping the connection.
    pub(crate) fn kill(self) {
        self.running.abort();
    }

    /// Waits for the manager to end the session, and returns the status.
    pub(crate) async fn ended(self) -> Status {
        tokio::time::timeout(crate::testbed::WAIT_TIMEOUT, self.running).await.unwrap().unwrap().unwrap_err()
    }
}

type Messages = mpsc::Receiver<pb::AgentMessage>;

async fn run(channel: Channel, up: mpsc::Sender<pb::AgentMessage>, messages: Messages, told: SharedAgentState) -> Result<(), Status> {
    let down = DispatcherClient::new(channel).session(ReceiverStream::new(messages)).await?.into_inner();
    serve(up, down, &told).await
}

async fn serve(up: mpsc::Sender<pb::AgentMessage>, mut down: Streaming<pb::ManagerMessage>, told: &SharedAgentState) -> Result<(), Status> {
    let mut heartbeat = tokio::time::interval(std::time::Duration::from_millis(250));
    loop {
        let message = tokio::select! {
            _ = heartbeat.tick() => {
                drop(up.send(pb::AgentMessage { item: Some(Up::Heartbeat(pb::Heartbeat::default())) }).await);
                continue;
            }
            message = down.message() => message?.ok_or_else(|| Status::aborted("the stream ended"))?,
        };
        let answer = handle_message(&mut told.lock().unwrap(), message);
        if let Some(item) = answer {
            drop(up.send(pb::AgentMessage { item: Some(item) }).await);
        }
    }
}

/// Records a message and returns the reply, which reports any requested work as done.
fn handle_message(seen: &mut AgentState, message: pb::ManagerMessage) -> Option<Up> {
    let stamp = message.stamp.unwrap();
    match message.item.unwrap() {
        Down::Assignments(piece) => {
            assert_eq!(stamp.sequence, seen.sequence + 1, "a gap in the sequence");
            assert_eq!(piece.full, stamp.sequence == 1);
            seen.sequence = stamp.sequence;
            return assign(seen, piece);
        }
        Down::Network(piece) => {
            assert_eq!(stamp.sequence, seen.sequence, "views do not advance the sequence");
            return apply_network_chunk(seen, piece);
        }
        Down::ReportsCommitted(count) => seen.committed = count,
        Down::LogsWanted(wanted) => seen.logs_wanted.push(wanted),
        Down::ConnectBack(connect_request) => seen.connect_request.push(connect_request),
        Down::UsageWanted(wanted) => seen.usage_wanted.push(wanted),
        Down::RenewNow(pb::RenewNow {}) => seen.renewals += 1,
        Down::Welcome(_)
        | Down::Values(_)
        | Down::Certificates(_)
        | Down::Ahead(_)
        | Down::HeartbeatPeriodMs(_)
        | Down::ClockOffsetMs(_)
        | Down::LogsDone(_) => {}
    }
    None
}

fn assign(seen: &mut AgentState, piece: pb::Assignments) -> Option<Up> {
    for task in piece.remove {
        seen.assignments.remove(&task);
    }
    let report = pb::Report { tasks: piece.put.iter().map(report_for).collect() };
    for assignment in piece.put {
        let networks = assignment.addresses.iter().map(|has| ViewKey::Network(has.network.parse().unwrap()));
        let known = networks.fold(seen.views > 0, |known, key| known && seen.view.contains_key(&key));
        // A terminated task needs no network.
        seen.surprised |= !known && assignment.desired() <= pb::DesiredState::DesiredRunning;
        if assignment.desired() >= pb::DesiredState::DesiredShutdown {
            seen.stopped.insert(assignment.task.clone());
        }
        seen.assignments.insert(assignment.task.clone(), assignment);
    }
    (!report.tasks.is_empty()).then_some(Up::Report(report))
}

fn apply_network_chunk(seen: &mut AgentState, piece: pb::NetworkPiece) -> Option<Up> {
    let (more, version) = (piece.more, piece.version);
    assert_eq!(piece.full, seen.views == 0 && seen.pieces == ViewUpdate::default(), "a session begins with a full view");
    let whole = seen.pieces.accumulate(piece.try_into().unwrap(), more)?;
    assert!(version >= seen.version, "versions do not decrease");
    seen.endpoint_deltas += whole.endpoint_deltas.len();
    whole.apply(&mut seen.view).unwrap();
    (seen.version, seen.views) = (version, seen.views + 1);
    (!seen.silent).then_some(Up::NetworkApplied(pb::NetworkApplied { version }))
}

fn report_for(assignment: &pb::TaskAssignment) -> pb::TaskReport {
    let state = match assignment.desired() {
        pb::DesiredState::DesiredReady => pb::TaskState::Ready,
        pb::DesiredState::DesiredRunning => pb::TaskState::Running,
        pb::DesiredState::DesiredShutdown | pb::DesiredState::DesiredRemove => pb::TaskState::Shutdown,
    };
    let status = pb::TaskStatus { state: state.into(), message: "fake".into(), ..Default::default() };
    pb::TaskReport { task: assignment.task.clone(), status: Some(status) }
}
