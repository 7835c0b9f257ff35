//! How far the tasks of a service have come with a change, at one point in time. It is computed on demand.
//!
//! The judge of `cluster-decide` adds what needs time or blame, and clients print its conclusion.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::{
    FailureAction, RestartCondition, Service, ServiceCounts, ServiceMode, Task, TaskId, TaskState, TaskStatus, Timestamp, UpdateState,
    UpdateStatus, Version,
};

/// The number of failures that make a crash loop.
pub const CRASH_LOOP_FAILURES: usize = 3;
/// The time for which a service from a Compose file may keep failing. Such a service restarts
/// quickly, and often fails a few times until the services that it needs have started.
const COMPOSE_FAILURE_PERIOD: Duration = Duration::from_secs(10);
/// The time after which the managers are assumed to have processed a change. By then they have
/// created the tasks of a global service, and have set an update status if any task must be
/// replaced.
pub const RECONCILE_GRACE_PERIOD: Duration = Duration::from_secs(2);

/// Identifies the change whose outcome is requested.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct RolloutScope {
    /// The spec version that the change created.
    pub version: Version,
    /// Tasks with a spec version below this one are not counted as part of the change. Set only if
    /// the change modified the task template.
    pub floor: Option<Version>,
    /// Tasks that had ended before the change, which do not count as its failures.
    pub ended: BTreeSet<TaskId>,
    /// Tasks that ended before this log index also do not count as failures of the change.
    pub since: Version,
    /// Whether the change is a rollback, so that a completed rollback is a success.
    pub rollback: bool,
    /// If the change started a job run, the number of that run. Earlier runs are ignored.
    pub run: Option<u64>,
    /// Whether the managers have processed the change. They set this themselves.
    pub reconciled: bool,
}

/// The outcome of a change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RolloutOutcome {
    /// The service has not converged yet.
    InProgress,
    /// All desired tasks are serving with the change.
    Succeeded,
    /// Tasks keep failing, or have failed and are not restarted.
    Failing,
    /// Nothing is starting, and the remaining tasks cannot be scheduled.
    Unschedulable,
    /// The change was rolled back.
    RolledBack,
    /// The update or rollback is paused.
    Paused,
    /// The canaries are running and wait for a user to promote them.
    AwaitingPromotion,
    /// The job waits for its next scheduled run.
    JobScheduled,
    /// The job's run has completed.
    JobCompleted,
    /// The job's run ended with too few completions.
    JobFailed,
}

/// The outcome of a change, with its reason and its progress.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RolloutReport {
    /// The outcome.
    pub outcome: RolloutOutcome,
    /// Why the change has not succeeded, or empty if there is nothing to explain.
    pub reason: String,
    /// The number of serving or completed tasks that count toward the goal.
    pub done: u64,
    /// The number of tasks that must serve or complete.
    pub goal: u64,
    /// The number of tasks of the previous spec that are still serving.
    pub old: u64,
    /// Whether the outcome is the result of the change, so that a wait for it is over.
    pub is_final: bool,
}

impl RolloutScope {
    /// Returns the scope of the service's latest change.
    #[must_use]
    pub fn latest(service: &Service, now: Timestamp) -> Self {
        let changed = service.history.last().map(|revision| revision.scaled.as_ref().map_or(revision.at, |scaling| scaling.at));
        Self {
            version: service.spec_version,
            floor: (service.history.len() > 1).then_some(service.spec_version),
            reconciled: changed.is_some_and(|changed| now.since(changed.or_long_ago(now)) >= RECONCILE_GRACE_PERIOD),
            ..Self::default()
        }
    }

    /// Returns the status of the update that rolls out this change or rolls it back.
    #[must_use]
    pub fn update<'s>(&self, service: &'s Service) -> Option<&'s UpdateStatus> {
        let floor = self.floor?;
        service.update.as_ref().filter(|update| update.target >= floor)
    }

    /// Returns whether all desired tasks are serving and no update has started for the change.
    #[must_use]
    pub fn is_idle(&self, service: &Service, serving: u64, desired: u64) -> bool {
        self.update(service).is_none() && serving == desired
    }

    /// Returns whether a task had ended before the change.
    #[must_use]
    pub fn ended_earlier(&self, task: &Task) -> bool {
        let ended_at = if task.life.ended.is_some() { task.life.ended_at } else { task.meta.version };
        self.ended.contains(&task.id) || task.status.state > TaskState::Running && ended_at < self.since
    }

    /// Returns whether a task counts as a failure of the change.
    #[must_use]
    pub fn is_failure(&self, service: &Service, task: &Task) -> bool {
        let state = task.status.state;
        let exited = state == TaskState::Complete && !service.spec.mode.is_job() && !service.spec.may_complete();
        self.includes(task) && (exited || matches!(state, TaskState::Failed | TaskState::Rejected))
    }

    fn includes(&self, task: &Task) -> bool {
        !self.ended_earlier(task) && self.floor.is_none_or(|floor| task.spec_version >= floor)
    }

    /// Returns whether a serving task counts toward the goal. After an update has completed, all
    /// tasks count. During a rollback, all tasks count except the ones created by the change that
    /// is being rolled back.
    fn counts_toward_goal(&self, service: &Service, task: &Task) -> bool {
        let Some(floor) = self.floor else { return true };
        match self.update(service) {
            Some(update) if update.state.is_completed() => true,
            Some(update) if update.state.is_rollback() => task.spec_version < floor || task.spec_version >= update.target,
            Some(_) | None => task.spec_version >= floor,
        }
    }
}

impl RolloutReport {
    /// Decides the outcome of a change. `tasks` are all tasks of the service, including those that
    /// have ended. Pending tasks must carry the reason why they are not scheduled.
    #[must_use]
    pub fn of(service: &Service, counts: ServiceCounts, tasks: &[&Task], scope: &RolloutScope) -> Self {
        let wanted: Vec<&Task> = tasks.iter().copied().filter(|task| task.should_run()).collect();
        let failures = tasks.iter().copied().filter(|task| scope.is_failure(service, task)).collect();
        let rollout = Rollout { service, scope, tasks, wanted, failures };
        let (done, goal, old) = rollout.count(counts);
        let decided = if service.spec.mode.is_job() { rollout.job_outcome(done, goal) } else { rollout.update_outcome() };
        let outcome = decided.unwrap_or_else(|| rollout.task_outcome(done, goal));
        Self { outcome, reason: rollout.reason(outcome).unwrap_or_default(), done, goal, old, is_final: false }
    }
}

/// The inputs from which the outcome of one change is determined.
struct Rollout<'a> {
    service: &'a Service,
    scope: &'a RolloutScope,
    tasks: &'a [&'a Task],
    /// The tasks that should be running.
    wanted: Vec<&'a Task>,
    /// The tasks that count as failures of the change.
    failures: Vec<&'a Task>,
}

impl Rollout<'_> {
    /// Returns the `done`, `goal` and `old` counts of a [`RolloutReport`].
    fn count(&self, counts: ServiceCounts) -> (u64, u64, u64) {
        if self.service.spec.mode.is_job() {
            return (counts.completions.0, counts.completions.1, 0);
        }
        let serving = || self.wanted.iter().filter(|task| self.service.spec.is_satisfied_by(task));
        let all = serving().count() as u64;
        // If no update has started by now, nothing needed replacing and all tasks count.
        if self.scope.reconciled && self.scope.is_idle(self.service, all, counts.desired) {
            return (all, counts.desired, 0);
        }
        let done = serving().filter(|task| self.scope.counts_toward_goal(self.service, task)).count() as u64;
        (done, counts.desired, all - done)
    }

    /// Returns the outcome if the job's status determines it.
    fn job_outcome(&self, done: u64, goal: u64) -> Option<RolloutOutcome> {
        // Until the managers have processed the change, the status describes earlier runs.
        let Some(job) = self.service.job.as_ref().filter(|job| job.cause >= self.scope.version.0) else {
            return Some(RolloutOutcome::InProgress);
        };
        if job.is_restored && self.scope.run.is_none() {
            return Some(RolloutOutcome::JobCompleted);
        }
        if self.service.spec.schedule.is_some() && self.scope.run.is_none() {
            return Some(if job.next.is_some() { RolloutOutcome::JobScheduled } else { RolloutOutcome::InProgress });
        }
        if job.iteration < self.scope.run.unwrap_or(1) {
            return Some(RolloutOutcome::InProgress);
        }
        job.ended.map(|_| if done < goal { RolloutOutcome::JobFailed } else { RolloutOutcome::JobCompleted })
    }

    /// Returns the outcome if the update status determines it.
    fn update_outcome(&self) -> Option<RolloutOutcome> {
        let update = self.scope.update(self.service)?;
        match update.state {
            UpdateState::Canary if self.service.awaits_canary_analysis() || self.is_rescaling(update.base) => None,
            UpdateState::Canary => Some(RolloutOutcome::AwaitingPromotion),
            UpdateState::Paused | UpdateState::RollbackPaused => Some(RolloutOutcome::Paused),
            UpdateState::RollbackCompleted if !self.scope.rollback => Some(RolloutOutcome::RolledBack),
            UpdateState::Updating | UpdateState::Completed | UpdateState::RollbackStarted | UpdateState::RollbackCompleted => None,
        }
    }

    /// Returns whether a service with canaries is scaled to zero, or is about to get a canary after scaling up.
    fn is_rescaling(&self, base: Version) -> bool {
        let canaries = || self.wanted.iter().filter(|task| task.spec_version > base);
        let is_growing = |tasks: u64| tasks == 0 || (self.wanted.len() as u64) < tasks;
        canaries().all(|task| task.status.state < TaskState::Running)
            && (canaries().next().is_some() || self.service.spec.mode.tasks().is_some_and(is_growing))
    }

    fn task_outcome(&self, done: u64, goal: u64) -> RolloutOutcome {
        let (mode, update) = (self.service.spec.mode, self.scope.update(self.service));
        // A global service has no desired tasks until the managers have processed it, so a goal of
        // 0 may only mean that the goal is not known yet.
        let is_goal_known = goal > 0 || self.scope.reconciled || update.is_some() || matches!(mode, ServiceMode::Replicated { .. });
        let is_busy = mode.is_job() || update.is_some_and(|update| update.state.is_running());
        // A task that is stopping may free what a pending one needs.
        let is_changing = |task: &&Task| {
            task.holds_resources() && !task.status.is_unknown() && (task.status.state < TaskState::Running || !task.should_run())
        };
        if done == goal && self.wanted.len() as u64 == goal && is_goal_known && !is_busy {
            if mode == ServiceMode::Global && goal == 0 { RolloutOutcome::Unschedulable } else { RolloutOutcome::Succeeded }
        } else if self.has_failed_without_restart() || (self.keeps_failing() || self.has_stuck_replica()) && !self.has_failure_policy() {
            RolloutOutcome::Failing
        } else if self.unschedulable_reason().is_some() && !self.tasks.iter().any(is_changing) {
            RolloutOutcome::Unschedulable
        } else {
            RolloutOutcome::InProgress
        }
    }

    /// Returns whether some tasks have failed, the restart policy forbids restarting them, and no
    /// other task is still starting.
    fn has_failed_without_restart(&self) -> bool {
        let never = !self.service.spec.mode.is_job() && self.service.spec.task.restart.condition == RestartCondition::None;
        never && !self.failures.is_empty() && self.wanted.iter().all(|task| task.status.state >= TaskState::Running)
    }

    /// Returns whether a replica of a service from a Compose file is unhealthy, or has exited and
    /// will not be restarted.
    fn has_stuck_replica(&self) -> bool {
        let (spec, policy) = (&self.service.spec, &self.service.spec.task.restart);
        let is_stuck = |task: &&Task| match task.status.state {
            TaskState::Complete => policy.condition == RestartCondition::OnFailure && !spec.may_complete(),
            TaskState::Failed => (1..=u64::from(task.failures)).contains(&policy.max_attempts),
            _ => task.status.is_unhealthy(),
        };
        spec.compose().is_some() && !spec.mode.is_job() && self.wanted.iter().filter(|task| self.scope.includes(task)).any(is_stuck)
    }

    /// Returns whether the failures of a service from a Compose file are too recent to give up on
    /// it. Tasks that a node rejects have never run, so waiting would not help them.
    fn is_within_failure_period(&self) -> bool {
        let created = || self.failures.iter().map(|task| task.meta.created);
        let period = created().max().zip(created().min()).map_or(Duration::ZERO, |(last, first)| last.since(first));
        let has_run = self.failures.iter().any(|task| task.status.state != TaskState::Rejected);
        self.service.spec.compose().is_some() && has_run && period < COMPOSE_FAILURE_PERIOD
    }

    /// Returns whether the tasks keep failing. This is the case if one slot has reached
    /// `CRASH_LOOP_FAILURES` and has no running task, or if that many tasks have failed in total and
    /// no task of the change has run yet.
    fn keeps_failing(&self) -> bool {
        if self.failures.len() < CRASH_LOOP_FAILURES || self.is_within_failure_period() {
            return false;
        }
        let mut by_slot = BTreeMap::new();
        self.failures.iter().for_each(|task| *by_slot.entry(task.replica()).or_insert(0) += 1);
        for task in self.tasks.iter().filter(|task| task.status.state == TaskState::Running) {
            by_slot.remove(&task.replica());
        }
        let has_run = |task: &Task| {
            let state = task.status.state;
            task.life.ran.is_some() || state == TaskState::Running || state == TaskState::Complete && self.service.spec.mode.is_job()
        };
        by_slot.values().any(|count| *count >= CRASH_LOOP_FAILURES)
            || !self.tasks.iter().any(|task| self.scope.includes(task) && has_run(task))
    }

    /// Returns whether the update's failure action or the job's attempt limit handles failures.
    fn has_failure_policy(&self) -> bool {
        let spec = &self.service.spec;
        let is_updating = self.scope.update(self.service).is_some_and(|update| update.state.is_running());
        is_updating && spec.update.failure_action != FailureAction::Continue || spec.mode.is_job() && spec.task.restart.max_attempts > 0
    }

    fn unschedulable_reason(&self) -> Option<&String> {
        self.wanted.iter().find_map(|task| task.status.placement_error())
    }

    fn reason(&self, outcome: RolloutOutcome) -> Option<String> {
        match outcome {
            RolloutOutcome::Failing | RolloutOutcome::JobFailed => {
                if let Some(task) = self.wanted.iter().find(|task| task.status.is_unhealthy()) {
                    return Some(format!("{}: {}", task.name(&self.service.spec.name), task.status.health.as_ref()?.describe_failure()));
                }
                let last = self.failures.iter().max_by_key(|task| (task.status.at, task.id))?;
                let (name, state) = (last.name(&self.service.spec.name), last.status.state);
                Some(last.error().map_or_else(|| format!("{name}: {state}"), |error| format!("{name}: {state}: {error}")))
            }
            RolloutOutcome::Unschedulable => self.unschedulable_reason().cloned(),
            RolloutOutcome::RolledBack if !self.service.author.message.is_empty() => Some(self.service.author.message.clone()),
            RolloutOutcome::RolledBack | RolloutOutcome::Paused | RolloutOutcome::AwaitingPromotion => {
                self.scope.update(self.service).map(|update| update.message.clone())
            }
            RolloutOutcome::InProgress | RolloutOutcome::Succeeded | RolloutOutcome::JobScheduled | RolloutOutcome::JobCompleted => None,
        }
    }
}

impl TaskStatus {
    /// Returns why a task has no node, or none that is up.
    #[must_use]
    pub fn placement_error(&self) -> Option<&String> {
        self.error.as_ref().filter(|_| self.state == TaskState::Pending || self.is_unknown())
    }
}

impl Task {
    /// Returns the task's error, or else describes the abnormal exit of its container.
    #[must_use]
    pub fn error(&self) -> Option<String> {
        let container = self.status.container.as_ref();
        let exit = container.and_then(|container| container.exit_code).filter(|code| *code != 0);
        let oom = container.is_some_and(|container| container.oom_killed);
        match (&self.status.error, exit) {
            (Some(error), _) => Some(error.clone()),
            (None, Some(code)) if oom => Some(format!("out of memory: exit code {code}")),
            (None, Some(code)) if self.status.state == TaskState::Failed => Some(format!("exit code {code}")),
            (None, _) => None,
        }
    }
}

#[cfg(test)]
mod tests;
