//! Tracks a service's progress from successive polls, without I/O. Decides which changes to report,
//! and puts the managers' result into words.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use cluster_types::{Cause, RolloutOutcome, RolloutScope, TaskId, TaskState, UpdateState, Version};

use super::{Reported, service_warning as warning, summary};
use crate::{Failure, ServiceView, TaskView, format_elapsed, rfc3339};

/// Above this number of tasks, only errors and counts are reported.
const MAX_TASKS_WITH_DETAIL: u64 = 20;

/// The change to wait for.
#[derive(Debug, Clone, Default)]
pub struct WaitGoal {
    /// The service's name.
    pub name: String,
    /// The spec version that the command created.
    pub version: Version,
    /// Tasks with a spec version below this one are not counted as part of the change. Set only if
    /// the change modified the task template.
    pub floor: Option<Version>,
    /// Tasks that had ended before the command, which do not count as its failures.
    pub ended: BTreeSet<TaskId>,
    /// Tasks that ended before this log index also do not count as failures of the command.
    pub since: Version,
    /// Whether the command requested a rollback, so that a completed rollback is a success.
    pub rollback: bool,
    /// If the command started a job run, the number of that run. Earlier runs are ignored.
    pub run: Option<u64>,
    /// Whether the command has not changed the service, and waits until it is healthy.
    pub checks_health: bool,
}

impl WaitGoal {
    /// Returns the scope to send to the managers.
    #[must_use]
    pub fn scope(&self) -> RolloutScope {
        let Self { version, floor, since, rollback, run, .. } = *self;
        RolloutScope { version, floor, ended: self.ended.clone(), since, rollback, run, reconciled: false }
    }
}

/// The progress observed so far.
#[derive(Debug, Clone)]
pub struct Progress {
    goal: WaitGoal,
    seen: BTreeMap<TaskId, (TaskState, String)>,
    /// The tasks that have ended, by slot.
    failures: BTreeMap<String, Vec<TaskId>>,
    /// Whether all tasks without a node were waiting for a dependency in the last poll.
    awaits_dependency: bool,
    /// The last reported count, or `None` before the first poll.
    counted: Option<(u64, u64)>,
    /// What the managers last said that the wait is for.
    obstacle: String,
    /// The descriptions of the tasks that were seen unhealthy, which outlast a rollback.
    unhealthy: BTreeMap<TaskId, String>,
    blind: bool,
    /// The last reported update state.
    update: Option<UpdateState>,
    /// The warnings seen in the last poll, and those already reported.
    problems: BTreeSet<String>,
    warned: BTreeSet<String>,
}

/// The result of one poll.
#[derive(Debug, Clone, Default)]
pub struct ProgressUpdate {
    /// The number of running or completed tasks that count toward the goal.
    pub running: u64,
    /// The desired number of tasks.
    pub goal: u64,
    /// The label of the count: `running`, `updated` or `completed`.
    pub unit: &'static str,
    /// The number of tasks of the previous spec that are still serving.
    pub old: u64,
    /// The changes to report, one per line.
    pub lines: Vec<String>,
    /// Problems that do not block the wait.
    pub warnings: Vec<String>,
    /// The status shown next to the count in the progress bar.
    pub now: String,
    /// The remark appended to the final line.
    pub remark: String,
    /// Whether the wait is over.
    pub verdict: WaitOutcome,
    /// The reasons why tasks are not scheduled.
    pub(super) pending: Vec<String>,
    /// Descriptions of the tasks that ended.
    pub(super) ended: Vec<String>,
    /// Whether any of the ended tasks had a container, and so may have logs.
    pub(super) wrote: bool,
}

impl ProgressUpdate {
    /// Creates an update that counts something other than tasks.
    pub fn from_count(running: u64, goal: u64, unit: &'static str, now: &str) -> Self {
        Self { running, goal, unit, now: now.to_owned(), ..Self::default() }
    }

    /// Formats the final line, such as `web is at 5/5 after 1.2 s`, followed by any remark.
    pub fn success_message(&self, name: &str, after: Duration) -> String {
        let verb = if self.unit == "completed" { "has completed" } else { "is at" };
        format!("{name} {verb} {}/{} after {}{}", self.running, self.goal, format_elapsed(after), self.remark)
    }

    /// Describes the count: `is at 3/5`, or `has 3/5 updated, with 2 old tasks still serving`.
    pub(super) fn describe_count(&self) -> String {
        let Self { running, goal, unit, old, .. } = self;
        match old {
            0 => format!("is at {running}/{goal}"),
            old => format!("has {running}/{goal} {unit}, with {}", old_tasks_serving(*old)),
        }
    }
}

fn old_tasks_serving(old: u64) -> String {
    if old == 1 { "1 old task still serving".to_owned() } else { format!("{old} old tasks still serving") }
}

/// The state of a wait.
#[derive(Debug, Clone, PartialEq, Default)]
pub enum WaitOutcome {
    /// The wait continues.
    #[default]
    InProgress,
    /// The wait succeeded. Holds the final message and an optional next step.
    Finished(String, Option<String>),
    /// The change cannot succeed.
    Failed(Failure),
}

impl Progress {
    /// Starts tracking a change.
    pub fn new(goal: WaitGoal) -> Self {
        Self {
            goal,
            seen: BTreeMap::new(),
            failures: BTreeMap::new(),
            awaits_dependency: false,
            counted: None,
            obstacle: String::new(),
            unhealthy: BTreeMap::new(),
            blind: false,
            update: None,
            problems: BTreeSet::new(),
            warned: BTreeSet::new(),
        }
    }

    pub(super) fn name(&self) -> &str {
        &self.goal.name
    }

    /// Returns the change that is tracked.
    pub fn goal(&self) -> &WaitGoal {
        &self.goal
    }

    /// Records a poll of the service, its tasks and the outcome of the change.
    pub fn observe(&mut self, reported: &Reported, tasks: &[TaskView], elapsed: Duration) -> ProgressUpdate {
        let (scope, Reported { service, report, .. }) = (self.goal.scope(), reported);
        let wanted: Vec<&TaskView> = tasks.iter().filter(|view| view.task.should_run()).collect();
        let (running, goal, old) = (report.done, report.goal, report.old);
        let unit = match old {
            _ if service.spec().mode.is_job() => "completed",
            0 if goal > 0 && service.completions.0 >= goal => "completed",
            0 => "running",
            _ => "updated",
        };
        let lines = self.changes(service, tasks, &scope, (running, goal), (unit, old));
        let warnings = self.warnings(service);
        self.record_health(tasks, &scope);
        let (pending, mut ended) = (summary::pending(&wanted), summary::ended(tasks, &self.failures));
        ended.extend(self.unhealthy.values().cloned());
        let (now, remark) = (summary::current_activity(&wanted, &pending), summary::remark(&service.service, &scope));
        let wrote = summary::may_have_logs(tasks, &self.failures) || !self.unhealthy.is_empty();
        let mut step =
            ProgressUpdate { running, goal, unit, old, lines, warnings, now, remark, pending, ended, wrote, ..ProgressUpdate::default() };
        if report.outcome == RolloutOutcome::InProgress && !report.reason.is_empty() {
            let is_new = std::mem::replace(&mut self.obstacle, report.reason.clone()).is_empty();
            step.lines.extend(is_new.then(|| format!("{}: {}", self.goal.name, report.reason)));
            step.now.clone_from(&report.reason);
        }
        let mut unplaced = wanted.iter().map(|view| &view.task.status).filter(|status| status.placement_error().is_some());
        self.awaits_dependency = unplaced.all(|status| matches!(status.cause(), Some(Cause::Dependency(_))));
        if report.is_final {
            step.verdict = self.result(reported, &step, elapsed).unwrap_or_default();
        }
        self.blind = false;
        step
    }

    /// Records the tasks of the change that are unhealthy without having failed.
    fn record_health(&mut self, tasks: &[TaskView], scope: &RolloutScope) {
        for view in tasks.iter().filter(|view| !scope.ended_earlier(&view.task)) {
            let (task, is_ours) = (&view.task, scope.floor.is_none_or(|floor| view.task.spec_version >= floor));
            if task.status.is_serving() || task.status.state == TaskState::Failed {
                self.unhealthy.remove(&task.id);
            } else if let Some(description) = summary::unhealthy(view).filter(|_| is_ours) {
                self.unhealthy.insert(task.id, description);
            }
        }
    }

    /// Puts the result of the wait into words.
    fn result(&self, reported: &Reported, step: &ProgressUpdate, elapsed: Duration) -> Option<WaitOutcome> {
        let Reported { service: view, report, remarks, .. } = reported;
        let (name, service) = (&self.goal.name, &view.service);
        let step = &ProgressUpdate { ended: summary::causes(reported, &step.ended), ..step.clone() };
        Some(match report.outcome {
            RolloutOutcome::InProgress => return None,
            RolloutOutcome::Succeeded if view.spec().mode.is_job() => WaitOutcome::Finished(
                format!("{name} is still running, and continues in the background"),
                Some("note: it is not restarted when it exits; to keep it running, set `restart: always`".to_owned()),
            ),
            RolloutOutcome::Succeeded => {
                let message = remarks.iter().fold(step.success_message(name, elapsed), |message, remark| format!("{message}; {remark}"));
                WaitOutcome::Finished(message, None)
            }
            RolloutOutcome::Failing if !remarks.is_empty() => WaitOutcome::Failed(summary::not_working(&report.reason, remarks)),
            RolloutOutcome::Failing => WaitOutcome::Failed(summary::failing(name, step)),
            RolloutOutcome::Unschedulable => WaitOutcome::Failed(summary::unplaceable(name, (step.running, step.goal), &step.pending)),
            RolloutOutcome::RolledBack => WaitOutcome::Failed(summary::rolled_back(service, &report.reason, step)),
            RolloutOutcome::Paused => WaitOutcome::Failed(summary::paused(name, service.update.as_ref()?, step)),
            RolloutOutcome::AwaitingPromotion if view.updated == 0 && step.running == 0 => {
                WaitOutcome::Failed(summary::without_canary(name))
            }
            RolloutOutcome::AwaitingPromotion => WaitOutcome::Finished(
                format!("the canaries of {name} are running: {}", report.reason),
                Some(format!("continue: cluster rollout promote {name}     or roll back: cluster service rollback {name}")),
            ),
            RolloutOutcome::JobScheduled => WaitOutcome::Finished(
                format!("{name} is next scheduled to run at {}", rfc3339(service.job.as_ref()?.next?)),
                Some(format!("run it now: cluster service restart {name}")),
            ),
            // A job that has failed is restored when its release is undone.
            RolloutOutcome::JobCompleted if service.is_restored_job() && !step.ended.is_empty() => {
                WaitOutcome::Failed(summary::run_failed(name, step))
            }
            RolloutOutcome::JobCompleted if service.is_restored_job() => {
                WaitOutcome::Finished(format!("{name} is restored without a run"), None)
            }
            RolloutOutcome::JobCompleted => {
                WaitOutcome::Finished(format!("{name} has completed {0}/{0} after {1}", step.goal, format_elapsed(elapsed)), None)
            }
            RolloutOutcome::JobFailed => WaitOutcome::Failed(summary::run_failed(name, step)),
        })
    }

    /// Records a poll that failed because the cluster is unavailable.
    pub fn observe_unavailable(&mut self, failure: &Failure) -> ProgressUpdate {
        let lines = if self.blind { Vec::new() } else { vec![format!("{}: {}; retrying", self.goal.name, failure.what)] };
        self.blind = true;
        let (running, goal) = self.counted.unwrap_or_default();
        ProgressUpdate { running, goal, unit: "running", lines, now: failure.what.clone(), ..ProgressUpdate::default() }
    }

    /// Returns the error for an expired deadline: unschedulable tasks, failing tasks, or a plain
    /// timeout.
    pub fn timeout_failure(&self, step: &ProgressUpdate, elapsed: Duration) -> Failure {
        let name = &self.goal.name;
        if !step.pending.is_empty() && !self.awaits_dependency {
            summary::unplaceable(name, (step.running, step.goal), &step.pending)
        } else if !step.ended.is_empty() {
            summary::failing(name, step)
        } else {
            summary::timeout(name, (step.running, step.goal), &step.now, elapsed)
        }
    }

    /// Returns new warnings about the service, each only once. A warning is returned only after it
    /// has appeared in two consecutive polls, because in the first poll it may still refer to the
    /// previous spec.
    fn warnings(&mut self, service: &ServiceView) -> Vec<String> {
        let now: BTreeSet<String> = service.warnings().map(str::to_owned).collect();
        let before = std::mem::replace(&mut self.problems, now);
        let lasting: Vec<String> = self.problems.intersection(&before).filter(|problem| !self.warned.contains(*problem)).cloned().collect();
        self.warned.extend(lasting.iter().cloned());
        lasting.iter().map(|problem| warning(&self.goal.name, problem)).collect()
    }

    /// Records the changes since the last poll and returns the lines to report.
    fn changes(
        &mut self,
        service: &ServiceView,
        tasks: &[TaskView],
        scope: &RolloutScope,
        (running, goal): (u64, u64),
        (unit, old): (&str, u64),
    ) -> Vec<String> {
        let first = self.counted.is_none();
        let mut lines = Vec::new();
        for view in tasks {
            let now = (view.task.status.state, view.error());
            let before = self.seen.insert(view.task.id, now.clone());
            if before.as_ref() == Some(&now) || scope.ended_earlier(&view.task) {
                continue;
            }
            if scope.is_failure(&service.service, &view.task) {
                self.failures.entry(view.name()).or_default().push(view.task.id);
            }
            let known = first && view.task.status.is_serving();
            if !known && (goal <= MAX_TASKS_WITH_DETAIL || !now.1.is_empty()) {
                lines.extend(summary::line(view));
            }
        }
        let update = scope.update(&service.service);
        if update.is_some_and(|update| self.update.replace(update.state) != Some(update.state)) {
            lines.extend(update.and_then(|update| summary::update(&self.goal, update)));
        }
        if self.counted != Some((running, goal)) && self.should_report_count(running, goal) {
            let old = if old == 0 { String::new() } else { format!(", {}", old_tasks_serving(old)) };
            lines.push(format!("{}: {running}/{goal} {unit}{old}", self.goal.name));
            self.counted = Some((running, goal));
        }
        lines
    }

    /// Returns whether to report a new count. A large service reports it in steps of 10%.
    fn should_report_count(&self, running: u64, goal: u64) -> bool {
        let Some((last, last_goal)) = self.counted else { return true };
        goal <= MAX_TASKS_WITH_DETAIL || last_goal != goal || running == goal || running.abs_diff(last) >= goal / 10
    }
}
