//! Service dependencies (`depends_on` in compose files), which must be satisfied before a task is
//! scheduled. They are checked for every new task, except for the restarts of a Compose service after an exit, and for
//! the replicas that autoscaling adds to an earlier version. Running tasks are not affected.

use std::collections::BTreeSet;
use std::time::Duration;

use cluster_types::{Cause, Dependency, DependencyCondition, Service, ServiceId, ServiceSpec, Task, TaskState, Timestamp, bug};

use crate::base::draft::Draft;
use crate::base::node_loss::is_lost;
use crate::base::stale::needs_restart;
use crate::queries::job_order::{has_completed, is_completion, is_in_first_attempt, is_past_job, is_rolled_back, required_jobs};
use cluster_types::Obstacle;

/// How long a node that has returned may take to report which of its containers have died meanwhile.
const REPORT_TIME: Duration = Duration::from_secs(5);

/// Returns the reason why the tasks of a service that have this spec must wait, if a dependency is not satisfied.
pub(super) fn unmet(draft: &Draft<'_>, dependent: ServiceId, spec: &ServiceSpec) -> Option<Obstacle> {
    spec.depends_on.iter().filter(|_| !bug!(DependencyIgnored)).find_map(|dependency| {
        let obstacle = |text| Obstacle::new(Cause::Dependency(dependency.clone()), text);
        let Some(id) = draft.view.service_by_name(&dependency.service).map(|service| service.id) else {
            return Some(obstacle(missing_service_reason(dependency)));
        };
        let service = draft.service(id)?;
        // A server retries its connections, so a fix can be shipped during an outage. A job fails instead.
        let must_be_up = dependency.condition == DependencyCondition::Healthy || spec.mode.is_job();
        let is_known = |task: &Task| !must_be_up || task.status.state == TaskState::Complete || is_report_current(draft, task);
        let holds = draft.tasks_of(id).iter().any(|task| satisfies(draft, &service, task, dependency.condition) && is_known(task));
        let is_past = || {
            dependency.condition == DependencyCondition::Completed
                && draft.service(dependent).is_some_and(|dependent| is_past_job(draft.view, &dependent, spec, &service))
        };
        // As with Compose, nothing waits for a service that has no replicas. A job would only fail without it.
        let is_off = !spec.mode.is_job()
            && service.spec.mode.tasks() == Some(0)
            && service.spec.compose().is_some()
            && !service.spec.starts_on_request();
        (!holds && !is_off && !service.is_restored_job() && !is_past()).then(|| obstacle(waiting_reason(dependency)))
    })
}

/// Returns whether a task of a Compose service replaces one with the same settings that had started.
/// Docker restarts a container regardless of its dependencies. A version that returns after another one has run
/// still waits for its jobs, unless it is a rollback and they fail.
pub(super) fn is_restart(draft: &Draft<'_>, spec: &ServiceSpec, task: &Task) -> bool {
    let is_same = |old: &Task| old.iteration == task.iteration && draft.spec_of(old).is_some_and(|old| !needs_restart(old, spec));
    let has_started = |old: &Task| old.life.ran.is_some() || old.status.container.is_some();
    let started = || draft.view.tasks_of_slot(task.service, task.slot).filter(|old| has_started(old));
    let has_returned = || {
        started().filter(|old| old.spec_version <= task.spec_version).max_by_key(|old| old.spec_version).is_some_and(|old| !is_same(old))
    };
    let is_awaited = |job: &Service| {
        !has_completed(draft.view, job)
            && (is_in_first_attempt(draft.view, job) || !draft.service(task.service).is_some_and(|it| is_rolled_back(&it)))
    };
    spec.compose().is_some()
        && !follows_reboot(draft, spec, task)
        && started().any(|old| is_same(old))
        && !(has_returned() && required_jobs(draft.view, spec).any(is_awaited))
}

/// Returns whether a task replaces one that has ended with its host, and a service that it depends on is not up again.
/// That wait ends at the progress deadline, because a dependency that never returns must not keep the task down.
fn follows_reboot(draft: &Draft<'_>, spec: &ServiceSpec, task: &Task) -> bool {
    let earlier = draft.view.tasks_of_slot(task.service, task.slot).filter(|old| old.id != task.id && old.replica() == task.replica());
    let has_rebooted = earlier.max_by_key(|old| old.meta.created).is_some_and(|old| old.status.cause() == Some(Cause::HostRestarted));
    let is_up = |dependency: &Dependency| {
        let Some(service) = draft.view.service_by_name(&dependency.service).filter(|it| it.spec.mode.tasks() != Some(0)) else {
            return true;
        };
        let is_known = |task: &Task| task.status.state == TaskState::Complete || is_report_current(draft, task);
        draft.tasks_of(service.id).iter().any(|task| has_reached(service, task, dependency.condition) && is_known(task))
    };
    let mut servers = spec.depends_on.iter().filter(|dependency| dependency.condition != DependencyCondition::Completed);
    has_rebooted && reboot_deadline(spec, task) > draft.now && !servers.all(is_up)
}

fn reboot_deadline(spec: &ServiceSpec, task: &Task) -> Timestamp {
    task.meta.created.plus(spec.update.progress_deadline)
}

/// Returns whether a pending task is blocked by a dependency, or was at the last scheduling
/// attempt. In either case, capacity has not been checked yet.
pub(super) fn is_blocking(draft: &Draft<'_>, task: &Task) -> bool {
    let (Some(spec), Some(service)) = (draft.spec_of(task), draft.service(task.service)) else { return false };
    let told = task.status.cause.as_ref().or_else(|| service.unschedulable_reason(task).map(|unplaced| &unplaced.cause));
    matches!(told, Some(Cause::Dependency(_))) || unmet(draft, task.service, spec).is_some() && !is_restart(draft, spec, task)
}

/// Returns whether a task satisfies a condition. One such task is enough for its whole service.
fn satisfies(draft: &Draft<'_>, service: &Service, task: &Task, condition: DependencyCondition) -> bool {
    let is_outdated = || draft.spec_of(task).is_none_or(|spec| needs_restart(spec, &service.spec));
    match condition {
        // Compose replaces a dependency first, so its dependents must not start beside its old task.
        _ if service.spec.compose().is_some() && is_outdated() => false,
        DependencyCondition::Completed => is_completion(draft.view, service, task),
        DependencyCondition::Started | DependencyCondition::Healthy => has_reached(service, task, condition),
    }
}

/// Returns whether a task has started or is healthy, whichever the condition asks for.
fn has_reached(service: &Service, task: &Task, condition: DependencyCondition) -> bool {
    match task.status.state {
        _ if condition == DependencyCondition::Healthy => task.status.is_serving(),
        // A task with a health check is `Starting` until the check passes, which Compose does not wait for.
        TaskState::Starting => service.spec.compose().is_some() && task.status.container.as_ref().is_some_and(|it| it.pid.is_some()),
        state => state == TaskState::Running || state == TaskState::Complete,
    }
}

/// The last report of a task says nothing about it while its node is lost, or has only just returned.
fn is_report_current(draft: &Draft<'_>, task: &Task) -> bool {
    !is_lost(task.node.and_then(|node| draft.node(node))) && doubted_until(draft, task).is_none()
}

fn doubted_until(draft: &Draft<'_>, task: &Task) -> Option<Timestamp> {
    let since = draft.node(task.node?)?.status.since;
    Some(since.plus(REPORT_TIME)).filter(|until| task.meta.updated < since && *until > draft.now)
}

/// Returns the next time at which a dependency of a service may be satisfied without a change of the state.
pub(super) fn next_check(draft: &Draft<'_>, service: ServiceId) -> Option<Timestamp> {
    let service = draft.service(service)?;
    let dependencies = service.spec.dependencies().filter_map(|name| draft.view.service_by_name(name));
    let doubts = dependencies.flat_map(|other| draft.view.tasks_of_service(other.id)).filter_map(|task| doubted_until(draft, task));
    let tasks = draft.tasks_of(service.id);
    let rebooted = tasks.iter().filter(|task| task.should_run() && task.status.state < TaskState::Assigned && task.failures > 0);
    let deadlines = rebooted.filter(|task| follows_reboot(draft, &service.spec, task)).map(|task| reboot_deadline(&service.spec, task));
    doubts.chain(deadlines).min()
}

fn missing_service_reason(Dependency { service, .. }: &Dependency) -> String {
    format!("waits for service {service}, which is not there")
}

fn waiting_reason(Dependency { service, condition }: &Dependency) -> String {
    match condition {
        DependencyCondition::Started => format!("waits for a task of service {service} to run"),
        DependencyCondition::Healthy => format!("waits for a task of service {service} to be healthy"),
        DependencyCondition::Completed => format!("waits for service {service} to complete"),
    }
}

/// Returns whether a service with unschedulable tasks depends on one of the changed services.
pub(super) fn is_awaited(draft: &Draft<'_>, changed: &BTreeSet<ServiceId>) -> bool {
    let depends = |id: &ServiceId| {
        let service = draft.service(*id)?;
        let names = service.spec.dependencies();
        names.filter_map(|name| draft.view.service_by_name(name)).find(|service| changed.contains(&service.id)).map(drop)
    };
    draft.starved().iter().any(|id| depends(id).is_some())
}

#[cfg(test)]
mod tests {
    use cluster_state::State;
    use cluster_types::*;

    use crate::samples::{add_node, add_service, add_task, apply, node_id, spec, task_id};
    use crate::schedule::place_waiting;
    use crate::testbed::{self, Testbed};

    const DB: ServiceId = ServiceId::from_bits(2_000);

    /// Schedules a task of `web`, which depends on `db` with `condition`, while a task of `db` is
    /// in the state `reached`.
    fn outcome(condition: DependencyCondition, reached: Option<TaskState>, other_release: bool) -> Result<NodeId, String> {
        let mut state = State::default();
        add_node(&mut state, 1, NodeState::Ready, 0);
        let db = ServiceSpec { name: "db".to_owned(), ..spec() };
        apply(&mut state, 0, [Change::Create(Object::Service(Service::new(DB, db.clone(), Author::default()).into()))]);
        if let Some(reached) = reached {
            let spec_version = state.view().service(DB).unwrap().spec_version;
            let step = |step| Change::Task(task_id(50), step);
            let report = TaskStep::report(node_id(1), reached, Timestamp(0), "", None);
            apply(&mut state, 0, [Change::Create(Object::Task(Task::new(task_id(50), DB, spec_version, 1).into()))]);
            apply(&mut state, 0, [step(TaskStep::Assign(node_id(1), Vec::new(), GenericGrant::new())), step(report)]);
        }
        if other_release {
            let mut next = db;
            next.task.container.image = "db:2".to_owned();
            let expect = state.view().service(DB).unwrap().meta.version;
            apply(&mut state, 0, [Change::Update { object: Object::Service(Service::new(DB, next, Author::default()).into()), expect }]);
        }
        add_service(&mut state, ServiceSpec { depends_on: vec![Dependency { service: "db".to_owned(), condition }], ..spec() });
        add_task(&mut state, 1, 1, None, TaskState::New, DesiredState::Running);
        let decisions = place_waiting(&state.view(), Timestamp(0));
        let web = decisions.into_iter().find(|decision| decision.task == task_id(1)).unwrap();
        web.outcome.map_err(|reason| reason.text.clone())
    }

    #[test]
    fn a_task_is_placed_once_its_dependency_condition_is_met() {
        use DependencyCondition::{Completed, Healthy, Started};
        for (condition, reached, why) in [
            (Started, None, Some("waits for a task of service db to run")),
            (Started, Some(TaskState::Preparing), Some("to run")),
            (Started, Some(TaskState::Running), None),
            (Healthy, Some(TaskState::Running), None),
            (Completed, Some(TaskState::Running), Some("waits for service db to complete")),
            (Completed, Some(TaskState::Failed), Some("to complete")),
            (Completed, Some(TaskState::Complete), None),
        ] {
            let outcome = outcome(condition, reached, false);
            assert_eq!(outcome.is_ok(), why.is_none(), "{condition:?} {reached:?}: {outcome:?}");
            assert!(why.is_none_or(|why| outcome.is_err_and(|said| said.contains(why))), "{condition:?} {reached:?}");
        }
        assert!(outcome(Completed, Some(TaskState::Complete), true).is_err(), "the next release has to complete too");
    }

    /// Returns a running `db`, and a `web` that needs it to be healthy, both from a Compose file.
    fn compose_stack() -> (Testbed, ServiceId, ServiceId) {
        let (mut bed, [mut db, mut web]) = (Testbed::new(1), ["db", "web"].map(|name| testbed::spec(name, 1)));
        (db.task.container.compose, web.task.container.compose) = (Some(Box::default()), Some(Box::default()));
        web.depends_on = vec![Dependency { service: "db".to_owned(), condition: DependencyCondition::Healthy }];
        let (db, web) = (bed.create(1, db), bed.create(2, web));
        bed.settle();
        (bed, db, web)
    }

    #[test]
    fn an_update_of_both_services_waits_for_the_new_task_of_the_dependency() {
        let (mut bed, db, web) = compose_stack();
        for service in [db, web] {
            bed.update(service, |spec| spec.task.container.image = "app:2".to_owned());
        }
        let has_new = |bed: &Testbed, id, state| {
            let version = bed.view().service(id).unwrap().spec_version;
            bed.wanted(id).iter().any(|task| task.spec_version == version && task.status.state >= state)
        };
        bed.settle_checked(|bed| assert!(has_new(bed, db, TaskState::Running) || !has_new(bed, web, TaskState::Assigned)));
        assert!(has_new(&bed, web, TaskState::Running));
    }

    #[test]
    fn a_dependency_on_a_lost_node_is_not_healthy() {
        let (mut bed, mut web) = (Testbed::new(2), testbed::spec("web", 1));
        let db = bed.create(1, testbed::with_volume("db", "data"));
        bed.settle();
        let home = bed.wanted(db)[0].node.unwrap().bits();
        bed.set_node(home, NodeState::Down);
        web.depends_on = vec![Dependency { service: "db".to_owned(), condition: DependencyCondition::Healthy }];
        let web = bed.create(2, web);
        bed.settle();
        assert_eq!(bed.running(web).len(), 0);
        bed.set_node(home, NodeState::Ready);
        bed.settle();
        assert_eq!(bed.running(web).len(), 1);
    }

    #[test]
    fn a_job_waits_until_the_node_of_its_dependency_has_returned_and_has_had_time_to_report() {
        let (mut bed, mut job) = (Testbed::new(2), testbed::spec("migrate", 1));
        let db = bed.create(1, testbed::with_volume("db", "data"));
        bed.settle();
        let home = bed.wanted(db)[0].node.unwrap().bits();
        bed.set_node(home, NodeState::Down);
        job.mode = ServiceMode::ReplicatedJob { max_concurrent: 1, total: 1 };
        job.depends_on = vec![Dependency { service: "db".to_owned(), condition: DependencyCondition::Started }];
        let job = bed.create(2, job);
        bed.settle();
        bed.advance(super::REPORT_TIME);
        bed.set_node(home, NodeState::Ready);
        bed.pass();
        assert_eq!(bed.wanted(job)[0].node, None);
        bed.settle();
        assert_eq!(bed.running(job).len(), 1);
    }

    #[test]
    fn a_restart_does_not_wait_for_a_dependency() {
        let (mut bed, db, web) = compose_stack();
        bed.update(db, |spec| spec.mode = ServiceMode::Replicated { replicas: 0 });
        bed.settle();
        bed.end(bed.wanted(web)[0].id, TaskState::Failed);
        bed.settle();
        assert_eq!(bed.running(web).into_values().sum::<usize>(), 1);
    }

    #[test]
    fn old_tasks_keep_running_while_an_update_waits_for_a_dependency() {
        let mut bed = Testbed::new(1);
        let web = bed.create(1, testbed::spec("web", 2));
        bed.settle();
        bed.update(web, |spec| {
            spec.task.container.image = "web:2".to_owned();
            spec.depends_on = vec![Dependency { service: "migrate".to_owned(), condition: DependencyCondition::Completed }];
        });
        for _ in 0..20 {
            bed.pass();
            bed.agents();
            assert_eq!(bed.running(web).into_values().sum::<usize>(), 2);
        }
    }
}
