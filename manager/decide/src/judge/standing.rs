//! Whether a change serves, has failed, or can still be waited for. This adds time and blame to what the tasks show.

use std::sync::Arc;
use std::time::Duration;

use cluster_types::evidence::Quality;
use cluster_types::verdict::{ComparisonState, Fault, FaultKind, Judgment};
use cluster_types::{
    Cause, Lifecycle, RolloutOutcome, RolloutReport, RolloutScope, Service, ServiceSpec, Task, TaskState, Timestamp, UpdateCause, Version,
};

use super::{policy, probation, starts};
use crate::base::draft::Draft;
use crate::base::stale::needs_restart;
use crate::planning::rollout_report;
use crate::queries::lifecycle;
use crate::services::admission::{self, Admission, START_TIMEOUT};
use crate::services::blame::{self, Blame};
use crate::services::rollout::failures::SCHEDULING_TIMEOUT;
use crate::services::{exits, explain, side_by_side, witness};

/// How long a job that may never exit must run before nothing waits for it any more.
const BACKGROUND_PERIOD: Duration = Duration::from_secs(10);

/// How long a new task must run if nothing could be undone. It keeps one that exits at once from counting as a success.
const SHORT_OBSERVATION: Duration = Duration::from_millis(500);

/// How long the replacement of a failed task must run, because each task of a crash loop also runs briefly.
const RESTART_OBSERVATION: Duration = Duration::from_secs(10);

/// The most text of a container or a node that a fault repeats.
const MAX_REASON_BYTES: usize = 500;

/// How far a change has come.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Standing {
    /// It does not serve yet. If time alone can change that, the judge has a timer.
    Waiting,
    Serving,
    Failed(Fault),
}

/// Returns the standing of the change that a judgment is about.
pub(super) fn of_judgment(draft: &mut Draft<'_>, service: &Service, judgment: &Judgment) -> Standing {
    if let Some(fault) = policy::fault_of_update(service) {
        return Standing::Failed(fault.clone());
    }
    let update = service.update.as_ref().filter(|update| !update.state.is_completed() || update.completed >= Some(judgment.began));
    let scope = RolloutScope {
        version: judgment.target,
        // Later revisions may have changed other settings of the same containers.
        floor: update.map(|update| Version(update.base.0 + 1).min(judgment.target)),
        since: judgment.dismissed,
        rollback: true,
        reconciled: true,
        ..RolloutScope::default()
    };
    let check = Check { service, judgment: Some(judgment), began: judgment.began.or_long_ago(draft.now) };
    match check.run(draft, scope).1 {
        Standing::Waiting => check.of_unexplained_failures(draft, judgment).map_or(Standing::Waiting, Standing::Failed),
        standing => standing,
    }
}

/// Returns the standing of a change that has no verdict, such as scaling. It began at a time.
pub(super) fn of_scope(draft: &mut Draft<'_>, service: &Service, scope: &RolloutScope, began: Timestamp) -> (RolloutReport, Standing) {
    Check { service, judgment: None, began }.run(draft, scope.clone())
}

struct Check<'c> {
    service: &'c Service,
    judgment: Option<&'c Judgment>,
    began: Timestamp,
}

impl Check<'_> {
    fn run(&self, draft: &mut Draft<'_>, mut scope: RolloutScope) -> (RolloutReport, Standing) {
        let (service, view) = (self.service, draft.view);
        let mut failures = Vec::from_iter(view.tasks_of_service(service.id).filter(|task| scope.is_failure(service, task)));
        failures.sort_by_key(|task| (task.life.ended_at, task.id));
        let blames = Vec::from_iter(failures.iter().map(|task| blame::of_exit(draft, service, task)));
        let excused = failures.iter().zip(&blames).filter(|(_, blame)| **blame != Blame::Version);
        scope.ended.extend(excused.map(|(task, _)| task.id));
        scope.ended.extend(self.judgment.iter().flat_map(|_| exits::left_to_judge(draft, service)).map(|task| task.id));
        let (report, tasks) = rollout_report::of(view, service, &scope);
        let wanted = Vec::from_iter(tasks.into_iter().filter(|task| task.should_run()));
        let last = failures.last().map(|task| task.as_ref()).zip(blames.last());
        let is_updating = service.update.as_ref().is_some_and(|update| update.state.is_running()) || service.awaits_canary_analysis();
        let standing = match report.outcome {
            RolloutOutcome::JobCompleted | RolloutOutcome::JobScheduled => Standing::Serving,
            RolloutOutcome::AwaitingPromotion => Standing::Waiting,
            RolloutOutcome::Paused if service.update_cause() == Some(UpdateCause::User) => Standing::Waiting,
            RolloutOutcome::Paused | RolloutOutcome::RolledBack => failed(service.update.as_ref().map_or("", |it| it.detail()), None),
            RolloutOutcome::JobFailed => self.of_failed_run(draft, &report, last),
            // An update has its own deadlines.
            _ if is_updating && self.judgment.is_some() => self.of_update(draft, &wanted),
            RolloutOutcome::Failing => self.of_failing(draft, &report, &wanted, last.map(|(task, _)| task)),
            RolloutOutcome::Succeeded => self.observe(draft, &wanted, &scope),
            _ if self.serves_as_far_as_hosts_allow(draft, &wanted, &scope) => self.observe(draft, &wanted, &scope),
            RolloutOutcome::Unschedulable => self.of_unplaced(draft, &report, &wanted),
            RolloutOutcome::InProgress => self.of_starting(draft, &wanted, last),
        };
        (report, standing)
    }

    /// Tells the user after some time that tasks keep failing, although nothing shows that their version is the cause.
    fn of_unexplained_failures(&self, draft: &mut Draft<'_>, judgment: &Judgment) -> Option<Fault> {
        let (service, deadline) = (self.service, self.began.plus(admission::start_timeout(self.service)));
        let state = judgment.comparison.map(|comparison| comparison.state);
        let dismissed = exits::left_to_judge(draft, service).into_iter().filter(|it| exits::is_dismissed(service, judgment, it));
        let fault = match dismissed.filter(|task| task.life.ended >= Some(deadline)).max_by_key(|task| task.life.ended_at) {
            Some(task) => explain::exit_fault(draft, service, task, FaultKind::Interruption),
            None if draft.now < deadline || state.is_none_or(|state| state == ComparisonState::Running) => return None,
            None => {
                let task = starts::slow_task(draft, service, judgment).filter(|task| self.is_repeated(draft, task))?;
                let (reason, output) = (explain::stuck(draft, service, task, "not ready"), admission::last_output(draft, service, task));
                Fault { kind: FaultKind::Interruption, reason, output }
            }
        };
        let remark = match state {
            Some(ComparisonState::EarlierFailed) => "and a new container of the previous version fails too",
            _ => "and nothing shows that the previous version would do better",
        };
        Some(Fault { reason: shortened(&format!("{}, {remark}", fault.reason)), ..fault })
    }

    /// Returns whether a task follows one of the same change that has run and was given up.
    fn is_repeated(&self, draft: &Draft<'_>, task: &Task) -> bool {
        let was_given_up = |it: &Task| it.life.ran.is_some() && it.life.ended.is_none() && !it.should_run() && self.is_current(draft, it);
        draft.view.tasks_of_slot(task.service, task.slot).any(|it| it.replica() == task.replica() && was_given_up(it))
    }

    fn of_failed_run(&self, draft: &Draft<'_>, report: &RolloutReport, last: Option<(&Task, &Blame)>) -> Standing {
        let name = &self.service.spec.name;
        match last {
            Some((_, Blame::Undecided)) => Standing::Waiting,
            Some((task, Blame::Circumstances(cause))) => interrupted(draft, self.service, task, cause),
            Some((task, Blame::Version)) => failed(&report.reason, Some(task)),
            None => failed(&format!("{name} did not complete in time"), None),
        }
    }

    /// An update waits without a deadline for a host that is down, but its user is told after some time.
    fn of_update(&self, draft: &mut Draft<'_>, wanted: &[Arc<Task>]) -> Standing {
        let waits_for_host =
            |task: &&Arc<Task>| task.status.placement_error().is_some() && task.status.cause().is_some_and(|it| !it.is_wait());
        let progressed = self.service.update.as_ref().map_or(self.began, |update| update.progressed.or_long_ago(draft.now));
        match wanted.iter().find(waits_for_host) {
            Some(task) if self.has_passed(draft, progressed.plus(START_TIMEOUT)) => self.cannot_start(task, FaultKind::Interruption),
            Some(_) | None => Standing::Waiting,
        }
    }

    fn of_failing(&self, draft: &mut Draft<'_>, report: &RolloutReport, wanted: &[Arc<Task>], last: Option<&Task>) -> Standing {
        let Some(unhealthy) = wanted.iter().find(|task| task.status.is_unhealthy()) else { return failed(&report.reason, last) };
        match admission::overdue(draft, self.service, unhealthy, None) {
            Some((condition, output)) => self.stuck(draft, unhealthy, &condition, output),
            None if self.judgment.is_none() => failed(&report.reason, None),
            None => Standing::Waiting,
        }
    }

    /// Returns whether some replicas serve the change, and the others are missing for reasons that it has not caused.
    fn serves_as_far_as_hosts_allow(&self, draft: &Draft<'_>, wanted: &[Arc<Task>], scope: &RolloutScope) -> bool {
        let is_excused = |task: &Task| match task.status.cause() {
            _ if task.status.state.is_terminal() => scope.ended.contains(&task.id),
            Some(cause) if task.status.placement_error().is_some() => !cause.is_wait() && !self.lacks_room_by_itself(draft, &cause),
            _ => task.status.is_serving() && !self.is_current(draft, task),
        };
        let serves = |task: &Arc<Task>| self.service.spec.is_satisfied_by(task) && self.is_current(draft, task);
        let is_server = self.judgment.is_some() && !self.service.spec.mode.is_job();
        is_server && wanted.iter().any(serves) && wanted.iter().all(|task| serves(task) || is_excused(task))
    }

    fn lacks_room_by_itself(&self, draft: &Draft<'_>, cause: &Cause) -> bool {
        blame::lacks_room_by_itself(draft, &self.service.spec, self.earlier(draft), cause)
    }

    fn earlier<'d>(&self, draft: &Draft<'d>) -> Option<&'d ServiceSpec> {
        let judgment = self.judgment?;
        // A return needs no more than it did before.
        let version = judgment.left.as_ref().map_or(judgment.fallbacks.last().map(|it| it.version), |_| Some(judgment.target))?;
        draft.view.spec(self.service.id, version).map(AsRef::as_ref)
    }

    fn of_unplaced(&self, draft: &mut Draft<'_>, report: &RolloutReport, wanted: &[Arc<Task>]) -> Standing {
        let lacks_node = |task: &&Arc<Task>| task.status.placement_error().is_some() && task.status.cause().is_none_or(|it| !it.is_wait());
        let Some(task) = wanted.iter().find(lacks_node) else {
            return match report.goal {
                0 if self.has_passed(draft, self.began.plus(SCHEDULING_TIMEOUT)) => {
                    failed(&format!("{} has no tasks, because no node is suitable", self.service.spec.name), None)
                }
                _ => Standing::Waiting,
            };
        };
        let is_to_blame = task.status.cause().is_none_or(|cause| cause != Cause::NodeDown && self.lacks_room_by_itself(draft, &cause));
        let has_way_back = self.judgment.is_some_and(|judgment| probation::has_way_back(draft.view, self.service, judgment));
        let timeout = if is_to_blame || !has_way_back { SCHEDULING_TIMEOUT } else { START_TIMEOUT };
        let since = if task.status.is_unknown() { self.began } else { task.status.at.or_long_ago(draft.now).max(self.began) };
        match self.has_passed(draft, since.plus(timeout)) {
            true => self.cannot_start(task, if is_to_blame { FaultKind::Start } else { FaultKind::Interruption }),
            false => Standing::Waiting,
        }
    }

    fn cannot_start(&self, task: &Task, kind: FaultKind) -> Standing {
        let reason = format!("{} cannot start: {}", self.service.spec.name, task.status.reason());
        Standing::Failed(Fault { kind, reason: shortened(&reason), output: String::new() })
    }

    fn of_starting(&self, draft: &mut Draft<'_>, wanted: &[Arc<Task>], last: Option<(&Task, &Blame)>) -> Standing {
        let unfinished = Vec::from_iter(wanted.iter().filter(|task| task.status.state != TaskState::Complete));
        let are_running = !unfinished.is_empty() && unfinished.iter().all(|task| task.status.is_serving() && self.is_current(draft, task));
        let started = unfinished.iter().filter_map(|task| task.life.ran).max().unwrap_or_default().or_long_ago(draft.now);
        match lifecycle::of(draft.view, self.service) {
            Lifecycle::Background if are_running && self.has_passed(draft, started.plus(BACKGROUND_PERIOD)) => return Standing::Serving,
            // A job may take as long as it needs.
            Lifecycle::Background | Lifecycle::Once | Lifecycle::Scheduled => return Standing::Waiting,
            Lifecycle::Server | Lifecycle::MayComplete => {}
        }
        // The restart policy may leave a replica down that its host or a dependency has ended.
        if let Some((task, Blame::Circumstances(cause))) = last.filter(|(task, _)| task.should_run() && task.not_before.is_none()) {
            return interrupted(draft, self.service, task, cause);
        }
        if self.judgment.is_none() {
            return Standing::Waiting;
        }
        for task in unfinished.iter().filter(|task| task.status.state == TaskState::Running) {
            if let Some((condition, output)) = admission::overdue(draft, self.service, task, None) {
                return self.stuck(draft, task, &condition, output);
            }
        }
        self.await_start(draft, &unfinished)
    }

    /// Fails a task that its node has not started within the progress deadline, as when a download hangs.
    fn await_start(&self, draft: &mut Draft<'_>, tasks: &[&Arc<Task>]) -> Standing {
        let starting =
            tasks.iter().filter(|task| task.holds_resources() && task.status.state < TaskState::Running && !task.status.is_unknown());
        let Some(task) = starting.filter(|task| task.not_before.is_none()).min_by_key(|task| task.meta.updated) else {
            return Standing::Waiting;
        };
        let deadline = task.meta.updated.or_long_ago(draft.now).max(self.began).plus(self.service.spec.update.progress_deadline);
        if self.has_passed(draft, deadline) && blame::of_failure(draft, self.service, task, deadline) == Blame::Version {
            return failed(&format!("{} did not become ready in time", self.service.spec.name), None);
        }
        Standing::Waiting
    }

    /// An update has admitted and observed its tasks already, but those of a new service have only just started, and so
    /// have those that replace its exited ones.
    fn observe(&self, draft: &mut Draft<'_>, wanted: &[Arc<Task>], scope: &RolloutScope) -> Standing {
        let has_way_back = self.judgment.is_some_and(|judgment| probation::has_way_back(draft.view, self.service, judgment));
        let is_updated = scope.update(self.service).is_some();
        let has_exits = self.judgment.is_some() && !exits::left_to_judge(draft, self.service).is_empty();
        let running = Vec::from_iter(wanted.iter().filter(|task| task.status.is_serving() && self.is_current(draft, task)));
        if is_updated && (has_way_back || self.precedes_retry()) && !has_exits {
            return self.of_answers(draft, &running);
        }
        let period = |task: &Task| match task.failures {
            1.. => RESTART_OBSERVATION,
            0 if has_way_back && task.spec_version >= scope.version => self.service.spec.update.monitor,
            0 => SHORT_OBSERVATION,
        };
        let end = running.iter().filter_map(|task| Some(task.life.ran?.or_long_ago(draft.now).plus(period(task)))).max();
        let is_observed = end.is_none_or(|end| self.has_passed(draft, end));
        let is_unproven = !is_updated && self.judgment.is_some_and(|judgment| has_way_back || judgment.release.is_some());
        let must_answer = is_unproven || has_exits;
        let Some(first) = running.iter().min_by_key(|task| (task.life.ran, task.id)).filter(|_| must_answer) else {
            return if is_observed { Standing::Serving } else { Standing::Waiting };
        };
        let answer = admission::of(draft, self.service, first, admission::request(&self.service.spec).as_ref(), self.began);
        match admission::overdue(draft, self.service, first, Some(&answer)) {
            Some((condition, output)) => self.stuck(draft, first, &condition, output),
            None if is_observed && answer.has_passed() => self.of_answers(draft, &running),
            None => Standing::Waiting,
        }
    }

    /// Returns whether the change is a return that must show the end of an outage, because the second try follows its success.
    fn precedes_retry(&self) -> bool {
        self.judgment.and_then(Judgment::retry).is_some_and(|retry| retry.is_due)
    }

    /// An update admits tasks that fail as the old ones do at that time, but that is no success yet.
    fn of_answers(&self, draft: &mut Draft<'_>, running: &[&Arc<Task>]) -> Standing {
        let (request, required) = (admission::request(&self.service.spec), admission::required(self.service));
        let (is_interrupted, mut failing) = (self.judgment.is_some_and(|judgment| judgment.stays) || self.precedes_retry(), None);
        for task in running {
            match admission::of(draft, self.service, task, request.as_ref(), self.began) {
                Admission::Passed(Some(answer)) if answer.quality() == Quality::ServerError && required > Quality::ServerError => {
                    failing = Some((task, answer));
                }
                // A new leader has not seen the answers of the old tasks.
                Admission::Refused { answer, .. } if is_interrupted => failing = Some((task, answer)),
                Admission::Pending => return Standing::Waiting,
                // A comparison will show whether the version can answer.
                Admission::Refused { .. } if witness::is_needed(draft, self.service) => return Standing::Waiting,
                Admission::Passed(_) | Admission::Refused { .. } => return Standing::Serving,
            }
        }
        let Some(((task, answer), request)) = failing.zip(request) else { return Standing::Serving };
        if !admission::is_past(draft, self.service, task, admission::ERROR_TIMEOUT) {
            return Standing::Waiting;
        }
        let (condition, output) =
            (format!("answering GET {} with {answer}", request.path()), admission::last_output(draft, self.service, task));
        if self.needs_return_as_witness(draft, task) {
            return self.stuck(draft, task, &condition, output);
        }
        let reason = explain::stuck(draft, self.service, task, &format!("{condition}, and the previous version fails too"));
        Standing::Failed(Fault { kind: FaultKind::Interruption, reason, output })
    }

    /// Returns whether a task has failed for so long that the earlier version must be tried again, which only a return can do.
    fn needs_return_as_witness(&self, draft: &mut Draft<'_>, task: &Task) -> bool {
        let Some(judgment) = self.judgment.filter(|judgment| judgment.left.is_none()) else { return false };
        probation::has_way_back(draft.view, self.service, judgment)
            && side_by_side::runs_alone(draft, &self.service.spec)
            && admission::is_past(draft, self.service, task, admission::start_timeout(self.service))
            && admission::counts_as_failure(draft, self.service, task)
    }

    fn stuck(&self, draft: &Draft<'_>, task: &Task, condition: &str, output: String) -> Standing {
        Standing::Failed(Fault { kind: FaultKind::Start, reason: explain::stuck(draft, self.service, task, condition), output })
    }

    fn is_current(&self, draft: &Draft<'_>, task: &Task) -> bool {
        draft.spec_of(task).is_some_and(|spec| !needs_restart(spec, &self.service.spec))
    }

    /// Returns whether a time has come, and otherwise sets a timer for it.
    fn has_passed(&self, draft: &mut Draft<'_>, at: Timestamp) -> bool {
        if at > draft.now {
            draft.judge_at(at, self.service.id);
        }
        at <= draft.now
    }
}

fn failed(reason: &str, task: Option<&Task>) -> Standing {
    let output = task.and_then(|task| task.status.output.clone()).unwrap_or_default();
    Standing::Failed(Fault { kind: FaultKind::Start, reason: shortened(reason), output })
}

fn interrupted(draft: &Draft<'_>, service: &Service, task: &Task, cause: &str) -> Standing {
    let fault = explain::exit_fault(draft, service, task, FaultKind::Interruption);
    Standing::Failed(Fault { reason: shortened(&format!("{} while {cause}, and is not restarted", fault.reason)), ..fault })
}

fn shortened(reason: &str) -> String {
    reason[..reason.floor_char_boundary(MAX_REASON_BYTES)].to_owned()
}
