//! Tests of the progress deadline, which ensures that no update waits forever.

use super::*;

/// Raises the service's reservation above the capacity of any node.
fn grow(bed: &mut Testbed, web: ServiceId) {
    bed.update(web, |spec| spec.task.reservation.nano_cpus = 64_000_000_000);
}

#[test]
fn an_update_without_capacity_pauses_and_reports_the_pending_task_and_reason() {
    let (mut bed, web) = settled(1, 3, |_| ());
    grow(&mut bed, web);
    let began = bed.now;
    bed.settle();
    let status = status(&bed, web);
    assert_eq!(status.state, UpdateState::Paused);
    let expected = "update paused: no progress for 600 s: web.1 is pending: no suitable node: node-1 has insufficient CPU (64 requested";
    assert!(status.message.starts_with(expected), "{}", status.message);
    assert_eq!(running(&bed, web, "web:1").len(), 3, "no old task stops needlessly");
    assert!(bed.now.since(began) < Duration::from_secs(660));
}

#[test]
fn a_missed_deadline_rolls_back_when_the_failure_action_is_rollback() {
    let (mut bed, web) = settled(1, 3, |spec| {
        (spec.update.failure_action, spec.update.progress_deadline) = (FailureAction::Rollback, Duration::from_secs(30));
    });
    grow(&mut bed, web);
    bed.settle();
    assert!(all_run(&bed, web, "web:1", 3));
    assert_eq!(state(&bed, web), Some(UpdateState::RollbackCompleted));
}

#[test]
fn a_missed_deadline_continues_when_the_failure_action_is_continue() {
    for order in [UpdateOrder::StopFirst, UpdateOrder::StartFirst] {
        let (mut bed, web) = settled(1, 3, |spec| {
            (spec.update.failure_action, spec.update.order) = (FailureAction::Continue, order);
        });
        grow(&mut bed, web);
        bed.settle();
        let status = status(&bed, web);
        assert_eq!((status.state, status.failed), (UpdateState::Completed, 3), "{}", status.message);
        assert_eq!(status.message, "update completed, but 3 of 3 tasks are not running the target version, such as web.1");
    }
}

#[test]
fn each_updated_slot_resets_the_progress_deadline() {
    let (mut bed, web) = settled(2, 4, |spec| {
        (spec.update.progress_deadline, spec.update.monitor) = (Duration::from_secs(20), Duration::ZERO);
        spec.update.delay = Duration::from_secs(50);
    });
    image(&mut bed, web, "web:2");
    bed.settle();
    assert_eq!((state(&bed, web), status(&bed, web).failed), (Some(UpdateState::Completed), 0));
    assert!(all_run(&bed, web, "web:2", 4));
}

/// The container starts but never becomes ready.
#[test]
fn a_task_that_never_becomes_ready_pauses_the_update_at_the_deadline() {
    let (mut bed, web) = settled(2, 2, |spec| spec.update.order = UpdateOrder::StartFirst);
    image(&mut bed, web, "web:2");
    run_until(&mut bed, |bed| bed.wanted(web).iter().any(|task| task.status.state == TaskState::Ready));
    let task = bed.wanted(web).into_iter().find(|task| task.status.state == TaskState::Ready).unwrap();
    let health = Some(TaskHealth { output: "connection refused".to_owned(), ..TaskHealth::default() });
    let status = TaskStatus { state: TaskState::Running, at: bed.now, health, ..TaskStatus::default() };
    bed.apply(vec![Change::Task(task.id, TaskStep::Report(task.node.unwrap(), status))]);
    bed.settle_checked(|bed| assert_eq!(running(bed, web, "web:1").len(), 2));
    let message = super::status(&bed, web).message;
    let node = task.node.unwrap().bits();
    assert_eq!(message, format!("update paused: no progress for 600 s: web.1 is not ready on node-{node}"));
}

/// The time that an old task takes to stop does not count against the deadline.
#[test]
fn a_long_stop_grace_period_does_not_trigger_the_deadline() {
    let (mut bed, web) = settled(2, 2, |spec| {
        (spec.update.progress_deadline, spec.task.container.stop_grace) = (Duration::from_secs(20), Duration::from_secs(300));
    });
    image(&mut bed, web, "web:2");
    bed.pass();
    let new = bed.wanted(web).into_iter().find(|task| task.desired == DesiredState::Ready).unwrap();
    bed.end(new.id, TaskState::Ready);
    bed.pass();
    let (old, began) = (bed.view().tasks_of_service(web).find(|task| !task.should_run()).cloned().unwrap(), bed.now);
    assert_eq!(old.slot, new.slot);
    for _ in 0..25 {
        bed.pass();
        bed.advance(Duration::from_secs(10));
        assert_eq!(state(&bed, web), Some(UpdateState::Updating), "{}", status(&bed, web).message);
    }
    bed.end(old.id, TaskState::Shutdown);
    bed.settle();
    assert!(all_run(&bed, web, "web:2", 2) && bed.now.since(began) > Duration::from_secs(250));
}

#[test]
fn resuming_an_update_resets_the_progress_deadline() {
    let (mut bed, web) = settled(1, 2, |_| ());
    grow(&mut bed, web);
    bed.settle();
    assert_eq!(state(&bed, web), Some(UpdateState::Paused));
    let mut big = bed.view().node(crate::testbed::node_id(1)).unwrap().description.clone();
    big.capacity.nano_cpus = 640_000_000_000;
    control_update(&mut bed, web, RolloutAction::Resume);
    bed.pass();
    assert_eq!(state(&bed, web), Some(UpdateState::Updating));
    bed.apply(vec![Change::Node(crate::testbed::node_id(1), NodeStep::Describe(big))]);
    bed.settle();
    assert_eq!(state(&bed, web), Some(UpdateState::Completed));
    assert_eq!(running(&bed, web, "web:1").len(), 2);
}

/// The dependency becomes available only after all slots have timed out and stopped counting
/// against the parallelism.
#[test]
fn slots_that_timed_out_are_not_all_replaced_at_once_later() {
    for mode in [ServiceMode::Global, ServiceMode::Replicated { replicas: 5 }] {
        let (mut bed, web) = settled(5, 5, |spec| {
            (spec.mode, spec.update.parallelism, spec.update.failure_action) = (mode, 2, FailureAction::Continue);
        });
        bed.update(web, |spec| {
            spec.task.container.image = "web:2".to_owned();
            spec.depends_on = vec![Dependency { service: "db".to_owned(), condition: DependencyCondition::Started }];
        });
        bed.settle();
        assert_eq!((state(&bed, web), running(&bed, web, "web:1").len()), (Some(UpdateState::Completed), 5));
        bed.create(2, spec("db", 1));
        bed.settle_checked(|bed| assert!(bed.running(web).len() >= 3, "{:?}", bed.running(web)));
        assert!(all_run(&bed, web, "web:2", 5), "{mode:?}");
    }
}
