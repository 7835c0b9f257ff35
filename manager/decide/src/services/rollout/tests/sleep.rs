//! Tests of a service that is scaled to zero, and that depends on a migration.

use super::*;
use crate::services::autoscale::wake;

/// Returns a sleeping `web`, and a migration whose first run has completed if `is_migrated`.
fn asleep(is_migrated: bool) -> (Testbed, ServiceId, ServiceId) {
    let (mut bed, mut web, mut job) = (Testbed::new(1), spec("web", 1), spec("migrate", 1));
    (job.mode, job.task.restart.condition) = (ServiceMode::ReplicatedJob { max_concurrent: 1, total: 1 }, RestartCondition::None);
    (web.task.container.compose, web.update.order) = (Some(Box::default()), UpdateOrder::StartFirst);
    web.depends_on = vec![Dependency { service: "migrate".to_owned(), condition: DependencyCondition::Completed }];
    web.routes = vec!["http://web.test".parse().unwrap()];
    web.set_autoscale(Some("0..2".parse().unwrap()));
    let (job, web) = (bed.create(1, job), bed.create(2, web));
    end_run(&mut bed, job, if is_migrated { TaskState::Complete } else { TaskState::Failed });
    bed.update(web, |spec| spec.mode = ServiceMode::Replicated { replicas: 0 });
    bed.settle();
    (bed, web, job)
}

fn end_run(bed: &mut Testbed, job: ServiceId, state: TaskState) {
    let current = |bed: &Testbed| bed.wanted(job).into_iter().find(|task| task.status.state == TaskState::Running);
    run_until(bed, |bed| current(bed).is_some());
    bed.end(current(bed).unwrap().id, state);
    run_until(bed, |bed| !bed.view().service(job).unwrap().job.as_ref().unwrap().is_running());
}

fn migrate(bed: &mut Testbed, job: ServiceId, state: TaskState) {
    bed.update(job, |spec| spec.task.force_update += 1);
    end_run(bed, job, state);
}

#[test]
fn a_failed_migration_keeps_only_a_version_asleep_that_was_never_released() {
    for is_migrated in [true, false] {
        let (mut bed, web, job) = asleep(is_migrated);
        migrate(&mut bed, job, TaskState::Failed);
        bed.apply(Vec::from_iter(wake(&bed.view(), "web")));
        bed.settle();
        assert_eq!(running(&bed, web, "web:1").len(), usize::from(is_migrated));
    }
}

#[test]
fn the_old_version_serves_until_the_migration_of_the_new_one_has_completed() {
    let (mut bed, web, job) = asleep(true);
    migrate(&mut bed, job, TaskState::Failed);
    bed.update(web, |spec| (spec.task.container.image, spec.mode) = ("web:2".to_owned(), ServiceMode::Replicated { replicas: 1 }));
    run_until(&mut bed, |bed| running(bed, web, "web:1").len() == 1);
    assert_eq!((running(&bed, web, "web:2").len(), state(&bed, web)), (0, Some(UpdateState::Updating)));
    migrate(&mut bed, job, TaskState::Complete);
    bed.settle();
    assert!(all_run(&bed, web, "web:2", 1));
    assert_eq!(state(&bed, web), Some(UpdateState::Completed));
}
