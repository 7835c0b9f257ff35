//! The state of a service, as shown by `service ls`. It is computed on demand and never stored.
//!
//! The managers call [`ServiceState::of`] and send the result to clients. A client calls it itself
//! only if the managers are too old to send a result.

use crate::{Service, ServiceMode, UpdateState};

/// The task counts that a service's state and rollout outcome depend on.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct ServiceCounts {
    /// The number of serving tasks.
    pub running: u64,
    /// The desired number of tasks.
    pub desired: u64,
    /// For a job, the number of tasks that completed in its last run and the number that had to
    /// complete. For a service that [may complete](crate::ServiceSpec::may_complete), the first
    /// number counts its completed replicas.
    pub completions: (u64, u64),
    /// Whether the service has tasks on a node with a network failure.
    pub has_failing_node: bool,
}

/// The state of a service or job.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ServiceState {
    /// All desired tasks are serving.
    Ok,
    /// Tasks are missing, or some are on a node with a network failure.
    Degraded,
    /// An update is replacing tasks.
    Updating,
    /// A rollback is replacing tasks.
    RollingBack,
    /// The canaries of an update are waiting for promotion.
    Canary,
    /// The update is paused.
    Paused,
    /// The rollback is paused.
    RollbackPaused,
    /// All desired tasks are serving after a rollback.
    RolledBack,
    /// The job has not started.
    Waiting,
    /// The job is running.
    Running,
    /// The job is waiting for its next scheduled run.
    Scheduled,
    /// The job, or every replica of the service, has completed.
    Completed,
    /// The job has failed.
    Failed,
    /// The job's last run failed, and another one is scheduled.
    FailedScheduled,
}

impl ServiceState {
    /// Returns the state of a service.
    #[must_use]
    pub fn of(service: &Service, counts: ServiceCounts) -> Self {
        match service.update.as_ref().map(|update| update.state) {
            _ if service.spec.mode.is_job() => Self::of_job(service, counts.completions),
            Some(UpdateState::Updating) => Self::Updating,
            Some(UpdateState::RollbackStarted) => Self::RollingBack,
            Some(UpdateState::Canary) => Self::Canary,
            Some(UpdateState::Paused) => Self::Paused,
            Some(UpdateState::RollbackPaused) => Self::RollbackPaused,
            _ if counts.running + counts.completions.0 < counts.desired || counts.has_failing_node => Self::Degraded,
            _ if counts.running == 0 && counts.completions.0 > 0 => Self::Completed,
            Some(UpdateState::RollbackCompleted) => Self::RolledBack,
            Some(UpdateState::Completed) | None => Self::Ok,
        }
    }

    fn of_job(service: &Service, (completed, required): (u64, u64)) -> Self {
        let Some(job) = &service.job else { return Self::Waiting };
        let failed = job.iteration > 0 && completed < required && !job.is_restored;
        match (job.ended.is_some(), job.next.is_some()) {
            _ if job.is_running() => Self::Running,
            (true, true) if failed => Self::FailedScheduled,
            (true, false) if failed => Self::Failed,
            (_, true) => Self::Scheduled,
            (true, false) => Self::Completed,
            (false, false) => Self::Waiting,
        }
    }

    /// Returns the name shown to users.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Ok => "ok",
            Self::Degraded => "degraded",
            Self::Updating => "updating",
            Self::RollingBack => "rolling back",
            Self::Canary => "canary",
            Self::Paused => "paused",
            Self::RollbackPaused => "rollback paused",
            Self::RolledBack => "rolled back",
            Self::Waiting => "waiting",
            Self::Running => "running",
            Self::Scheduled => "scheduled",
            Self::Completed => "completed",
            Self::Failed => "failed",
            Self::FailedScheduled => "failed, scheduled",
        }
    }
}

impl Service {
    /// Returns whether the current update stops after its canaries, and has been neither promoted nor rolled back.
    #[must_use]
    pub fn holds_canaries(&self) -> bool {
        let is_open = |state: UpdateState| !state.is_rollback() && !state.is_completed();
        self.spec.update.canary > 0 && self.update.as_ref().is_some_and(|update| !update.promoted && is_open(update.state))
    }

    /// Returns whether a revision is part of an update that waits for its promotion. Returning to it would give all
    /// replicas a release that only canaries have run.
    #[must_use]
    pub fn is_unpromoted(&self, revision: &crate::Revision) -> bool {
        self.holds_canaries() && self.update.as_ref().is_some_and(|update| update.base.0 > 0 && revision.spec_version > update.base)
    }

    /// Returns a job's completed and required task counts. The arguments are the counts of the
    /// job's last run. If the job has not run yet, the required count comes from the spec instead.
    #[must_use]
    pub fn completions(&self, completed: u64, required: u64) -> (u64, u64) {
        match self.spec.mode {
            _ if self.is_restored_job() => (required, required),
            ServiceMode::ReplicatedJob { total, .. } if self.job.as_ref().is_none_or(|job| job.iteration == 0) => (completed, total),
            _ => (completed, required),
        }
    }
}

impl ServiceMode {
    /// Returns this mode with another number of replicas, or of completions for a job. Returns
    /// `None` for global modes, which cannot be scaled.
    #[must_use]
    pub fn scaled(self, replicas: u64) -> Option<Self> {
        match self {
            Self::Replicated { .. } => Some(Self::Replicated { replicas }),
            Self::ReplicatedJob { max_concurrent, .. } => Some(Self::ReplicatedJob { max_concurrent, total: replicas }),
            Self::Global | Self::GlobalJob => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Author, JobStatus, ServiceId, ServiceSpec, Timestamp, UpdateStatus};

    fn service(mode: ServiceMode) -> Service {
        Service::new(ServiceId::from_bits(1), ServiceSpec { mode, ..ServiceSpec::default() }, Author::default())
    }

    #[test]
    fn an_unfinished_update_takes_precedence_over_missing_tasks() {
        let state = |update: Option<UpdateState>, running, has_failing_node| {
            let update = update.map(|state| UpdateStatus { state, ..UpdateStatus::default() });
            let service = Service { update, ..service(ServiceMode::Replicated { replicas: 2 }) };
            ServiceState::of(&service, ServiceCounts { running, desired: 2, has_failing_node, ..ServiceCounts::default() })
        };
        assert_eq!(state(None, 2, false), ServiceState::Ok);
        assert_eq!(state(None, 1, false), ServiceState::Degraded);
        assert_eq!(state(None, 2, true), ServiceState::Degraded);
        assert_eq!(state(Some(UpdateState::Paused), 1, false), ServiceState::Paused);
        assert_eq!(state(Some(UpdateState::RollbackCompleted), 1, false), ServiceState::Degraded);
        assert_eq!(state(Some(UpdateState::RollbackCompleted), 2, false), ServiceState::RolledBack);
    }

    #[test]
    fn a_job_that_ends_with_too_few_completions_has_failed() {
        let state = |completed, next| {
            let job = Some(JobStatus { iteration: 1, ended: Some(Timestamp(1)), next, ..JobStatus::default() });
            let service = Service { job, ..service(ServiceMode::GlobalJob) };
            ServiceState::of(&service, ServiceCounts { completions: (completed, 2), ..ServiceCounts::default() })
        };
        assert_eq!([state(2, None), state(1, None)], [ServiceState::Completed, ServiceState::Failed]);
        let next = Some(Timestamp(2));
        assert_eq!([state(2, next), state(1, next)], [ServiceState::Scheduled, ServiceState::FailedScheduled]);
    }
}
