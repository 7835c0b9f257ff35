//! How far each service of a release has come, on its way to the release or back from it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use cluster_state::View;
use cluster_types::outcome::RECONCILE_GRACE_PERIOD;
use cluster_types::release::{ChangedService, Release, ReleaseState};
use cluster_types::{
    Cause, FailureAction, NodeFilter, Revision, RolloutOutcome, RolloutScope, Service, ServiceMode, ServiceSpec, Task, TaskState,
    Timestamp, UpdateCause, UpdateOrder,
};

use super::jobs::is_at_work;
use crate::base::stale::needs_restart;
use crate::planning::rollout_report;
use crate::queries::releases::Stored;
use crate::services::counts;

/// How long tasks may lack a node before the release fails.
const SCHEDULING_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a job that may never exit must run.
const BACKGROUND_PERIOD: Duration = Duration::from_secs(10);
/// How long the tasks of a release that cannot be undone must run. Nothing depends on a longer observation.
const SHORT_OBSERVATION: Duration = Duration::from_millis(500);

/// The state of one service.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Progress {
    /// It works.
    Done,
    /// It works, and must keep doing so until this time.
    Observed(Timestamp),
    /// It does not work yet. Time alone changes nothing before the given time.
    Waiting(Option<Timestamp>),
    /// It has failed.
    Failed {
        reason: String,
        /// Whether the service's settings, or a user's action, rule out undoing the release.
        stays: bool,
    },
    /// A user has removed it, or has given it other containers.
    Replaced(String),
}

impl Progress {
    pub(super) fn is_up(&self) -> bool {
        matches!(self, Self::Done | Self::Observed(_))
    }
}

/// Returns whether all services of a release work, even if they are still being observed.
pub(super) fn is_up(view: &View, stored: Stored<'_>, now: Timestamp) -> bool {
    forward(view, stored, now).iter().all(|(_, progress)| progress.is_up())
}

/// Returns the progress of the services that a release has changed.
pub(super) fn forward<'v>(view: &View, (named, release): Stored<'v>, now: Timestamp) -> Vec<(&'v str, Progress)> {
    let jobs = release.changed.keys().filter_map(|name| view.service_by_name(name)?.job.as_ref()?.ended);
    let created = named.meta.created.or_long_ago(now);
    let check = Check { view, release, now, started: jobs.fold(created, Timestamp::max) };
    let of = |name: &String, changed: &ChangedService| match (release.services.get(name), view.service_by_name(name)) {
        (None, _) => Progress::Done,
        (Some(_), None) => Progress::Replaced(format!("{name} was removed")),
        (Some(wanted), Some(service)) => check.later_change(service, wanted, changed).unwrap_or_else(|| {
            let is_replaced = changed.before.as_ref().is_none_or(|before| (&before.task, &before.ports) != (&wanted.task, &wanted.ports));
            let (version, reconciled) = (changed.since, now.since(created) >= RECONCILE_GRACE_PERIOD);
            check.of(
                service,
                &RolloutScope { version, floor: is_replaced.then_some(version), since: version, reconciled, ..RolloutScope::default() },
            )
        }),
    };
    release.changed.iter().map(|(name, changed)| (name.as_str(), of(name, changed))).collect()
}

/// Returns the progress of the services that the undoing of a release has returned.
pub(super) fn backward<'v>(view: &View, (named, release): Stored<'v>, now: Timestamp) -> Vec<(&'v str, Progress)> {
    let (check, (names, since)) = (Check { view, release, now, started: named.meta.updated.or_long_ago(now) }, &release.result.returned);
    let of = |service: &Arc<Service>| {
        let floor = service.update.as_ref().filter(|update| update.state.is_rollback()).map(|update| update.target);
        check.of(
            service,
            &RolloutScope {
                version: service.spec_version,
                floor,
                since: *since,
                rollback: true,
                reconciled: true,
                ..RolloutScope::default()
            },
        )
    };
    names.iter().map(|name| (name.as_str(), view.service_by_name(name).map_or(Progress::Done, of))).collect()
}

/// Returns whether a job of a release is running, other than one that may never exit. Stopping a migration
/// halfway can damage data, and other services may fail only because it has not finished.
pub(super) fn has_running_job(view: &View, release: &Release) -> bool {
    release.changed.keys().filter_map(|name| view.service_by_name(name)).any(|service| is_at_work(view, service))
}

struct Check<'c> {
    view: &'c View,
    release: &'c Release,
    now: Timestamp,
    /// The time from which deadlines count.
    started: Timestamp,
}

impl Check<'_> {
    /// Returns what a revision after the release means for it, if anything.
    fn later_change(&self, service: &Service, wanted: &ServiceSpec, changed: &ChangedService) -> Option<Progress> {
        let (own, name) = (service.revision_of(changed.since), &wanted.name);
        let spec = &service.spec;
        // A restart or a new version of a secret does not hide the rollback before it.
        let is_same = |it: &&Revision| self.view.spec(service.id, it.spec_version).is_some_and(|other| !other.is_other_release(spec));
        let mut later = service.history.iter().rev().take_while(|revision| revision.number > own);
        let last =
            later.clone().take_while(is_same).find(|it| it.restores.is_some() && wanted.is_other_release(spec)).or_else(|| later.next())?;
        match last.restores {
            Some(_) if last.author.is_automatic_rollback() => Some(Progress::Failed { reason: last.author.message.clone(), stays: false }),
            Some(_) if wanted.is_other_release(spec) => {
                Some(Progress::Failed { reason: format!("{name} was rolled back by {}", last.author.by), stays: true })
            }
            _ => (self.release.result.state.is_open() && wanted.is_other_release(spec))
                .then(|| Progress::Replaced(format!("{name} was changed by {}", last.author.by))),
        }
        .or_else(|| wanted.is_other_release(spec).then_some(Progress::Waiting(None)))
    }

    fn of(&self, service: &Service, scope: &RolloutScope) -> Progress {
        let (report, tasks) = rollout_report::of(self.view, service, scope);
        let wanted = Vec::from_iter(tasks.iter().map(Arc::as_ref).filter(|task| task.should_run()));
        let name = &service.spec.name;
        match report.outcome {
            RolloutOutcome::JobCompleted | RolloutOutcome::JobScheduled => Progress::Done,
            RolloutOutcome::Succeeded if wanted.iter().all(|task| self.is_current(service, task)) => self.observe(service, &wanted, scope),
            RolloutOutcome::AwaitingPromotion => Progress::Waiting(None),
            RolloutOutcome::Paused if service.update_cause() == Some(UpdateCause::User) => Progress::Waiting(None),
            RolloutOutcome::JobFailed if report.reason.is_empty() => self.failed(service, format!("{name} did not complete in time")),
            // The whole message also says that the update is paused, which an undoing ends.
            RolloutOutcome::Paused => self.failed(service, service.update.as_ref().map_or("", |update| update.detail()).to_owned()),
            RolloutOutcome::Failing | RolloutOutcome::JobFailed | RolloutOutcome::RolledBack => self.failed(service, report.reason),
            // A drain adds a replacement that may fit nowhere, but the replica keeps serving.
            RolloutOutcome::Unschedulable if self.is_served(service) => Progress::Done,
            RolloutOutcome::Unschedulable => {
                let lacks_room = |task: &&&Task| task.status.cause().is_none_or(|cause| !cause.is_wait() && cause != Cause::NodeDown);
                let unplaced = wanted.iter().filter(|task| task.status.placement_error().is_some()).filter(lacks_room);
                let deadline = unplaced.map(|task| task.status.at.or_long_ago(self.now).max(self.started).plus(SCHEDULING_TIMEOUT)).min();
                self.until(service, deadline, format!("{name} cannot start{}: {}", self.beside_old_tasks(service, &wanted), report.reason))
            }
            RolloutOutcome::InProgress | RolloutOutcome::Succeeded => self.in_progress(service, &wanted, scope),
        }
    }

    /// Returns a remark if new tasks lack resources while old tasks hold theirs, and otherwise an empty text.
    fn beside_old_tasks(&self, service: &Service, wanted: &[&Task]) -> &'static str {
        let lacks_resources =
            |task: &&Task| matches!(task.status.cause(), Some(Cause::NoNode { counts, .. }) if counts.contains_key(&NodeFilter::Resources));
        let has_old_task = wanted.iter().any(|task| task.holds_resources() && !self.is_current(service, task));
        if service.spec.update.order == UpdateOrder::StartFirst && has_old_task && wanted.iter().any(lacks_resources) {
            " beside its old containers (`order: stop-first` in `update_config` frees their reservations first)"
        } else {
            ""
        }
    }

    /// Returns whether each replica has a task with the current settings that serves.
    fn is_served(&self, service: &Service) -> bool {
        let serving = counts::running_tasks(self.view, service).filter(|task| task.status.is_serving() && self.is_current(service, task));
        let slots = BTreeSet::from_iter(serving.map(|task| task.slot)).len() as u64;
        matches!(service.spec.mode, ServiceMode::Replicated { replicas } if slots >= replicas)
    }

    fn is_current(&self, service: &Service, task: &Task) -> bool {
        self.view.spec_of(task).is_some_and(|spec| !needs_restart(spec, &service.spec))
    }

    /// An update has observed its tasks already, but those of a new service have only just started. So has one
    /// that replaces a crashed task, whose node may have reported the crash too late for the update.
    fn observe(&self, service: &Service, wanted: &[&Task], scope: &RolloutScope) -> Progress {
        let name = &service.spec.name;
        let is_guarded = self.release.may_undo
            && self.release.result.state == ReleaseState::InProgress
            && !self.release.traits.own_updates.contains(name);
        let has_crashed = |task: &&Arc<Task>| task.spec_version >= scope.version && task.status.state == TaskState::Failed;
        let crashes = if is_guarded { self.view.tasks_of_service(service.id).filter(has_crashed).count() } else { 0 };
        if crashes > 1 && wanted.iter().any(|task| task.failures > 1) {
            return self.failed(service, format!("{name} keeps crashing"));
        }
        if scope.update(service).is_some() && crashes == 0 {
            return Progress::Done;
        }
        let period = if self.release.may_undo { service.spec.update.monitor } else { SHORT_OBSERVATION };
        let new = wanted.iter().filter(|task| task.spec_version >= scope.version && task.status.state == TaskState::Running);
        self.observed_until(new.filter_map(|task| task.life.ran).max().map(|ran| ran.or_long_ago(self.now).plus(period)))
    }

    fn observed_until(&self, end: Option<Timestamp>) -> Progress {
        end.filter(|end| *end > self.now).map_or(Progress::Done, Progress::Observed)
    }

    fn in_progress(&self, service: &Service, wanted: &[&Task], scope: &RolloutScope) -> Progress {
        let unfinished = Vec::from_iter(wanted.iter().filter(|task| task.status.state != TaskState::Complete));
        let is_running = !unfinished.is_empty() && unfinished.iter().all(|task| task.status.is_serving() && self.is_current(service, task));
        if is_running && self.release.traits.background.contains(&service.spec.name) {
            return self.observed_until(
                unfinished.iter().filter_map(|task| task.life.ran).max().map(|ran| ran.or_long_ago(self.now).plus(BACKGROUND_PERIOD)),
            );
        }
        // An update has its own deadline, and a job may take as long as it needs.
        if service.update.as_ref().is_some_and(|update| !update.state.is_completed()) || is_running && service.spec.mode.is_job() {
            return Progress::Waiting(None);
        }
        if !scope.reconciled {
            return Progress::Waiting(Some(self.now.plus(RECONCILE_GRACE_PERIOD / 4)));
        }
        self.until(service, None, format!("{} did not become ready in time", service.spec.name))
    }

    /// Waits until `deadline`, or else for as long as an update may make no progress.
    fn until(&self, service: &Service, deadline: Option<Timestamp>, reason: String) -> Progress {
        let changed = service.update.as_ref().map_or(self.started, |update| update.progressed.max(self.started));
        match deadline.unwrap_or(changed.plus(service.spec.update.progress_deadline)) {
            deadline if deadline > self.now => Progress::Waiting(Some(deadline)),
            _ => self.failed(service, reason),
        }
    }

    fn failed(&self, service: &Service, reason: String) -> Progress {
        let (spec, changed) = (&service.spec, self.release.changed.get(&service.spec.name));
        let is_update = !spec.mode.is_job() && changed.is_some_and(|changed| changed.before.is_some());
        let has_own_policy = self.release.traits.own_updates.contains(&spec.name) && spec.update.failure_action != FailureAction::Rollback;
        Progress::Failed { reason, stays: is_update && has_own_policy }
    }
}
