//! The worker is a single loop that owns all tasks of the node, steps those that had an event, and
//! calls the container runtime.
//!
//! Each round steps the ready tasks, writes the results to the task store in one batch, and then
//! starts the actions. Events accumulate while the disk is busy, so a thousand assignments need
//! only a few syncs. Actions run concurrently with the loop, with bounded concurrency and at most
//! one per task, and each ends by inspecting the container.
//!
//! The worker is independent of sessions: it receives [`WorkerCommand`]s and writes to the
//! [`ReportQueue`].

mod held;
mod job;
mod probes;
mod round;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use cluster_runtime::{ContainerEvent, Runtime};
use cluster_task::HeldTask;
use cluster_types::{Delivery, Items, KnownManagers, NodeId, NodeValue, TaskAssignment, TaskId, TaskState, Timestamp};
use tokio::sync::{broadcast, mpsc};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use crate::clock::Clock;
use crate::ledger::{Contents, Ledger, Record};
use crate::reports::Reports;

use job::{Finished, Permits};
use probes::Probed;

/// The delay before retrying a failed operation: listing containers, inspecting one or writing to
/// the task store.
const RETRY: Duration = Duration::from_secs(1);

/// The interval at which every container is inspected, in case an event was lost.
const LOOK_AGAIN: Duration = Duration::from_secs(60);

/// A command from the session to the worker.
#[derive(Debug)]
pub(crate) enum Command {
    /// A session with a leader was opened, or the set of managers changed.
    Opened { incarnation: u64, term: u64, managers: Vec<String>, known: KnownManagers },
    /// An update of the secrets and configs that the node's tasks need. It arrives before their
    /// assignments.
    Hold(Delivery<NodeValue>),
    /// An update of the node's assignments.
    Assign(Delivery<TaskAssignment>),
    /// The node was removed from the cluster, so all its tasks must be removed.
    Evict,
    /// The host is shutting down: running tasks are reported as not ready. The response is their
    /// number.
    Withdraw(tokio::sync::oneshot::Sender<usize>),
}

/// The configuration of a worker.
pub(crate) struct WorkerConfig {
    pub(crate) node: NodeId,
    pub(crate) runtime: Arc<dyn Runtime>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) reports: Arc<Reports>,
    pub(crate) ledger: Ledger,
    pub(crate) boot_id: String,
}

pub(crate) struct Worker {
    node: NodeId,
    runtime: Arc<dyn Runtime>,
    clock: Arc<dyn Clock>,
    reports: Arc<Reports>,
    /// The task store, or `None` for fake agents, which persist nothing.
    ledger: Option<Arc<Mutex<Ledger>>>,
    held: BTreeMap<TaskId, HeldTask>,
    /// The secrets and configs of tasks that have yet to start. They are never persisted, and the
    /// managers resend them after a restart.
    values: Items<NodeValue>,
    /// Containers that are not in the task store. They are left alone until the first full set of
    /// assignments shows whether they are orphaned.
    strays: BTreeSet<TaskId>,
    /// The tasks to step in the next round.
    ready: BTreeSet<TaskId>,
    wakes: BTreeSet<(Timestamp, TaskId)>,
    jobs: JoinSet<Finished>,
    /// The probes in progress. They are separate from the jobs, so a slow probe blocks nothing
    /// else, not even actions on its own container.
    probes: JoinSet<Probed>,
    permits: Permits,
    unsaved: Vec<Record>,
    unsaved_matters: bool,
    incarnation: u64,
}

impl Worker {
    /// Creates a worker from the task store and the runtime's existing containers. Retries until
    /// the runtime can list them.
    pub(crate) async fn new(config: WorkerConfig) -> Self {
        let contents = config.ledger.contents().clone();
        let mut worker = Self {
            node: config.node,
            permits: Permits::default(),
            runtime: config.runtime,
            clock: config.clock,
            reports: config.reports,
            ledger: (!config.ledger.is_in_memory()).then(|| Arc::new(Mutex::new(config.ledger))),
            held: BTreeMap::new(),
            values: Items::new(),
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
            tokio::time::sleep(RETRY).await;
        }
    }

    /// Restores the tasks of a previous run of the agent.
    fn adopt(&mut self, contents: Contents, mut present: BTreeSet<TaskId>, boot_id: &str) {
        let rebooted = !contents.boot_id.is_empty() && contents.boot_id != boot_id;
        for (task, known) in contents.tasks {
            let mut held = HeldTask::adopted(known.assignment, known.memory, present.remove(&task));
            if rebooted && held.mark_rebooted() {
                self.unsaved.push(held::record(&held, task));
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
    pub(crate) async fn run(mut self, mut commands: mpsc::Receiver<Command>, stop: CancellationToken) {
        let mut events = self.runtime.events();
        let mut commands_open = true;
        let mut survey = tokio::time::interval_at(tokio::time::Instant::now() + LOOK_AGAIN, LOOK_AGAIN);
        survey.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            self.round().await;
            let wake = self.until_wake();
            tokio::select! {
                () = stop.cancelled() => break,
                command = commands.recv(), if commands_open => match command {
                    Some(command) => self.hear(command),
                    None => commands_open = false,
                },
                event = events.recv() => self.notice(event).await,
                Some(finished) = self.jobs.join_next(), if !self.jobs.is_empty() => self.take_in(finished),
                Some(probed) = self.probes.join_next(), if !self.probes.is_empty() => self.take_in_probe(probed),
                _ = survey.tick() => self.look_again_at_all(),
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
    async fn drain(&mut self, commands: &mut mpsc::Receiver<Command>, events: &mut broadcast::Receiver<ContainerEvent>) {
        while let Ok(command) = commands.try_recv() {
            self.hear(command);
        }
        while let Some(finished) = self.jobs.try_join_next() {
            self.take_in(finished);
        }
        while let Some(probed) = self.probes.try_join_next() {
            self.take_in_probe(probed);
        }
        loop {
            match events.try_recv() {
                Ok(event) => self.notice(Ok(event)).await,
                Err(broadcast::error::TryRecvError::Lagged(missed)) => {
                    self.notice(Err(broadcast::error::RecvError::Lagged(missed))).await;
                }
                Err(broadcast::error::TryRecvError::Empty | broadcast::error::TryRecvError::Closed) => return,
            }
        }
    }

    fn hear(&mut self, command: Command) {
        match command {
            Command::Opened { incarnation, term, managers, known } => {
                self.save(Record::KnownManagers(known));
                self.opened(incarnation, term, managers);
            }
            Command::Hold(delivery) => delivery.apply(&mut self.values),
            Command::Assign(delivery) => self.assign(delivery),
            Command::Withdraw(count) => {
                self.reports.withdraw();
                let running =
                    self.held.iter().filter(|(_, held)| held.assignment.is_some() && held.memory.status.state == TaskState::Running);
                let withdrawn = running.inspect(|(task, held)| self.reports.put(**task, &held.memory.status)).count();
                // The caller may have given up waiting.
                let _ = count.send(withdrawn);
            }
            Command::Evict => {
                self.values.clear();
                self.assign(Delivery::whole(&BTreeMap::new()));
            }
        }
    }

    fn opened(&mut self, incarnation: u64, term: u64, managers: Vec<String>) {
        self.save(Record::Fence(incarnation, term));
        if !managers.is_empty() {
            self.save(Record::Managers(managers));
        }
        if incarnation > self.incarnation {
            // After a recovery, the managers may have lost statuses that they had acknowledged.
            self.incarnation = incarnation;
            self.held.iter().for_each(|(task, held)| self.reports.put(*task, &held.memory.status));
        }
    }

    fn assign(&mut self, delivery: Delivery<TaskAssignment>) {
        if delivery.full {
            let wanted: BTreeSet<TaskId> = delivery.put.iter().map(|assignment| assignment.task).collect();
            let strays = std::mem::take(&mut self.strays);
            for task in strays {
                self.held.entry(task).or_insert_with(HeldTask::unseen);
            }
            let gone: Vec<TaskId> = self.held.keys().filter(|task| !wanted.contains(*task)).copied().collect();
            gone.into_iter().for_each(|task| self.unassign(task));
        }
        for assignment in delivery.put {
            let task = assignment.task;
            let stray = self.strays.remove(&task);
            let held = self.held.entry(task).or_insert_with(|| if stray { HeldTask::unseen() } else { HeldTask::default() });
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
    async fn notice(&mut self, event: Result<ContainerEvent, broadcast::error::RecvError>) {
        match event {
            Ok(event) => self.look_again(event.task),
            Err(broadcast::error::RecvError::Lagged(_)) => self.look_again_at_all(),
            Err(broadcast::error::RecvError::Closed) => {
                tracing::error!("the runtime's event stream was closed");
                tokio::time::sleep(RETRY).await;
            }
        }
    }

    fn look_again_at_all(&mut self) {
        self.held.values_mut().for_each(|held| held.stale = true);
        self.ready.extend(self.held.keys());
    }

    fn look_again(&mut self, task: TaskId) {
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
