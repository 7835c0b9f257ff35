//! Tells a client that waits for a change whether the wait is over. A client has no limits of its own.

use std::sync::Arc;
use std::time::Duration;

use cluster_state::View;
use cluster_types::outcome::RECONCILE_GRACE_PERIOD;
use cluster_types::verdict::{FaultKind, Judgment, Verdict};
use cluster_types::{
    Cause, NodeState, RolloutOutcome, RolloutReport, RolloutScope, Service, Task, Timestamp, UpdateCause, UpdateState, stack_of,
};

use super::opening;
use super::standing::{self, Standing};
use crate::Dirty;
use crate::base::draft::Draft;
use crate::queries::releases;
use crate::services::admission::START_TIMEOUT;
use crate::services::rollout::failures::SCHEDULING_TIMEOUT;

/// How long a service whose replicas all run may take to recover from what the diagnosis finds.
pub const RECOVERY_TIMEOUT: Duration = START_TIMEOUT;

/// How long the judge may need to see that a new task works.
const RECHECK_TIME: Duration = Duration::from_secs(10);

/// The state of a change, for a client.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Report {
    /// The outcome and the progress.
    pub rollout: RolloutReport,
    /// Whether a verdict of the judge decides the outcome.
    pub is_judged: bool,
    /// What a user should know about a success.
    pub remarks: Vec<String>,
    /// The output that shows a failure.
    pub output: String,
}

/// Returns the state of the change in `scope`. With `checks_health`, the caller has made no change, and a verdict
/// from earlier says too little.
#[must_use]
pub fn of(view: &View, service: &Service, scope: &RolloutScope, checks_health: bool, now: Timestamp) -> Report {
    let changed = service.history.last().map(|revision| revision.scaled.as_ref().map_or(revision.at, |scaling| scaling.at));
    let began = changed.unwrap_or_default().or_long_ago(now);
    let judgment = service.current_judgment();
    let is_processed = judgment.is_some_and(|judgment| judgment.target == service.spec_version);
    let scope = RolloutScope { reconciled: is_processed || now.since(began) >= RECONCILE_GRACE_PERIOD, ..scope.clone() };
    let dirty = Dirty::default();
    let (rollout, standing) = standing::of_scope(&mut Draft::new(view, now, 0, &dirty), service, &scope, began);
    let mut report = Report { rollout, is_judged: false, remarks: Vec::new(), output: String::new() };
    let standing = match judgment {
        None if opening::is_judged(view, service) => Standing::Waiting,
        _ if scope.run.is_some() => standing,
        Some(judgment) if checks_health && may_recover(view, service, judgment, &standing, now) => Standing::Waiting,
        Some(judgment) if decides(service, judgment, &scope, checks_health) => report.follow(service, judgment),
        Some(_) | None => standing,
    };
    report.conclude(view, service, &scope, standing);
    report.rollout.is_final |=
        waits_for_user(service, report.rollout.outcome) || is_blocked(view, service, &report.rollout, now.since(began));
    report
}

/// Returns whether a verdict answers a wait. A command that has replaced no container, such as scaling, gets its own answer.
fn decides(service: &Service, judgment: &Judgment, scope: &RolloutScope, checks_health: bool) -> bool {
    let is_held = service.update.as_ref().is_some_and(|update| update.state == UpdateState::Canary);
    let has_replaced = scope.version < judgment.target || scope.version == judgment.target && scope.floor.is_some();
    match judgment.verdict {
        Verdict::Observing { .. } | Verdict::Proven => has_replaced && !checks_health,
        Verdict::Waiting | Verdict::Failed(_) => has_replaced || checks_health || scope.version == judgment.target && !is_held,
    }
}

/// Returns whether a service that has failed to start has a new task, which the judge has yet to observe.
fn may_recover(view: &View, service: &Service, judgment: &Judgment, standing: &Standing, now: Timestamp) -> bool {
    let is_new =
        |task: &Arc<Task>| task.should_run() && task.failures == 0 && now.since(task.life.ran.unwrap_or(task.meta.created)) < RECHECK_TIME;
    let has_failed = judgment.verdict.fault().is_some_and(|fault| fault.kind != FaultKind::Probation);
    has_failed && !matches!(standing, Standing::Failed(_)) && view.tasks_of_service(service.id).any(is_new)
}

impl Report {
    /// Returns the standing that a verdict means for a wait.
    fn follow(&mut self, service: &Service, judgment: &Judgment) -> Standing {
        self.is_judged = true;
        match &judgment.verdict {
            Verdict::Failed(fault) if judgment.stays => Standing::Failed(fault.clone()),
            // The return is about to begin.
            Verdict::Waiting | Verdict::Failed(_) => Standing::Waiting,
            Verdict::Observing { .. } | Verdict::Proven => {
                let RolloutReport { done, goal, outcome, reason, .. } = &self.rollout;
                if done < goal && *outcome == RolloutOutcome::Unschedulable && !service.spec.mode.is_job() {
                    self.remarks.push(format!("the other replicas get the change when they can start: {reason}"));
                }
                Standing::Serving
            }
        }
    }

    fn conclude(&mut self, view: &View, service: &Service, scope: &RolloutScope, standing: Standing) {
        let rollout = &mut self.rollout;
        let left = service.judgment.as_ref().and_then(|judgment| judgment.left.as_ref());
        let has_returned = match scope.rollback {
            true => left.is_some_and(|left| left.version >= scope.version && left.fault.is_some()),
            false => service.update.as_ref().is_some_and(|it| it.state.is_rollback() && it.target > scope.version),
        };
        match standing {
            Standing::Waiting => {}
            Standing::Serving if has_returned => {
                (rollout.outcome, rollout.reason, rollout.is_final) = (RolloutOutcome::RolledBack, service.author.message.clone(), true);
                let fault = left.and_then(|left| left.fault.as_ref());
                self.output = fault.map(|fault| fault.output.clone()).unwrap_or_default();
            }
            Standing::Serving if is_writing(view, service) => rollout.outcome = RolloutOutcome::InProgress,
            Standing::Serving => {
                let is_job_outcome = matches!(rollout.outcome, RolloutOutcome::JobCompleted | RolloutOutcome::JobScheduled);
                (rollout.outcome, rollout.is_final) = (if is_job_outcome { rollout.outcome } else { RolloutOutcome::Succeeded }, true);
            }
            Standing::Failed(fault) => {
                if matches!(rollout.outcome, RolloutOutcome::InProgress | RolloutOutcome::Succeeded) || rollout.reason.is_empty() {
                    rollout.reason = fault.reason;
                }
                if matches!(rollout.outcome, RolloutOutcome::InProgress | RolloutOutcome::Succeeded | RolloutOutcome::JobCompleted) {
                    rollout.outcome = RolloutOutcome::Failing;
                }
                (rollout.is_final, self.output) = (true, fault.output);
            }
        }
    }
}

/// Returns whether a task may still write to a volume although its service is scaled to zero. Users stop a service in
/// order to work on its data. A task on a lost node does not count, because it may never report.
fn is_writing(view: &View, service: &Service) -> bool {
    let is_off = service.spec.mode.tasks() == Some(0) && service.spec.task.container.volumes().next().is_some();
    let mut nodes = view.tasks_of_service(service.id).filter(|task| task.holds_resources()).filter_map(|task| view.node(task.node?));
    is_off && nodes.any(|node| node.status.state != NodeState::Down)
}

fn waits_for_user(service: &Service, outcome: RolloutOutcome) -> bool {
    outcome == RolloutOutcome::AwaitingPromotion || outcome == RolloutOutcome::Paused && service.update_cause() == Some(UpdateCause::User)
}

/// Returns whether a service waits for another one from which nothing more is to be expected.
fn is_blocked(view: &View, service: &Service, rollout: &RolloutReport, age: Duration) -> bool {
    if rollout.outcome != RolloutOutcome::Unschedulable || age < SCHEDULING_TIMEOUT {
        return false;
    }
    let release = stack_of(&service.spec.labels).and_then(|stack| releases::latest(view, stack));
    let is_being_released = release.is_some_and(|(_, release)| release.result.state.is_open());
    let is_hopeless = |name: &str| {
        let Some(other) = view.service_by_name(name) else { return true };
        let is_running = other.job.as_ref().is_some_and(|job| job.is_running());
        match other.current_judgment() {
            Some(judgment) if judgment.stays => true,
            Some(judgment) if !judgment.verdict.serves() => false,
            Some(_) | None => !is_being_released && !is_running,
        }
    };
    let causes =
        view.tasks_of_service(service.id).filter(|task| task.should_run()).filter_map(|task| view.with_pending_reason(task).status.cause());
    causes.into_iter().any(|cause| match cause {
        Cause::Dependency(dependency) => is_hopeless(&dependency.service),
        Cause::Parent => service.spec.task.parent().is_some_and(is_hopeless),
        _ => false,
    })
}
