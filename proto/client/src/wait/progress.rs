//! Tracks a service's progress from successive polls, without I/O. Decides which changes to report
//! and whether the service can still converge. The `rollout` and `job` modules interpret the update
//! and job statuses.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use cluster_client::{Failure, ServiceView, TaskView};
use cluster_types::{FailureAction, RestartCondition, ServiceMode, TaskId, TaskState, UpdateState, Version};

use super::summary;
use super::{job, rollout};
use crate::render::row::{service_warning as warning, task_error};

/// The number of task failures in one slot after which the wait fails.
const MAX_TASK_FAILURES: usize = 3;
/// How long tasks may stay unschedulable before the wait fails.
const SCHEDULING_TIMEOUT: Duration = Duration::from_secs(10);
/// The time within which the managers are assumed to have processed a change: a global service has
/// its tasks, and an update that replaces anything has a status.
const RECONCILE_GRACE_PERIOD: Duration = Duration::from_secs(2);
/// Above this number of tasks, only errors and counts are reported.
const MAX_TASKS_WITH_DETAIL: u64 = 20;

/// The change to wait for.
#[derive(Debug, Clone, Default)]
pub(crate) struct WaitGoal {
    /// The service's name.
    pub(crate) name: String,
    /// The spec version that the command created.
    pub(crate) version: Version,
    /// Tasks of spec versions below this do not count. Set when the task template changed.
    pub(crate) floor: Option<Version>,
    /// Tasks that had ended before the command, which do not count as its failures.
    pub(crate) ended: BTreeSet<TaskId>,
    /// Whether the command requested a rollback, so that a completed rollback is a success.
    pub(crate) rollback: bool,
    /// The first job run that counts, if the command started a run.
    pub(crate) run: Option<u64>,
    /// How long the goal must hold before it counts, if longer than the default.
    pub(crate) settle: Duration,
}

/// The progress observed so far.
#[derive(Debug, Clone)]
pub(crate) struct Progress {
    goal: WaitGoal,
    seen: BTreeMap<TaskId, (TaskState, String)>,
    /// The tasks that have ended, by slot.
    failures: BTreeMap<String, Vec<TaskId>>,
    /// Whether any new task has reached the running state.
    ran: bool,
    /// When the only remaining work became tasks that cannot be scheduled.
    stuck: Option<Duration>,
    /// Whether a dependency of this service is still being waited for.
    waits: bool,
    /// When all tasks were first seen running without an update for this change.
    idle: Option<Duration>,
    /// The last reported count, or `None` before the first poll.
    counted: Option<(u64, u64)>,
    blind: bool,
    /// The last reported update state.
    update: Option<UpdateState>,
    /// The warnings seen in the last poll, and those already reported.
    troubles: BTreeSet<String>,
    warned: BTreeSet<String>,
}

/// The result of one poll.
#[derive(Debug, Clone, Default)]
pub(crate) struct ProgressUpdate {
    /// The number of running or completed tasks that count toward the goal.
    pub(crate) running: u64,
    /// The desired number of tasks.
    pub(crate) goal: u64,
    /// The label of the count: `running`, `updated` or `completed`.
    pub(crate) unit: &'static str,
    /// The number of tasks of the previous spec that are still serving.
    pub(crate) old: u64,
    /// The changes to report, one per line.
    pub(crate) lines: Vec<String>,
    /// Problems that do not block the wait.
    pub(crate) warnings: Vec<String>,
    /// The status shown next to the count in the progress bar.
    pub(crate) now: String,
    /// The remark appended to the final line.
    pub(crate) remark: String,
    pub(crate) verdict: WaitOutcome,
    /// The reasons why tasks are not scheduled.
    pub(super) pending: Vec<String>,
    /// Descriptions of the tasks that ended.
    pub(super) ended: Vec<String>,
    /// Whether any of the ended tasks had a container, and so may have logs.
    pub(super) wrote: bool,
}

impl ProgressUpdate {
    /// Creates an update that counts something other than tasks.
    pub(crate) fn from_count(running: u64, goal: u64, unit: &'static str, now: &str) -> Self {
        Self { running, goal, unit, now: now.to_owned(), ..Self::default() }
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
pub(crate) enum WaitOutcome {
    #[default]
    InProgress,
    Reached,
    /// The wait succeeded in some other way than all tasks running. Holds the final message and an
    /// optional next step.
    Finished(String, Option<String>),
    Failed(Failure),
}

impl Progress {
    pub(crate) fn new(goal: WaitGoal) -> Self {
        Self {
            goal,
            seen: BTreeMap::new(),
            failures: BTreeMap::new(),
            ran: false,
            stuck: None,
            waits: false,
            idle: None,
            counted: None,
            blind: false,
            update: None,
            troubles: BTreeSet::new(),
            warned: BTreeSet::new(),
        }
    }

    pub(crate) fn name(&self) -> &str {
        &self.goal.name
    }

    pub(crate) fn stable_period(&self) -> Duration {
        self.goal.settle
    }

    /// Sets whether a dependency is still being waited for. While it is, unscheduled tasks do not
    /// time out.
    pub(crate) fn set_waiting_on_dependency(&mut self, waits: bool) {
        self.waits = waits;
    }

    /// Records a poll of the service and its tasks.
    pub(crate) fn observe(&mut self, service: &ServiceView, tasks: &[TaskView], elapsed: Duration) -> ProgressUpdate {
        let is_job = service.spec().mode.is_job();
        let wanted: Vec<&TaskView> = tasks.iter().filter(|view| view.task.should_run()).collect();
        let (running, goal) = if is_job { service.completions } else { (self.running(service, &wanted, elapsed), service.desired_tasks()) };
        let serving = wanted.iter().filter(|view| view.task.status.is_serving()).count() as u64;
        let old = if is_job { 0 } else { serving.saturating_sub(running) };
        let unit = if is_job {
            "completed"
        } else if old > 0 {
            "updated"
        } else {
            "running"
        };
        let lines = self.changes(service, tasks, (running, goal), (unit, old));
        let warnings = self.warnings(service);
        let (pending, ended) = (summary::pending(&wanted), summary::ended(tasks, &self.failures));
        let (now, remark) = (summary::current_activity(&wanted, &pending), rollout::remark(service, &self.goal));
        let wrote = summary::may_have_logs(tasks, &self.failures);
        let mut step =
            ProgressUpdate { running, goal, unit, old, lines, warnings, now, remark, pending, ended, wrote, ..ProgressUpdate::default() };
        step.verdict = self.verdict(service, tasks, &wanted, &step, elapsed);
        self.blind = false;
        step
    }

    fn verdict(
        &mut self,
        service: &ServiceView,
        tasks: &[TaskView],
        wanted: &[&TaskView],
        step: &ProgressUpdate,
        elapsed: Duration,
    ) -> WaitOutcome {
        let name = self.goal.name.clone();
        let said = if service.spec().mode.is_job() {
            job::verdict(service, &self.goal, step, elapsed)
        } else {
            rollout::verdict(service, &self.goal, step)
        };
        if let Some(verdict) = said {
            return verdict;
        }
        let (running, goal) = (step.running, step.goal);
        let first = goal > 0 || elapsed >= RECONCILE_GRACE_PERIOD || matches!(service.spec().mode, ServiceMode::Replicated { .. });
        let is_waited =
            service.spec().mode.is_job() || rollout::update_for_goal(service, &self.goal).is_some_and(|update| update.state.is_running());
        if running == goal && wanted.len() as u64 == goal && first && !is_waited {
            WaitOutcome::Reached
        } else if !service.spec().mode.is_job() && self.has_failed_without_restart(service, wanted) {
            WaitOutcome::Failed(summary::failing(&name, step))
        } else {
            self.check_stalled(service, tasks, wanted, step, elapsed)
        }
    }

    /// Records a poll that failed because the cluster is unavailable.
    pub(crate) fn observe_unavailable(&mut self, failure: &Failure) -> ProgressUpdate {
        let lines = if self.blind { Vec::new() } else { vec![format!("{}: {}; retrying", self.goal.name, failure.what)] };
        (self.blind, self.idle) = (true, None);
        let (running, goal) = self.counted.unwrap_or_default();
        ProgressUpdate { running, goal, unit: "running", lines, now: failure.what.clone(), ..ProgressUpdate::default() }
    }

    /// Returns the error for an expired deadline: unschedulable tasks, failing tasks, or a plain
    /// timeout.
    pub(crate) fn timeout_failure(&self, step: &ProgressUpdate, elapsed: Duration) -> Failure {
        let name = &self.goal.name;
        if !step.pending.is_empty() {
            summary::unplaceable(name, (step.running, step.goal), &step.pending)
        } else if !step.ended.is_empty() {
            summary::failing(name, step)
        } else {
            summary::timeout(name, (step.running, step.goal), &step.now, elapsed)
        }
    }

    /// Returns whether tasks have ended, the service never restarts them, and no other task is
    /// still starting.
    fn has_failed_without_restart(&self, service: &ServiceView, wanted: &[&TaskView]) -> bool {
        let never = service.spec().task.restart.condition == RestartCondition::None;
        never && !self.failures.is_empty() && wanted.iter().all(|view| view.task.status.state >= TaskState::Running)
    }

    /// Counts the serving tasks that belong to the awaited change. If all tasks are serving and no
    /// update starts, nothing needed replacing and all of them count.
    fn running(&mut self, service: &ServiceView, wanted: &[&TaskView], elapsed: Duration) -> u64 {
        let serving = || wanted.iter().filter(|view| view.task.status.is_serving());
        let all = serving().count() as u64;
        let quiet = rollout::update_for_goal(service, &self.goal).is_none() && all == service.desired_tasks();
        let since = if quiet { *self.idle.get_or_insert(elapsed) } else { elapsed };
        self.idle = self.idle.filter(|_| quiet);
        if quiet && elapsed.saturating_sub(since) >= RECONCILE_GRACE_PERIOD {
            return all;
        }
        serving().filter(|view| rollout::counts_toward_goal(service, &self.goal, view)).count() as u64
    }

    /// Returns new warnings about the service, each only once. A warning must appear in two
    /// consecutive polls, because the first may refer to the previous spec.
    fn warnings(&mut self, service: &ServiceView) -> Vec<String> {
        let now: BTreeSet<String> = service.warnings().map(str::to_owned).collect();
        let before = std::mem::replace(&mut self.troubles, now);
        let lasting: Vec<String> = self.troubles.intersection(&before).filter(|trouble| !self.warned.contains(*trouble)).cloned().collect();
        self.warned.extend(lasting.iter().cloned());
        lasting.iter().map(|trouble| warning(&self.goal.name, trouble)).collect()
    }

    /// Records the changes since the last poll and returns the lines to report.
    fn changes(&mut self, service: &ServiceView, tasks: &[TaskView], (running, goal): (u64, u64), (unit, old): (&str, u64)) -> Vec<String> {
        let first = self.counted.is_none();
        let mut lines = Vec::new();
        for view in tasks {
            let now = (view.task.status.state, task_error(view));
            let before = self.seen.insert(view.task.id, now.clone());
            if before.as_ref() == Some(&now) || self.goal.ended.contains(&view.task.id) {
                continue;
            }
            let older = self.goal.floor.is_some_and(|floor| view.task.spec_version < floor);
            if !older {
                self.record_task(view, service.spec().mode.is_job());
            }
            let known = first && view.task.status.is_serving();
            if !known && (goal <= MAX_TASKS_WITH_DETAIL || !now.1.is_empty()) {
                lines.extend(summary::line(view));
            }
        }
        let update = rollout::update_for_goal(service, &self.goal);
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

    fn record_task(&mut self, view: &TaskView, is_job: bool) {
        match view.task.status.state {
            TaskState::Running => self.ran = true,
            TaskState::Complete if is_job => self.ran = true,
            TaskState::Failed | TaskState::Rejected | TaskState::Complete => {
                let ended = self.failures.entry(view.name()).or_default();
                if !ended.contains(&view.task.id) {
                    ended.push(view.task.id);
                }
            }
            _ => {}
        }
    }

    /// Fails the wait if tasks have failed too often, or if nothing is starting and tasks have been
    /// unschedulable for too long.
    fn check_stalled(
        &mut self,
        service: &ServiceView,
        tasks: &[TaskView],
        wanted: &[&TaskView],
        step: &ProgressUpdate,
        elapsed: Duration,
    ) -> WaitOutcome {
        let (name, count) = (&self.goal.name, (step.running, step.goal));
        let running = |place: &String| tasks.iter().any(|view| view.task.status.state == TaskState::Running && view.name() == *place);
        let given_up = self.failures.iter().any(|(place, ended)| ended.len() >= MAX_TASK_FAILURES && !running(place));
        let none_ever_ran = !self.ran && self.failures.values().map(Vec::len).sum::<usize>() >= MAX_TASK_FAILURES;
        // An update with its own failure action, or a job with limited attempts, is left to decide
        // for itself.
        let judged = rollout::update_for_goal(service, &self.goal).is_some_and(|update| update.state.is_running())
            && service.spec().update.failure_action != FailureAction::Continue
            || service.spec().mode.is_job() && service.spec().task.restart.max_attempts > 0;
        if (given_up || none_ever_ran) && !judged {
            return WaitOutcome::Failed(summary::failing(name, step));
        }
        let on_their_way = wanted.iter().any(|view| (TaskState::Assigned..TaskState::Running).contains(&view.task.status.state));
        if step.pending.is_empty() || on_their_way || self.waits {
            self.stuck = None;
            return WaitOutcome::InProgress;
        }
        let since = *self.stuck.get_or_insert(elapsed);
        let over = elapsed.saturating_sub(since) >= SCHEDULING_TIMEOUT;
        if over { WaitOutcome::Failed(summary::unplaceable(name, count, &step.pending)) } else { WaitOutcome::InProgress }
    }
}
