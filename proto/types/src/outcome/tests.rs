//! Tests of the outcome of a change, for each combination of update status and tasks.

use super::RolloutOutcome::{Failing, InProgress, Paused, RolledBack, Succeeded, Unschedulable};
use super::*;
use crate::{Author, DesiredState, ServiceId, ServiceSpec};

fn web(update: Option<UpdateState>) -> Service {
    let spec = ServiceSpec { name: "web".to_owned(), mode: ServiceMode::Replicated { replicas: 1 }, ..ServiceSpec::default() };
    let update = update.map(|state| UpdateStatus { state, target: Version(8), message: "why".to_owned(), ..UpdateStatus::default() });
    Service { spec_version: Version(8), update, ..Service::new(ServiceId::from_bits(1), spec, Author::default()) }
}

fn task(id: u128, version: u64, state: TaskState, error: Option<&str>) -> Task {
    let mut task = Task::new(TaskId::from_bits(id), ServiceId::from_bits(1), Version(version), 1);
    task.desired = if state > TaskState::Running { DesiredState::Shutdown } else { DesiredState::Running };
    (task.meta.version, task.status.state, task.status.error) = (Version(version + 1), state, error.map(str::to_owned));
    task
}

fn decide(service: &Service, tasks: &[Task], scope: &RolloutScope) -> (RolloutOutcome, String) {
    let counts = ServiceCounts { desired: 1, ..ServiceCounts::default() };
    let report = RolloutReport::of(service, counts, &tasks.iter().collect::<Vec<_>>(), scope);
    (report.outcome, report.reason)
}

fn new_template() -> RolloutScope {
    RolloutScope { version: Version(8), floor: Some(Version(8)), ..RolloutScope::default() }
}

#[test]
fn old_tasks_count_as_success_only_when_reconciled_with_no_update_running() {
    let old = [task(1, 5, TaskState::Running, None)];
    assert_eq!(decide(&web(None), &old, &new_template()).0, InProgress);
    let reconciled = RolloutScope { reconciled: true, ..new_template() };
    assert_eq!(decide(&web(None), &old, &reconciled).0, Succeeded);
    assert_eq!(decide(&web(Some(UpdateState::Updating)), &old, &reconciled).0, InProgress);
}

#[test]
fn three_task_failures_within_a_rollout_mark_it_as_failing() {
    let failed = [1, 2, 3].map(|id| task(id, 5, TaskState::Failed, Some("no database")));
    let any = RolloutScope::default();
    assert_eq!(decide(&web(None), &failed, &any), (Failing, "web.1: failed: no database".to_owned()));
    assert_eq!(decide(&web(None), &failed[..2], &any).0, InProgress);
    let listed = RolloutScope { ended: [failed[0].id].into(), ..RolloutScope::default() };
    for earlier in [new_template(), listed, RolloutScope { since: Version(8), ..RolloutScope::default() }] {
        assert_eq!(decide(&web(None), &failed, &earlier).0, InProgress, "{earlier:?}");
    }
}

#[test]
fn a_pending_task_is_unschedulable_once_it_has_a_reason() {
    let pending = |error| decide(&web(None), &[task(1, 8, TaskState::Pending, error)], &new_template());
    assert_eq!(pending(None).0, InProgress);
    assert_eq!(pending(Some("no memory")), (Unschedulable, "no memory".to_owned()));
}

#[test]
fn a_rollback_is_a_success_only_if_it_was_requested() {
    let (service, running) = (web(Some(UpdateState::RollbackCompleted)), [task(1, 8, TaskState::Running, None)]);
    assert_eq!(decide(&service, &running, &new_template()), (RolledBack, "why".to_owned()));
    assert_eq!(decide(&service, &running, &RolloutScope { rollback: true, ..new_template() }).0, Succeeded);
    assert_eq!(decide(&web(Some(UpdateState::Paused)), &running, &new_template()), (Paused, "why".to_owned()));
}

#[test]
fn a_global_service_that_runs_nowhere_is_no_success() {
    let mut service = web(None);
    std::sync::Arc::make_mut(&mut service.spec).mode = ServiceMode::Global;
    let outcome =
        |reconciled| RolloutReport::of(&service, ServiceCounts::default(), &[], &RolloutScope { reconciled, ..new_template() }).outcome;
    assert_eq!([false, true].map(outcome), [InProgress, Unschedulable]);
}
