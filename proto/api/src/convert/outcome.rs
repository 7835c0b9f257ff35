//! Conversions for the state of a service and the outcome of a rollout.

use cluster_types::{RolloutOutcome, RolloutReport, RolloutScope, ServiceState, Version};

use super::{FieldError, parsed, same_values, variant};
use crate::pb;

same_values!(ServiceState, pb::ServiceState:
    Ok = Ok, Degraded = Degraded, Updating = Updating, RollingBack = RollingBack, Canary = Canary, Paused = Paused,
    RollbackPaused = RollbackPaused, RolledBack = RolledBack, Waiting = Waiting, Running = Running, Scheduled = Scheduled,
    Completed = Completed, Failed = Failed, FailedScheduled = FailedScheduled);
same_values!(RolloutOutcome, pb::RolloutOutcome:
    InProgress = InProgress, Succeeded = Succeeded, Failing = Failing, Unschedulable = Unschedulable, RolledBack = RolledBack,
    Paused = Paused, AwaitingPromotion = AwaitingPromotion, JobScheduled = JobScheduled, JobCompleted = JobCompleted,
    JobFailed = JobFailed);

impl From<&RolloutScope> for pb::RolloutScope {
    fn from(scope: &RolloutScope) -> Self {
        Self {
            version: scope.version.0,
            floor: scope.floor.map(|floor| floor.0),
            ended: scope.ended.iter().map(ToString::to_string).collect(),
            since: scope.since.0,
            rollback: scope.rollback,
            run: scope.run,
        }
    }
}

impl TryFrom<pb::RolloutScope> for RolloutScope {
    type Error = FieldError;

    fn try_from(scope: pb::RolloutScope) -> Result<Self, FieldError> {
        Ok(Self {
            version: Version(scope.version),
            floor: scope.floor.map(Version),
            ended: scope.ended.iter().map(|id| parsed("ended", id)).collect::<Result<_, _>>()?,
            since: Version(scope.since),
            rollback: scope.rollback,
            run: scope.run,
            reconciled: false,
        })
    }
}

impl From<&RolloutReport> for pb::RolloutReport {
    fn from(report: &RolloutReport) -> Self {
        let outcome = pb::RolloutOutcome::from(report.outcome).into();
        Self { outcome, reason: report.reason.clone(), done: report.done, goal: report.goal, old: report.old, is_final: report.is_final }
    }
}

impl TryFrom<pb::RolloutReport> for RolloutReport {
    type Error = FieldError;

    fn try_from(report: pb::RolloutReport) -> Result<Self, FieldError> {
        let outcome = variant::<pb::RolloutOutcome, _>("outcome", report.outcome)?;
        Ok(Self { outcome, reason: report.reason, done: report.done, goal: report.goal, old: report.old, is_final: report.is_final })
    }
}
