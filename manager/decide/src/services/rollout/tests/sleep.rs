//! Tests of a service that is scaled to zero, and that depends on a migration.

use super::*;
use crate::planning::revision;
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

/// Deploys an image together with a migration that fails.
fn deploy_with_failed_migration(bed: &mut Testbed, web: ServiceId, job: ServiceId, name: &str) {
    bed.advance(Duration::from_secs(1));
    [job, web].into_iter().for_each(|service| image(bed, service, name));
    end_run(bed, job, TaskState::Failed);
}

/// Rolls back to a revision. Returns false if that is refused.
fn roll_back(bed: &mut Testbed, service: ServiceId, number: u64) -> bool {
    let view = bed.view();
    let stored = view.service(service).unwrap();
    let to = revision::find(&view, stored, number).unwrap();
    let is_allowed = revision::blocking_job(&view, stored, to).is_none();
    if is_allowed {
        bed.roll_back(service, to, &Author::default());
    }
    bed.pass();
    is_allowed
}

/// Wakes the service up, and counts the replicas of each image.
fn woken(bed: &mut Testbed, web: ServiceId) -> [usize; 3] {
    bed.apply(Vec::from_iter(wake(&bed.view(), "web")));
    bed.settle();
    ["web:1", "web:2", "web:3"].map(|image| running(bed, web, image).len())
}

#[test]
fn a_rollback_never_starts_a_release_whose_migration_has_failed() {
    for number in [0, 1] {
        let (mut bed, web, job) = asleep(true);
        deploy_with_failed_migration(&mut bed, web, job, "web:2");
        deploy_with_failed_migration(&mut bed, web, job, "web:3");
        assert!(!roll_back(&mut bed, web, 2));
        assert!(roll_back(&mut bed, web, number));
        assert!(!roll_back(&mut bed, web, 0), "the rollback cannot be undone");
        assert_eq!(woken(&mut bed, web), [1, 0, 0]);
    }
}

#[test]
fn the_old_version_wakes_up_however_often_the_migration_has_failed() {
    for is_deployed in [false, true] {
        let (mut bed, web, job) = asleep(true);
        for _ in 0..limits::JOB_RUN_HISTORY.max(limits::REVISION_HISTORY) + 2 {
            if is_deployed {
                bed.update(job, |spec| spec.task.force_update += 1);
                deploy_with_failed_migration(&mut bed, web, job, "web:2");
                assert!(roll_back(&mut bed, web, 0));
            } else {
                migrate(&mut bed, job, TaskState::Failed);
            }
        }
        assert!(bed.problems(bed.now).iter().all(|problem| problem.name != "web"));
        assert_eq!(woken(&mut bed, web), [1, 0, 0]);
    }
}

#[test]
fn a_release_that_is_deployed_again_still_needs_its_migration() {
    let (mut bed, web, job) = asleep(true);
    deploy_with_failed_migration(&mut bed, web, job, "web:2");
    assert!(roll_back(&mut bed, web, 0) && roll_back(&mut bed, job, 0));
    end_run(&mut bed, job, TaskState::Complete);
    assert!(!roll_back(&mut bed, web, 0), "the job's earlier version does not count");
    deploy_with_failed_migration(&mut bed, web, job, "web:2");
    assert_eq!(woken(&mut bed, web)[1], 0);
}

#[test]
fn a_sleeping_version_that_needs_a_failed_job_is_a_problem() {
    let (bed, _, _) = asleep(false);
    let problems = bed.problems(bed.now);
    assert!(problems.iter().any(|it| it.details[0].contains("web is asleep and cannot start: it needs the job migrate")), "{problems:?}");
}

#[test]
fn a_replica_that_is_added_behind_a_failed_migration_runs_the_old_version() {
    let (mut bed, web, job) = asleep(true);
    bed.apply(Vec::from_iter(wake(&bed.view(), "web")));
    bed.settle();
    deploy_with_failed_migration(&mut bed, web, job, "web:2");
    bed.update(web, |spec| spec.mode = ServiceMode::Replicated { replicas: 2 });
    run_until(&mut bed, |bed| running(bed, web, "web:1").len() == 2);
    assert_eq!((running(&bed, web, "web:2").len(), state(&bed, web)), (0, Some(UpdateState::Updating)));
}

#[test]
fn the_old_version_is_replaced_after_each_loss_of_its_node_while_the_update_waits() {
    for order in [UpdateOrder::StartFirst, UpdateOrder::StopFirst] {
        let (mut bed, mut web) = (Testbed::new(3), spec("web", 1));
        (web.task.container.compose, web.update.order) = (Some(Box::default()), order);
        let web = bed.create(1, web);
        bed.settle();
        bed.update(web, |spec| {
            spec.task.container.image = "web:2".to_owned();
            spec.depends_on = vec![Dependency { service: "migrate".to_owned(), condition: DependencyCondition::Completed }];
        });
        run_until(&mut bed, |bed| bed.wanted(web).len() == 2);
        for _ in 0..2 {
            bed.pass();
            let node = running(&bed, web, "web:1").iter().find(|task| task.should_run()).unwrap().node;
            bed.set_node(node.unwrap().bits(), NodeState::Down);
            run_until(&mut bed, |bed| bed.wanted(web).iter().any(|task| task.status.is_serving() && task.node != node));
        }
        assert_eq!((bed.wanted(web).len(), running(&bed, web, "web:2").len(), state(&bed, web)), (2, 0, Some(UpdateState::Updating)));
    }
}
