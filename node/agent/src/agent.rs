//! The agent's public interface: the daemon starts it with a runtime and a dialer, watches its
//! status and shuts it down.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use cluster_async::compile_once;
use cluster_runtime::Runtime;
use cluster_task::Fence;
use cluster_types::{IdStream, NodeDescription, NodeId, StandaloneUsage};
use tokio::sync::{mpsc, watch};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::applier::applier;
use crate::clock::{Clock, SystemClock};
use crate::data_path::{DataPath, NoDataPath};
use crate::dial::Dial;
use crate::prefetch::ImagePrefetcher;
use crate::relay::RelayHandler;
use crate::reports::ReportQueue;
use crate::session::{Connector, ManagerList, RemovalDetector};
use crate::store::{HostStore, NoHostStore};
use crate::task_store::{TaskStore, TaskStoreError};
use crate::upgrade::{NoUpgrader, Upgrader};
use crate::worker::{Worker, WorkerCommand, WorkerConfig};

/// The number of commands that can be queued for the worker.
const COMMAND_QUEUE_CAPACITY: usize = 64;

/// How long to wait for the managers to record that this agent is restarting.
const RESTART_NOTICE_TIMEOUT: Duration = Duration::from_secs(2);

/// How long the managers may take to record that this node's tasks are not ready, and how often
/// that is checked.
const WITHDRAWAL_TIMEOUT: Duration = Duration::from_secs(10);
const WITHDRAWAL_POLL_INTERVAL: Duration = Duration::from_millis(50);
/// How long to wait, after this node's tasks are recorded as not ready, for all nodes to apply the
/// updated network view.
const VIEW_PROPAGATION_DELAY: Duration = Duration::from_secs(2);

/// The configuration of an agent.
#[derive(Clone)]
pub struct AgentConfig {
    /// The ID of this node.
    pub node: NodeId,
    /// The directory of the task store. It is created with mode 0700 if it is missing. With `None`,
    /// which fake agents use, nothing is persisted.
    pub data_dir: Option<PathBuf>,
    /// Returns the description of the host. It is called for each new session.
    pub describe: Arc<dyn Fn() -> NodeDescription + Send + Sync>,
    /// What the host's standalone containers use, which is reported whenever it changes.
    pub standalone: watch::Receiver<StandaloneUsage>,
    /// The initial manager addresses, as `host:port`. Addresses that the managers send later are
    /// saved in the task store and used in addition.
    pub managers: Vec<String>,
    /// Creates channels to managers.
    pub dial: Arc<dyn Dial>,
    /// The source of the current time.
    pub clock: Arc<dyn Clock>,
    /// The data path that carries the node's traffic.
    pub data_path: Arc<dyn DataPath>,
    /// Receives a new binary during an upgrade.
    pub successor: Arc<dyn Upgrader>,
    /// The node's image store.
    pub store: Arc<dyn HostStore>,
    /// The lowest cluster incarnation to accept. Managers with a lower incarnation are rejected,
    /// even if the fence in the task store would allow them.
    pub incarnation: u64,
    /// The kernel's boot ID. If it differs from the one in the task store, the host has rebooted.
    pub boot_id: String,
}

impl AgentConfig {
    /// Creates a configuration with the system clock, no persistence and no data path.
    pub fn new(node: NodeId, dial: Arc<dyn Dial>, managers: Vec<String>) -> Self {
        Self {
            node,
            data_dir: None,
            describe: Arc::new(NodeDescription::default),
            standalone: watch::channel(StandaloneUsage::default()).1,
            managers,
            dial,
            clock: Arc::new(SystemClock::default()),
            data_path: Arc::new(NoDataPath),
            successor: Arc::new(NoUpgrader),
            store: Arc::new(NoHostStore),
            incarnation: 0,
            boot_id: String::new(),
        }
    }
}

/// The state of the agent's session with the managers.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub enum SessionState {
    /// The agent has no session and is trying to open one. Containers keep running.
    #[default]
    Connecting,
    /// A session is open.
    Open {
        /// The leader's address.
        manager: String,
        /// The cluster's incarnation.
        incarnation: u64,
        /// The leader's Raft term.
        term: u64,
    },
    /// The node was removed from the cluster. The agent stops its tasks and does not reconnect.
    Removed {
        /// The error message from the managers.
        reason: String,
    },
}

/// The agent's state, for `cluster status` and the daemon.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct AgentStatus {
    /// The state of the session with the managers.
    pub presence: SessionState,
    /// Why the last session ended or could not be opened.
    pub last_error: Option<String>,
    /// The number of sessions opened since the agent started.
    pub sessions: u64,
    /// The number of times that a manager requested a new certificate because the node's role
    /// changed. The daemon renews the certificate whenever this increases.
    pub renewals_wanted: u64,
    /// The most recently received manager addresses.
    pub managers: Vec<String>,
    /// The offset of the host's clock from the cluster's time, if the leader of the open session has measured it.
    pub clock_offset: Option<cluster_types::ClockOffset>,
}

impl AgentStatus {
    /// Marks the session as closed. Returns whether a session was open.
    pub(crate) fn leave_session(&mut self) -> bool {
        let was_open = matches!(self.presence, SessionState::Open { .. });
        if was_open {
            (self.presence, self.clock_offset) = (SessionState::Connecting, None);
        }
        was_open
    }
}

/// A running agent. Dropping it stops the agent immediately and leaves the containers running.
pub struct Agent {
    status: watch::Receiver<AgentStatus>,
    reports: Arc<ReportQueue>,
    view_bytes: Arc<AtomicUsize>,
    commands: mpsc::WeakSender<WorkerCommand>,
    farewell: CancellationToken,
    stop: CancellationToken,
    tasks: TaskTracker,
}

impl Agent {
    /// Starts an agent. It adopts the containers that are still running, whether or not a manager
    /// is reachable, and then opens a session.
    ///
    /// # Errors
    /// Fails if the task store can be neither read nor recreated.
    #[compile_once]
    pub async fn start(config: AgentConfig, runtime: Arc<dyn Runtime>) -> Result<Self, TaskStoreError> {
        let task_store = open_task_store(config.data_dir.clone()).await?;
        let contents = task_store.contents();
        let manager_list = ManagerList::new(config.managers, contents.managers.clone());
        let fence = Fence { incarnation: contents.fence.0, term: contents.fence.1 };
        let fence = fence.max(Fence { incarnation: config.incarnation, term: 0 });
        config.dial.set_known_managers(&contents.known);
        let reports = Arc::new(ReportQueue::default());
        let view_bytes = Arc::default();
        let (commands, heard) = mpsc::channel(COMMAND_QUEUE_CAPACITY);
        let own_commands = commands.downgrade();
        let (status, watched) = watch::channel(AgentStatus { managers: contents.managers.clone(), ..AgentStatus::default() });
        let (farewell, stop) = (CancellationToken::new(), CancellationToken::new());
        let (views, applier) = applier(Arc::clone(&config.data_path));
        let (dial, stopped) = (Arc::clone(&config.dial), stop.clone());
        let relay_handler = RelayHandler::new(dial, Arc::clone(&runtime), config.successor, config.store, watched.clone(), stopped);
        let connector = Connector {
            view_bytes: Arc::clone(&view_bytes),
            relay_handler,
            clock: Arc::clone(&config.clock),
            dial: config.dial,
            describe: config.describe,
            standalone: config.standalone,
            runtime: Arc::clone(&runtime),
            reports: Arc::clone(&reports),
            commands,
            status,
            farewell: farewell.clone(),
            stop: stop.clone(),
            boot_id: config.boot_id.clone(),
            nonce: nonce(),
            manager_list,
            fence,
            removal: RemovalDetector::default(),
            views,
            ahead: ImagePrefetcher::new(Arc::clone(&runtime)),
            data_path: config.data_path,
        };
        let worker = WorkerConfig {
            node: config.node,
            runtime,
            clock: config.clock,
            reports: Arc::clone(&reports),
            task_store,
            boot_id: config.boot_id,
        };
        let tasks = TaskTracker::new();
        spawn(&tasks, &stop, {
            let stop = stop.clone();
            async move {
                if let Some(worker) = stop.run_until_cancelled(Worker::new(worker)).await {
                    worker.run(heard, stop).await;
                }
            }
        });
        spawn(&tasks, &stop, connector.run());
        spawn(&tasks, &stop, {
            let stop = stop.clone();
            async move {
                stop.run_until_cancelled(applier.run()).await;
            }
        });
        tasks.close();
        Ok(Self { status: watched, reports, view_bytes, commands: own_commands, farewell, stop, tasks })
    }

    /// Returns the current status.
    #[must_use]
    pub fn status(&self) -> AgentStatus {
        self.status.borrow().clone()
    }

    /// Returns a receiver that is notified of every status change.
    #[must_use]
    pub fn watch(&self) -> watch::Receiver<AgentStatus> {
        self.status.clone()
    }

    /// Returns the total size of the network view items that the agent has received.
    #[must_use]
    pub fn view_bytes(&self) -> usize {
        self.view_bytes.load(Ordering::Relaxed)
    }

    /// Returns how many `Running` statuses of this node's tasks have been committed to the
    /// managers' log.
    #[must_use]
    pub fn running_committed(&self) -> u64 {
        self.reports.running_committed()
    }

    /// Returns a function that reads [`Agent::running_committed`] without a reference to the agent.
    #[must_use]
    pub fn running_committed_reader(&self) -> Arc<dyn Fn() -> u64 + Send + Sync> {
        let reports = Arc::clone(&self.reports);
        Arc::new(move || reports.running_committed())
    }

    /// Returns whether the managers have acknowledged all status reports of this node.
    #[must_use]
    pub fn is_settled(&self) -> bool {
        self.reports.is_settled()
    }

    /// Waits until the agent has stopped, after a shutdown or because of a bug. The daemon then
    /// exits too, so that it is restarted and adopts the containers.
    pub fn ended(&self) -> impl Future<Output = ()> + use<> {
        let tasks = self.tasks.clone();
        async move { tasks.wait().await }
    }

    /// Returns whether the agent has stopped.
    #[must_use]
    pub fn has_ended(&self) -> bool {
        self.tasks.is_empty()
    }

    /// Like [`Agent::shutdown`], but first notifies the managers that the agent is restarting, so
    /// that they do not reschedule its tasks.
    #[compile_once]
    pub async fn shutdown_for_restart(&self) {
        self.farewell.cancel();
        // The session loop exits once it has notified the managers, and its exit stops the other
        // loops.
        if tokio::time::timeout(RESTART_NOTICE_TIMEOUT, self.tasks.wait()).await.is_err() {
            tracing::warn!("timed out notifying the managers that the daemon is stopping; this node's tasks may be replaced soon");
        }
        self.shutdown().await;
    }

    /// Removes this node's tasks from load balancing before the host shuts down. The tasks keep
    /// running. Gives up after a timeout if no manager is reachable.
    #[compile_once]
    pub async fn withdraw(&self) {
        let recorded = async {
            let (count, counted) = tokio::sync::oneshot::channel();
            self.commands.upgrade()?.send(WorkerCommand::Withdraw(count)).await.ok()?;
            counted.await.ok().filter(|count| *count > 0)?;
            while !self.is_settled() {
                tokio::time::sleep(WITHDRAWAL_POLL_INTERVAL).await;
            }
            Some(())
        };
        match tokio::time::timeout(WITHDRAWAL_TIMEOUT, recorded).await {
            Ok(Some(())) => tokio::time::sleep(VIEW_PROPAGATION_DELAY).await,
            Ok(None) => {}
            Err(_) => tracing::warn!("no manager confirmed that this node's tasks were removed from load balancing; stopping them anyway"),
        }
    }

    /// Stops the session and the worker and waits for both. Containers keep running.
    #[compile_once]
    pub async fn shutdown(&self) {
        self.stop.cancel();
        self.tasks.wait().await;
    }
}

impl Drop for Agent {
    fn drop(&mut self) {
        self.stop.cancel();
    }
}

/// Spawns one of the agent's loops. When any loop exits, all others are stopped, because a partly
/// running agent would look healthy but do nothing.
fn spawn(tasks: &TaskTracker, stop: &CancellationToken, work: impl Future<Output = ()> + Send + 'static) {
    let last = stop.clone().drop_guard();
    tasks.spawn(async move {
        work.await;
        drop(last);
    });
}

async fn open_task_store(directory: Option<PathBuf>) -> Result<TaskStore, TaskStoreError> {
    let Some(directory) = directory else { return Ok(TaskStore::in_memory()) };
    let path = directory.clone();
    let opened = cluster_async::spawn_blocking(move || TaskStore::open(&directory)).await;
    let opened = opened.unwrap_or_else(|error| Err(TaskStoreError::Io { path, what: "opened", source: std::io::Error::other(error) }))?;
    if let Some(aside) = opened.damaged {
        tracing::error!(path = %aside.display(), "the task store was corrupt and has been moved aside; containers keep running, and the managers will resend the assignments");
    }
    Ok(opened.task_store)
}

/// Returns a random value that distinguishes two agents with the same node identity.
fn nonce() -> String {
    IdStream::new(rand::random(), rand::random()).next_id::<cluster_types::id::TaskKind>().to_string()
}

#[cfg(test)]
mod tests;
