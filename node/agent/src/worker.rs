//! The worker is a single loop that owns all tasks of the node. It advances the state machine of
//! each task that had an event, and calls the container runtime.
//!
//! Each round steps the ready tasks, writes the results to the task store in one batch, and then
//! starts the actions. Events accumulate while the disk is busy, so a thousand assignments need
//! only a few syncs. Actions run concurrently with the loop, with bounded concurrency and at most
//! one per task. Every action ends by inspecting the container.
//!
//! The worker is independent of sessions: it receives [`WorkerCommand`]s and writes to the
//! [`ReportQueue`].

mod job;
mod probes;
mod round;
mod task_entry;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use cluster_runtime::{ContainerEvent, Runtime};
use cluster_task::TrackedTask;
use cluster_types::{DesiredState, FileContent, KnownManagers, NodeId, SyncSet, SyncUpdate, TaskAssignment, TaskId, TaskState, Timestamp};
use tokio::sync::{broadcast, mpsc};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

pub(crate) use self::job::last_lines;
use crate::clock::Clock;
use crate::reports::ReportQueue;
use crate::task_store::{Record, StoreContents, TaskStore};

use job::{ConcurrencyLimits, JobResult};
use probes::FinishedProbe;

/// The delay before retrying a failed operation: listing containers, inspecting one or writing to
/// the task store.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// The interval at which every container is inspected, in case an event was lost.
const POLL_INTERVAL: Duration = Duration::from_secs(60);

/// A command from the session to the worker.
#[derive(Debug)]
pub(crate) enum WorkerCommand {
    /// A session with a leader was opened, or the set of managers changed.
    Opened { incarnation: u64, term: u64, managers: Vec<String>, known: KnownManagers },
    /// An update of the secrets and configs that the node's tasks need. It arrives before their
    /// assignments.
    UpdateSecretsAndConfigs(SyncUpdate<FileContent>),
    /// An update of the node's assignments.
    Assign(SyncUpdate<TaskAssignment>),
    /// The node was removed from the cluster, so all its tasks must be removed.
    Evict,
    /// The host is shutting down, so running tasks must be reported as not ready. The worker
    /// responds with the number of those tasks.
    Withdraw(tokio::sync::oneshot::Sender<usize>),
}

/// The configuration of a worker.
pub(crate) struct WorkerConfig {
    pub(crate) node: NodeId,
    pub(crate) runtime: Arc<dyn Runtime>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) reports: Arc<ReportQueue>,
    pub(crate) task_store: TaskStore,
    pub(crate) boot_id: String,
}

pub(crate) struct Worker {
    node: NodeId,
    runtime: Arc<dyn Runtime>,
    clock: Arc<dyn Clock>,
    reports: Arc<ReportQueue>,
    /// The task store, or `None` for fake agents, which persist nothing.
    task_store: Option<Arc<Mutex<TaskStore>>>,
    held: BTreeMap<TaskId, TrackedTask>,
    /// The secrets and configs of tasks that have yet to start. They are never persisted, and the
    /// managers resend them after a restart.
    values: SyncSet<FileContent>,
    /// Containers that are not in the task store. They are left alone until the first full set of
    /// assignments shows whether they are orphaned.
    strays: BTreeSet<TaskId>,
    /// The tasks to step in the next round.
    ready: BTreeSet<TaskId>,
    wakes: BTreeSet<(Timestamp, TaskId)>,
    jobs: JoinSet<JobResult>,
    /// The probes in progress. They are separate from the jobs, so a slow probe blocks nothing
    /// else, not even actions on its own container.
    probes: JoinSet<FinishedProbe>,
    permits: ConcurrencyLimits,
    unsaved: Vec<Record>,
    unsaved_matters: bool,
    incarnation: u64,
}

impl Worker {
    /// Creates a worker from the task store and the runtime's existing containers. Retries until
    /// the runtime can list them.
    pub(crate) async fn new(config: WorkerConfig) -> Self {
        let contents = config.task_store.contents().clone();
        let mut worker = Self {
            node: config.node,
            permits: ConcurrencyLimits::default(),
            runtime: config.runtime,
            clock: config.clock,
            reports: config.reports,
            task_store: (!config.task_store.is_in_memory()).then(|| Arc::new(Mutex::new(config.task_store))),
            held: BTreeMap::new(),
            values: SyncSet::new(),
            strays: BTreeSet::new(),
            ready: BTreeSet::new(),
            wakes: BTreeSet::new(),
            jobs: JoinSet::new(),
            probes: JoinSet::new(),
            unsaved: Vec::new(),
            unsaved_matters: false,
            incarnation: contents.fence.0,
        };
        let present = worker.list().await;
        worker.adopt(contents, present, &config.boot_id);
        worker
    }

    async fn list(&self) -> BTreeSet<TaskId> {
        loop {
            match self.runtime.list().await {
                Ok(tasks) => return tasks.into_iter().collect(),
                Err(error) => tracing::error!(%error, "failed to list containers; retrying"),
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }

    /// Restores the tasks of a previous run of the agent.
    fn adopt(&mut self, contents: StoreContents, mut present: BTreeSet<TaskId>, boot_id: &str) {
        let rebooted = !contents.boot_id.is_empty() && contents.boot_id != boot_id;
        for (task, known) in contents.tasks {
            let mut held = TrackedTask::adopted(known.assignment, known.memory, present.remove(&task));
            if rebooted && held.mark_rebooted() {
                self.unsaved.push(task_entry::memory_record(&held, task));
            }
            if held.assignment.is_some() {
                // The status is reported again because it is unknown whether the managers received
                // it.
                self.reports.put(task, &held.memory.status);
            }
            self.held.insert(task, held);
            self.ready.insert(task);
        }
        tracing::info!(tasks = self.held.len(), unknown = present.len(), rebooted, "adopted the existing containers");
        self.strays = present;
        if contents.boot_id != boot_id {
            self.save(Record::Boot(boot_id.to_owned()));
        }
    }

    /// Runs until `stop` is cancelled. Containers are left running.
    pub(crate) async fn run(mut self, mut commands: mpsc::Receiver<WorkerCommand>, stop: CancellationToken) {
        let mut events = self.runtime.events();
        let mut commands_open = true;
        let mut survey = tokio::time::interval_at(tokio::time::Instant::now() + POLL_INTERVAL, POLL_INTERVAL);
        survey.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            self.round().await;
            let wake = self.until_wake();
            tokio::select! {
                () = stop.cancelled() => break,
                command = commands.recv(), if commands_open => match command {
                    Some(command) => self.handle_command(command),
                    None => commands_open = false,
                },
                event = events.recv() => self.handle_event(event).await,
                Some(finished) = self.jobs.join_next(), if !self.jobs.is_empty() => self.handle_job_result(finished),
                Some(probed) = self.probes.join_next(), if !self.probes.is_empty() => self.handle_probe_result(probed),
                _ = survey.tick() => self.mark_all_stale(),
                () = tokio::time::sleep(wake.unwrap_or_default()), if wake.is_some() => {}
            }
            self.drain(&mut commands, &mut events).await;
        }
        // Operations that were started may continue in the runtime, which is safe because they are
        // idempotent.
        self.jobs.abort_all();
        self.probes.abort_all();
    }

    /// Handles all pending commands, results and events, so that one write to the task store covers
    /// them all.
    async fn drain(&mut self, commands: &mut mpsc::Receiver<WorkerCommand>, events: &mut broadcast::Receiver<ContainerEvent>) {
        while let Ok(command) = commands.try_recv() {
            self.handle_command(command);
        }
        while let Some(finished) = self.jobs.try_join_next() {
            self.handle_job_result(finished);
        }
        while let Some(probed) = self.probes.try_join_next() {
            self.handle_probe_result(probed);
        }
        loop {
            match events.try_recv() {
                Ok(event) => self.handle_event(Ok(event)).await,
                Err(broadcast::error::TryRecvError::Lagged(missed)) => {
                    self.handle_event(Err(broadcast::error::RecvError::Lagged(missed))).await;
                }
                Err(broadcast::error::TryRecvError::Empty | broadcast::error::TryRecvError::Closed) => return,
            }
        }
    }

    fn handle_command(&mut self, command: WorkerCommand) {
        match command {
            WorkerCommand::Opened { incarnation, term, managers, known } => {
                self.save(Record::KnownManagers(known));
                self.handle_session_opened(incarnation, term, managers);
            }
            WorkerCommand::UpdateSecretsAndConfigs(delivery) => delivery.apply(&mut self.values),
            WorkerCommand::Assign(delivery) => self.assign(delivery),
            WorkerCommand::Withdraw(count) => {
                self.reports.withdraw();
                let running =
                    self.held.iter().filter(|(_, held)| held.assignment.is_some() && held.memory.status.state == TaskState::Running);
                let withdrawn = running.inspect(|(task, held)| self.reports.put(**task, &held.memory.status)).count();
                // The caller may have given up waiting.
                let _ = count.send(withdrawn);
            }
            WorkerCommand::Evict => {
                self.values.clear();
                self.assign(SyncUpdate::full(&BTreeMap::new()));
            }
        }
    }

    fn handle_session_opened(&mut self, incarnation: u64, term: u64, managers: Vec<String>) {
        self.save(Record::Fence(incarnation, term));
        if !managers.is_empty() {
            self.save(Record::Managers(managers));
        }
        if incarnation > self.incarnation {
            // The cluster was recovered, and the managers may have lost statuses that they had
            // acknowledged, so report all statuses again.
            self.incarnation = incarnation;
            self.held.iter().for_each(|(task, held)| self.reports.put(*task, &held.memory.status));
        }
    }

    fn assign(&mut self, delivery: SyncUpdate<TaskAssignment>) {
        if delivery.full {
            let wanted: BTreeSet<TaskId> = delivery.put.iter().map(|assignment| assignment.task).collect();
            let strays = std::mem::take(&mut self.strays);
            for task in strays {
                self.held.entry(task).or_insert_with(TrackedTask::unobserved);
            }
            let gone: Vec<TaskId> = self.held.keys().filter(|task| !wanted.contains(*task)).copied().collect();
            gone.into_iter().for_each(|task| self.unassign(task));
        }
        for assignment in delivery.put {
            let task = assignment.task;
            let stray = self.strays.remove(&task);
            let held = self.held.entry(task).or_insert_with(|| if stray { TrackedTask::unobserved() } else { TrackedTask::default() });
            // The managers never ask for a task that they know to have ended. One that starts from an older disk has lost
            // a status that it had acknowledged.
            if held.memory.status.state.is_terminal() && assignment.desired <= DesiredState::Running {
                self.reports.put(task, &held.memory.status);
            }
            if held.assignment.as_ref() != Some(&assignment) {
                held.assignment = Some(Arc::clone(&assignment));
                self.save(Record::Assigned(assignment));
                self.ready.insert(task);
            }
        }
        delivery.remove.into_iter().for_each(|task| self.unassign(task));
    }

    fn unassign(&mut self, task: TaskId) {
        if let Some(held) = self.held.get_mut(&task) {
            held.assignment = None;
            self.reports.forget(task);
            self.save(Record::Unassigned(task));
            self.ready.insert(task);
        }
    }

    /// Handles a container event. If events were missed, all containers are inspected.
    async fn handle_event(&mut self, event: Result<ContainerEvent, broadcast::error::RecvError>) {
        match event {
            Ok(event) => self.mark_stale(event.task),
            Err(broadcast::error::RecvError::Lagged(_)) => self.mark_all_stale(),
            Err(broadcast::error::RecvError::Closed) => {
                tracing::error!("the runtime's event stream was closed");
                tokio::time::sleep(RETRY_DELAY).await;
            }
        }
    }

    fn mark_all_stale(&mut self) {
        self.held.values_mut().for_each(|held| held.stale = true);
        self.ready.extend(self.held.keys());
    }

    fn mark_stale(&mut self, task: TaskId) {
        if let Some(held) = self.held.get_mut(&task) {
            held.stale = true;
            self.ready.insert(task);
        }
    }

    /// Returns the time until the next scheduled wake-up, if there is one.
    fn until_wake(&self) -> Option<Duration> {
        self.wakes.first().map(|(at, _)| at.since(self.clock.now()))
    }

    /// Queues a record that must be synced to disk before the worker acts on it.
    fn save(&mut self, record: Record) {
        self.unsaved.push(record);
        self.unsaved_matters = true;
    }
}

#[cfg(test)]
mod tests;
