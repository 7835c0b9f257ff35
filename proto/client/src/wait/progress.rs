//! Tracks a service's progress from successive polls, without I/O. Decides which changes to report,
//! and turns the managers' report of the rollout into the result of the wait.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use cluster_types::outcome::RECONCILE_GRACE_PERIOD;
use cluster_types::{Cause, RolloutOutcome, RolloutReport, RolloutScope, Task, TaskId, TaskState, UpdateState, Version};

use super::{service_warning as warning, summary};
use crate::{Failure, ServiceView, TaskView, format_elapsed, rfc3339};

/// How long tasks may stay unschedulable before the wait fails.
pub(super) const SCHEDULING_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a background job must run before the wait for it ends.
pub const BACKGROUND_PERIOD: Duration = Duration::from_secs(10);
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
    /// How long the goal must remain reached before the wait succeeds. It applies only if it is
    /// longer than the default period.
    pub settle: Duration,
    /// Whether the service is a job that nothing waits for, and that may never exit.
    pub background: bool,
    /// Whether failing requests keep the wait from succeeding. After a change, they are measured too late for that.
    pub checks_requests: bool,
}

/// The progress observed so far.
#[derive(Debug, Clone)]
pub struct Progress {
    goal: WaitGoal,
    seen: BTreeMap<TaskId, (TaskState, String)>,
    /// The tasks that have ended, by slot.
    failures: BTreeMap<String, Vec<TaskId>>,
    /// The elapsed time since which the rollout has been blocked only by tasks that cannot be
    /// scheduled.
    stuck: Option<Duration>,
    /// Whether a dependency of this service is still being waited for.
    waits: bool,
    /// Whether all tasks without a node were waiting for a dependency in the last poll.
    awaits_dependency: bool,
    /// Whether the change had tasks to start, and had not succeeded, when the service last had replicas.
    is_untested: bool,
    /// The elapsed time since which all desired tasks have been serving while no update has started
    /// for this change.
    idle: Option<Duration>,
    /// The last reported count, or `None` before the first poll.
    counted: Option<(u64, u64)>,
    /// The elapsed time since which all unfinished tasks of a background job have been serving.
    in_background: Option<Duration>,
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
    /// All tasks are serving. The wait succeeds if they keep serving for the stable period.
    Reached,
    /// The wait succeeded for a reason other than all tasks serving, for example because a job
    /// completed. Holds the final message and an optional next step.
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
            stuck: None,
            waits: false,
            awaits_dependency: false,
            is_untested: false,
            idle: None,
            counted: None,
            in_background: None,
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

    pub(super) fn stable_period(&self) -> Duration {
        self.goal.settle
    }

    /// Sets whether the wait for one of this service's dependencies is still in progress. During
    /// that time, this service's unscheduled tasks do not time out.
    pub fn set_waiting_on_dependency(&mut self, waits: bool) {
        self.waits = waits;
    }

    /// Returns the scope to send to the managers when requesting the rollout's outcome. `elapsed`
    /// is the time since the wait started.
    pub fn scope(&self, elapsed: Duration) -> RolloutScope {
        let WaitGoal { version, floor, since, rollback, run, .. } = self.goal;
        let reconciled = self.idle.is_some_and(|idle| elapsed.saturating_sub(idle) >= RECONCILE_GRACE_PERIOD);
        RolloutScope { version, floor, ended: self.goal.ended.clone(), since, rollback, run, reconciled }
    }

    /// Records a poll of the service, its tasks and the outcome of the change.
    pub fn observe(&mut self, service: &ServiceView, tasks: &[TaskView], report: &RolloutReport, elapsed: Duration) -> ProgressUpdate {
        let scope = self.scope(elapsed);
        let wanted: Vec<&TaskView> = tasks.iter().filter(|view| view.task.should_run()).collect();
        let (running, goal, old) = (report.done, report.goal, report.old);
        self.idle = scope.is_idle(&service.service, running + old, goal).then(|| self.idle.unwrap_or(elapsed));
        let unit = match old {
            _ if service.spec().mode.is_job() => "completed",
            0 if goal > 0 && service.completions.0 >= goal => "completed",
            0 => "running",
            _ => "updated",
        };
        let lines = self.changes(service, tasks, &scope, (running, goal), (unit, old));
        let warnings = self.warnings(service);
        self.record_health(tasks, &scope);
        self.record_background(&wanted, elapsed);
        let (pending, mut ended) = (summary::pending(&wanted), summary::ended(tasks, &self.failures));
        ended.extend(self.unhealthy.values().cloned());
        let (now, remark) = (summary::current_activity(&wanted, &pending), summary::remark(&service.service, &scope));
        let wrote = summary::may_have_logs(tasks, &self.failures) || !self.unhealthy.is_empty();
        let mut step =
            ProgressUpdate { running, goal, unit, old, lines, warnings, now, remark, pending, ended, wrote, ..ProgressUpdate::default() };
        let is_stuck = report.outcome == RolloutOutcome::Unschedulable && !self.waits;
        self.stuck = is_stuck.then(|| self.stuck.unwrap_or(elapsed));
        let mut unplaced = wanted.iter().map(|view| &view.task.status).filter(|status| status.placement_error().is_some());
        self.awaits_dependency = unplaced.all(|status| matches!(status.cause(), Some(Cause::Dependency(_))));
        if goal > 0 {
            self.is_untested = self.goal.floor.is_some() && report.outcome != RolloutOutcome::Succeeded;
        }
        step.verdict = self.verdict(service, report, &step, elapsed).unwrap_or_default();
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

    fn record_background(&mut self, wanted: &[&TaskView], elapsed: Duration) {
        let mut unfinished = wanted.iter().map(|view| &view.task).filter(|task| task.status.state != TaskState::Complete).peekable();
        let is_current = |task: &Task| task.status.is_serving() && self.goal.floor.is_none_or(|floor| task.spec_version >= floor);
        let is_running = self.goal.background && unfinished.peek().is_some() && unfinished.all(is_current);
        self.in_background = is_running.then(|| self.in_background.unwrap_or(elapsed));
    }

    /// Returns the result of the wait with its message, or `None` if the wait continues.
    fn verdict(&self, view: &ServiceView, report: &RolloutReport, step: &ProgressUpdate, elapsed: Duration) -> Option<WaitOutcome> {
        let (name, service) = (&self.goal.name, &view.service);
        Some(match report.outcome {
            RolloutOutcome::InProgress => {
                self.in_background.filter(|since| elapsed.saturating_sub(*since) >= BACKGROUND_PERIOD)?;
                WaitOutcome::Finished(
                    format!("{name} is still running, and continues in the background"),
                    Some("note: it is not restarted when it exits; to keep it running, set `restart: always`".to_owned()),
                )
            }
            RolloutOutcome::Succeeded if self.is_untested && view.spec().mode.tasks() == Some(0) && !view.spec().starts_on_request() => {
                WaitOutcome::Failed(summary::untested(name))
            }
            RolloutOutcome::Succeeded => WaitOutcome::Reached,
            RolloutOutcome::Failing => WaitOutcome::Failed(summary::failing(name, step)),
            RolloutOutcome::Unschedulable => {
                self.stuck.filter(|since| elapsed.saturating_sub(*since) >= SCHEDULING_TIMEOUT)?;
                WaitOutcome::Failed(summary::unplaceable(name, (step.running, step.goal), &step.pending))
            }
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
        (self.blind, self.idle) = (true, None);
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
