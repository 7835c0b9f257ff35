//! The hosts: they run the containers of their tasks, and report what becomes of them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use cluster_state::View;
use cluster_types::{
    Cause, Change, ContainerStatus, DesiredState, NodeId, ServiceSpec, Task, TaskId, TaskState, TaskStatus, TaskStep, Timestamp,
};

use crate::program::{Defect, Process, Reaction, Request, Resilience};
use crate::scenario::{DATABASE, EARLIER, RELEASED, Scenario, Storage, WORKER};

/// How long the database takes to accept connections.
const DATABASE_START: Duration = Duration::from_secs(3);

#[derive(Debug, Default)]
pub(crate) struct Hosts {
    pub(crate) off: BTreeSet<NodeId>,
    pub(crate) full: BTreeSet<NodeId>,
    pub(crate) is_outside_down: bool,
    pub(crate) is_outside_full: bool,
    processes: BTreeMap<TaskId, (NodeId, Process)>,
    /// The containers that have ended, and whose hosts have yet to report it.
    ended: BTreeMap<TaskId, Cause>,
    database: Option<TaskId>,
    /// When the released version converted the site's files.
    pub(crate) converted: Option<Timestamp>,
    /// Whether the earlier version has started on converted files.
    pub(crate) has_misread_data: bool,
}

impl Hosts {
    pub(crate) fn cut_power(&mut self, node: NodeId) {
        self.off.insert(node);
        let tasks = Vec::from_iter(self.processes.iter().filter(|(_, (host, _))| *host == node).map(|(task, _)| *task));
        tasks.into_iter().for_each(|task| self.end(task, Cause::HostRestarted));
    }

    pub(crate) fn kill_database(&mut self) {
        self.database.into_iter().for_each(|task| self.end(task, Cause::Exit));
    }

    pub(crate) fn reconnect(&mut self) {
        self.processes.values_mut().for_each(|(_, process)| process.is_disconnected = false);
    }

    fn end(&mut self, task: TaskId, cause: Cause) {
        if let Some((node, _)) = self.processes.remove(&task) {
            self.ended.insert(task, if self.full.contains(&node) && cause == Cause::Exit { Cause::DiskFull } else { cause });
        }
    }

    fn has_database(&self, now: Timestamp) -> bool {
        let process = self.database.and_then(|task| self.processes.get(&task));
        !self.is_outside_down && process.is_some_and(|(_, process)| now.since(process.started) >= DATABASE_START)
    }

    /// Sends a request to a task's container.
    pub(crate) fn request(&mut self, task: TaskId, request: Request<'_>, now: Timestamp) -> Reaction {
        let Some((node, process)) = self.processes.get(&task) else { return Reaction::Refuse };
        let reaction = match process.react(request, self.has_database(now) && (process.is_connected || !self.is_outside_full), now) {
            Reaction::Status(200) if self.full.contains(node) => Reaction::Status(500),
            reaction => reaction,
        };
        if reaction == Reaction::Crash {
            self.end(task, Cause::Exit);
        }
        reaction
    }

    /// Lets the containers run for one step.
    pub(crate) fn run(&mut self, scenario: &Scenario, now: Timestamp) {
        let (has_database, database) = (self.has_database(now), self.database);
        let mut exited = Vec::new();
        for (task, (_, process)) in self.processes.iter_mut().filter(|(task, _)| Some(**task) != database) {
            let is_loaded = now.since(process.started) >= process.loading.max(Duration::from_millis(300));
            process.is_connected = has_database && is_loaded && (process.is_connected || !self.is_outside_full);
            let misses_database = is_loaded && !process.is_connected;
            process.is_disconnected |= misses_database && scenario.resilience == Resilience::StaysDisconnected;
            exited.extend((process.exits(now) || misses_database && scenario.resilience == Resilience::Exits).then_some(*task));
        }
        exited.into_iter().for_each(|task| self.end(task, Cause::Exit));
    }

    /// Moves each task one step toward its desired state, and returns the reports.
    pub(crate) fn report(&mut self, view: &View, scenario: &Scenario, now: Timestamp) -> Vec<Change> {
        let mut reports = Vec::new();
        for task in view.tasks().filter(|task| task.holds_resources()) {
            let Some((node, spec)) = task.node.zip(view.spec_of(task)).filter(|(node, _)| !self.off.contains(node)) else { continue };
            let status = self.advance(task, (node, spec), scenario, now);
            reports.extend(status.map(|status| Change::Task(task.id, TaskStep::Report(node, TaskStatus { at: now, ..status }))));
        }
        reports
    }

    fn advance(&mut self, task: &Task, (node, spec): (NodeId, &ServiceSpec), scenario: &Scenario, now: Timestamp) -> Option<TaskStatus> {
        let status = |state| TaskStatus { state, ..TaskStatus::default() };
        let failure = |state, cause: Cause| TaskStatus { error: Some(cause.word().to_owned()), cause: Some(cause), ..status(state) };
        let defect = scenario.defect.filter(|_| spec.task.container.image == RELEASED);
        if let Some(cause) = self.ended.remove(&task.id) {
            let container = Some(ContainerStatus { exit_code: Some(1), ..ContainerStatus::default() });
            return Some(TaskStatus { container, ..failure(TaskState::Failed, cause) });
        }
        match (task.desired, task.status.state) {
            (DesiredState::Shutdown | DesiredState::Remove, _) => {
                self.processes.remove(&task.id);
                Some(status(TaskState::Shutdown))
            }
            (_, TaskState::Assigned) if self.full.contains(&node) => Some(failure(TaskState::Failed, Cause::DiskFull)),
            (_, TaskState::Assigned) if defect == Some(Defect::MissingImage) => Some(failure(TaskState::Rejected, Cause::Image)),
            (_, TaskState::Assigned) => Some(status(TaskState::Ready)),
            (DesiredState::Running, TaskState::Ready) => {
                self.start(task, (node, spec), scenario, now);
                let listening_ports = spec.compose().filter(|_| defect != Some(Defect::NeverListens)).map(|it| it.traffic_ports.clone());
                let listening_ports = listening_ports.unwrap_or_default();
                let container =
                    ContainerStatus { pid: Some(1), is_listening: !listening_ports.is_empty(), listening_ports, ..Default::default() };
                Some(TaskStatus { container: Some(container), ..status(TaskState::Running) })
            }
            _ => None,
        }
    }

    fn start(&mut self, task: &Task, (node, spec): (NodeId, &ServiceSpec), scenario: &Scenario, now: Timestamp) {
        let (image, has_files) = (spec.task.container.image.as_str(), !spec.task.container.mounts.is_empty());
        if spec.name == DATABASE {
            self.database = Some(task.id);
        }
        if has_files && image == RELEASED && scenario.storage == (Storage::Embedded { migrates: true }) {
            self.converted.get_or_insert(now);
        }
        self.has_misread_data |= has_files && image == EARLIER && self.converted.is_some();
        let is_worker = spec.name == WORKER || spec.compose().is_some_and(|options| options.traffic_ports.is_empty());
        let (defect, loading) = if image == RELEASED { (scenario.defect, scenario.loading) } else { (None, Duration::from_millis(300)) };
        self.processes
            .insert(task.id, (node, Process { started: now, loading, defect, is_worker, is_connected: false, is_disconnected: false }));
    }
}
