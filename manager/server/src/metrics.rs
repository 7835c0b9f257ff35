//! Counts the objects in a manager's state for metrics. The counts are computed on demand, and a
//! follower counts its local state.

use std::collections::BTreeMap;

use cluster_decide::services::counts;
use cluster_decide::storage::backup::Coverage;
use cluster_state::View;
use cluster_types::backup::Repository;
use cluster_types::{Availability, JobStatus, NodeState, Service, ServiceCounts, TaskState, UpdateState};

/// The object counts of the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ClusterMetrics {
    /// The number of nodes in each state.
    pub nodes: BTreeMap<NodeState, u64>,
    /// The number of nodes that are down, other than drained workers.
    pub lost_nodes: u64,
    /// The number of tasks in each state, including terminated tasks that are still retained.
    pub tasks: BTreeMap<TaskState, u64>,
    /// The metrics of each service.
    pub services: Vec<ServiceMetrics>,
    /// The number of networks.
    pub networks: u64,
    /// The state of the backups of each subject in each target.
    pub backups: Vec<BackupMetrics>,
    /// The number of volumes that have no backup and have not opted out.
    pub unprotected_volumes: u64,
    /// The volumes with a standby, each with whether that would take over by itself.
    pub standbys: BTreeMap<String, bool>,
}

/// The state of the backups in one repository.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BackupMetrics {
    /// The target's name.
    pub target: String,
    /// The repository's record, without its key.
    pub repository: Repository,
}

/// The task counts of one service.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ServiceMetrics {
    /// The service name.
    pub name: String,
    /// The service's state, which is one of [`ClusterMetrics::SERVICE_STATES`].
    pub state: &'static str,
    /// The desired number of tasks, without the completed replicas.
    pub wanted: u64,
    /// The number of replicas that have finished their work, if the service is not a job.
    pub completed: u64,
    /// The number of running tasks, whether or not they are ready.
    pub running: u64,
    /// The number of running tasks that receive traffic.
    pub serving: u64,
    /// For a job, whether its last finished run failed.
    pub has_job_failed: Option<bool>,
}

impl ClusterMetrics {
    /// All values of a service's state.
    pub const SERVICE_STATES: [&'static str; 4] = ["ok", "degraded", "updating", "paused"];

    /// Counts the objects in a view.
    #[must_use]
    pub fn of(view: &View) -> Self {
        let mut tally = Self { networks: view.networks().count() as u64, ..Self::default() };
        view.nodes().for_each(|node| *tally.nodes.entry(node.status.state).or_default() += 1);
        view.tasks().for_each(|task| *tally.tasks.entry(task.status.state).or_default() += 1);
        tally.services = view.services().map(|service| ServiceMetrics::of(view, service).without_finished_run(service)).collect();
        let down = view.nodes().filter(|node| node.status.state == NodeState::Down);
        tally.lost_nodes = down.filter(|node| node.spec.availability != Availability::Drain || node.is_manager()).count() as u64;
        let backups = |stored: &Repository| {
            Some(BackupMetrics { target: view.named(stored.target)?.name.clone(), repository: Repository { key: None, ..stored.clone() } })
        };
        let coverage = Coverage::of(view);
        tally.backups = coverage.repositories(view).filter_map(backups).collect();
        tally.unprotected_volumes = coverage.unprotected(view).len() as u64;
        for (_, set) in cluster_decide::queries::standbys::active_sets(view) {
            tally
                .standbys
                .extend(set.volumes.keys().map(|name| (name.clone(), cluster_decide::storage::standby::can_take_over(view, set))));
        }
        tally
    }
}

impl ServiceMetrics {
    /// A job desires no task between its runs.
    fn without_finished_run(self, service: &Service) -> Self {
        let is_idle_job = service.spec.mode.is_job() && !service.job.as_ref().is_some_and(JobStatus::is_running);
        Self { wanted: if is_idle_job { 0 } else { self.wanted }, ..self }
    }

    /// Counts the tasks of a service.
    fn of(view: &View, service: &Service) -> Self {
        let ServiceCounts { running: serving, desired, completions, .. } = counts::of(view, service);
        let completed = if service.spec.mode.is_job() { 0 } else { completions.0 };
        let (wanted, running) = (desired - completed, counts::running_tasks(view, service).count() as u64);
        let state = match service.update.as_ref().map(|update| update.state) {
            Some(UpdateState::Updating | UpdateState::RollbackStarted | UpdateState::Canary) => "updating",
            Some(UpdateState::Paused | UpdateState::RollbackPaused) => "paused",
            // Jobs are never degraded, because their tasks are meant to exit.
            _ if serving < wanted && !service.spec.mode.is_job() => "degraded",
            Some(UpdateState::Completed | UpdateState::RollbackCompleted) | None => "ok",
        };
        let has_job_failed = service.spec.mode.is_job().then(|| service.job.as_ref().is_some_and(JobStatus::has_failed));
        Self { has_job_failed, name: service.spec.name.clone(), state, wanted, completed, running, serving }
    }
}
