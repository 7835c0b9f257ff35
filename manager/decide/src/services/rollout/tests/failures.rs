//! Tests of update failures: what counts as one, how many are tolerated, and the failure actions.

use super::*;

/// Makes a task exit with the given output.
fn end_with_output(bed: &mut Testbed, task: &Task, state: TaskState, output: &str) {
    let exit_code = Some(i32::from(state == TaskState::Failed));
    let container = Some(ContainerStatus { exit_code, ..ContainerStatus::default() });
    let status = TaskStatus { state, at: bed.now, container, output: Some(output.to_owned()), ..TaskStatus::default() };
    bed.apply(vec![Change::Task(task.id, TaskStep::Report(task.node.unwrap(), status))]);
}

/// Starts an update and returns its first running task.
fn first_new(bed: &mut Testbed, web: ServiceId) -> Arc<Task> {
    image(bed, web, "web:2");
    run_until(bed, |bed| !running(bed, web, "web:2").is_empty());
    running(bed, web, "web:2").remove(0)
}

#[test]
fn the_first_failure_pauses_an_update_and_the_message_reports_the_cause() {
    let (mut bed, web) = settled(3, 3, |_| ());
    let task = first_new(&mut bed, web);
    bed.now = task.life.ran.unwrap().plus(Duration::from_secs(3));
    end_with_output(&mut bed, &task, TaskState::Failed, "starting\nno \u{1b}database\n\n");
    bed.pass();
    let (node, status) = (task.node.unwrap().bits(), status(&bed, web));
    let expected = format!("update paused: web.1 failed 3 s after starting on node-{node}: exit code 1");
    assert_eq!((status.state, status.message, status.failed), (UpdateState::Paused, expected, 1));
    assert_eq!(running(&bed, web, "web:1").len(), 2, "the failure was seen before the next slot was started");
}

#[test]
fn a_missing_image_pauses_the_update_immediately_and_stops_no_replica() {
    let (mut bed, web) = settled(3, 5, |_| ());
    bed.missing.insert("web:2".to_owned());
    image(&mut bed, web, "web:2");
    run_until(&mut bed, |bed| state(bed, web) == Some(UpdateState::Paused));
    assert!(status(&bed, web).message.starts_with("update paused: web.1 could not start on node-"), "{}", status(&bed, web).message);
    for _ in 0..1_000 {
        bed.pass();
        bed.agents();
        bed.advance(Duration::from_millis(500));
        assert_eq!(running(&bed, web, "web:1").len(), 5);
    }
    image(&mut bed, web, "web:3");
    let fixed = bed.now;
    bed.settle();
    assert!(all_run(&bed, web, "web:3", 5));
    assert!(bed.now.since(fixed) < Duration::from_secs(60), "the broken spec's backoff does not delay the next spec");
    assert_eq!(state(&bed, web), Some(UpdateState::Completed));
}

#[test]
fn status_advises_to_resume_a_paused_update_once_its_replica_serves() {
    let (mut bed, web) = settled(3, 1, |_| ());
    let advice = |bed: &Testbed| {
        let problems = bed.problems(bed.now);
        problems.into_iter().map(|problem| problem.next).collect::<Vec<_>>()
    };
    let task = first_new(&mut bed, web);
    bed.end(task.id, TaskState::Failed);
    bed.pass();
    assert_eq!((state(&bed, web), advice(&bed)), (Some(UpdateState::Paused), vec!["cluster service rollback web".to_owned()]));
    bed.settle();
    bed.advance(Duration::from_secs(10));
    assert_eq!((state(&bed, web), advice(&bed)), (Some(UpdateState::Paused), vec!["cluster rollout resume web".to_owned()]));
}

#[test]
fn status_does_not_advise_to_spread_a_revision_that_has_just_crashed() {
    let (mut bed, web) = settled(3, 3, |_| ());
    let task = first_new(&mut bed, web);
    end_with_output(&mut bed, &task, TaskState::Failed, "panic");
    bed.settle();
    let advice = |now| Vec::from_iter(bed.problems(now).into_iter().map(|it| it.next));
    assert_eq!((running(&bed, web, "web:2").len(), advice(bed.now)), (1, vec!["cluster service rollback web".to_owned()]));
    assert_eq!(advice(bed.now.plus(Duration::from_secs(600))), ["cluster rollout resume web"]);
}

/// Runs the cluster while each new task crashes `after` it starts. Returns the lowest number of old
/// tasks running at any time.
fn run_with_crashes(bed: &mut Testbed, web: ServiceId, after: Duration) -> usize {
    let mut least = usize::MAX;
    for _ in 0..600 {
        bed.pass();
        bed.agents();
        bed.advance(Duration::from_millis(100));
        for task in running(bed, web, "web:2") {
            if task.life.ran.unwrap().plus(after) <= bed.now {
                bed.end(task.id, TaskState::Failed);
            }
        }
        least = least.min(running(bed, web, "web:1").len());
    }
    least
}

#[test]
fn a_release_that_dies_after_some_seconds_costs_one_batch_at_most() {
    for (order, parallelism) in [(UpdateOrder::StopFirst, 1), (UpdateOrder::StopFirst, 3), (UpdateOrder::StartFirst, 2)] {
        let (mut bed, web) = settled(3, 10, |spec| {
            (spec.update.order, spec.update.parallelism) = (order, parallelism);
            spec.update.failure_action = FailureAction::Rollback;
        });
        image(&mut bed, web, "web:2");
        let least = run_with_crashes(&mut bed, web, Duration::from_secs(4));
        assert!(least >= 10 - usize::try_from(parallelism).unwrap(), "{order:?}: {least} old tasks were left");
        assert!(all_run(&bed, web, "web:1", 10));
    }
}

#[test]
fn only_the_first_batch_waits_for_the_monitor_period_unless_reported_healthy() {
    let took = |health: Option<TaskHealth>| {
        let (mut bed, web) = settled(3, 6, |spec| spec.task.container.health.start_interval = Some(Duration::from_secs(1)));
        image(&mut bed, web, "web:2");
        let began = bed.now;
        let healthy = |bed: &mut Testbed| {
            for task in running(bed, web, "web:2").iter().filter(|task| health.is_some() && task.status.health.is_none()) {
                let status = TaskStatus { health: health.clone(), ..task.status.clone() };
                bed.apply(vec![Change::Task(task.id, TaskStep::Report(task.node.unwrap(), status))]);
            }
        };
        while running(&bed, web, "web:2").len() < 6 {
            bed.pass();
            bed.agents();
            healthy(&mut bed);
            bed.advance(Duration::from_millis(100));
        }
        bed.now.since(began)
    };
    let without = took(None);
    assert!(without > Duration::from_secs(5) && without < Duration::from_secs(10), "once, not for each: {without:?}");
    let with = took(Some(TaskHealth { ready: true, ..TaskHealth::default() }));
    assert!(with < Duration::from_secs(5), "{with:?}");
}

#[test]
fn a_task_exit_counts_as_a_failure_only_within_the_monitor_period() {
    let (mut bed, web) = settled(2, 1, |spec| spec.update.delay = Duration::from_secs(60));
    let task = first_new(&mut bed, web);
    end_with_output(&mut bed, &task, TaskState::Complete, "");
    bed.pass();
    assert_eq!(state(&bed, web), Some(UpdateState::Paused));
    assert!(status(&bed, web).message.contains("web.1 exited"), "{}", status(&bed, web).message);

    let (mut bed, web) = settled(2, 2, |spec| spec.update.delay = Duration::from_secs(60));
    let task = first_new(&mut bed, web);
    bed.now = task.life.ran.unwrap().plus(Duration::from_secs(5));
    end_with_output(&mut bed, &task, TaskState::Failed, "");
    bed.settle();
    assert_eq!((status(&bed, web).failed, state(&bed, web)), (0, Some(UpdateState::Completed)));
}

#[test]
fn a_task_being_shut_down_does_not_count_as_a_failure() {
    let (mut bed, web) = settled(2, 4, |_| ());
    let task = first_new(&mut bed, web);
    bed.set_node(task.node.unwrap().bits(), NodeState::Down);
    bed.pass();
    end_with_output(&mut bed, &task, TaskState::Failed, "");
    bed.settle();
    assert_eq!((status(&bed, web).failed, state(&bed, web)), (0, Some(UpdateState::Completed)));
}

#[test]
fn an_update_completes_one_monitor_period_after_its_last_slot() {
    let (mut bed, web) = settled(2, 2, |spec| spec.update.monitor = Duration::from_secs(40));
    image(&mut bed, web, "web:2");
    bed.settle();
    let last = running(&bed, web, "web:2").iter().filter_map(|task| task.life.ran).max().unwrap();
    let status = status(&bed, web);
    assert_eq!((status.completed, status.places), (Some(last.plus(Duration::from_secs(40))), 2));
    assert_eq!(status.message, "update completed");
}

#[test]
fn a_failure_in_the_last_monitor_period_is_detected() {
    let (mut bed, web) = settled(2, 1, |_| ());
    let task = first_new(&mut bed, web);
    bed.pass();
    bed.advance(Duration::from_secs(4));
    end_with_output(&mut bed, &task, TaskState::Failed, "");
    bed.settle();
    assert_eq!(state(&bed, web), Some(UpdateState::Paused));
}

/// One slot crash-loops during the update for longer than the task history reaches. It still counts
/// as one failed slot.
#[test]
fn a_ratio_of_failed_slots_is_tolerated_and_a_slot_counts_once() {
    let (mut bed, web) = settled(2, 4, |spec| {
        (spec.update.max_failure_ratio, spec.update.delay) = (Ratio(250), Duration::from_secs(400));
    });
    image(&mut bed, web, "web:2");
    for _ in 0..1_500 {
        bed.pass();
        bed.agents();
        bed.advance(Duration::from_secs(1));
        let looping = bed.wanted(web).into_iter().find(|task| task.slot == 1 && image_of(&bed, task) == "web:2");
        if let Some(task) = looping.filter(|task| task.status.state == TaskState::Running) {
            bed.end(task.id, TaskState::Failed);
        }
    }
    let status = status(&bed, web);
    assert_eq!((status.failed, status.state, status.places), (1, UpdateState::Completed, 4), "{}", status.message);
    assert_eq!(running(&bed, web, "web:2").len(), 3);
    assert_eq!(status.message, "update completed, but 1 of 4 tasks are not running the target version, such as web.1");
}

#[test]
fn more_failures_than_are_tolerated_pause_the_update() {
    let (mut bed, web) = settled(2, 4, |spec| spec.update.max_failure_ratio = Ratio(250));
    bed.broken.insert("web:2".to_owned());
    image(&mut bed, web, "web:2");
    run_until(&mut bed, |bed| state(bed, web) == Some(UpdateState::Paused));
    assert_eq!(status(&bed, web).failed, 2);
    assert!(!running(&bed, web, "web:1").is_empty());
}

#[test]
fn the_continue_action_completes_despite_failures_and_reports_them() {
    for order in [UpdateOrder::StopFirst, UpdateOrder::StartFirst] {
        let (mut bed, web) = settled(2, 3, |spec| {
            (spec.update.failure_action, spec.update.order) = (FailureAction::Continue, order);
        });
        bed.missing.insert("web:2".to_owned());
        image(&mut bed, web, "web:2");
        run_until(&mut bed, |bed| state(bed, web) == Some(UpdateState::Completed));
        let status = status(&bed, web);
        assert_eq!((status.failed, running(&bed, web, "web:1").len()), (3, 0));
        assert_eq!(status.message, "update completed, but 3 of 3 tasks are not running the target version, such as web.1");
    }
}

#[test]
fn start_first_keeps_every_old_task_when_the_new_one_fails() {
    let (mut bed, web) = settled(2, 3, |spec| spec.update.order = UpdateOrder::StartFirst);
    bed.missing.insert("web:2".to_owned());
    image(&mut bed, web, "web:2");
    bed.settle_checked(|bed| assert_eq!(running(bed, web, "web:1").len(), 3));
    assert_eq!(state(&bed, web), Some(UpdateState::Paused));
    assert_eq!(bed.wanted(web).len(), 3, "nothing is left of the attempt");
}

#[test]
fn an_automatic_rollback_restores_the_previous_spec_and_records_the_reason() {
    let (mut bed, web) = settled(2, 4, |spec| {
        spec.update.failure_action = FailureAction::Rollback;
        spec.rollback.parallelism = 2;
    });
    bed.broken.insert("web:2".to_owned());
    image(&mut bed, web, "web:2");
    run_until(&mut bed, |bed| state(bed, web) == Some(UpdateState::RollbackStarted));
    let author = bed.view().service(web).unwrap().author.clone();
    assert_eq!(author.by, "rollout");
    assert!(author.message.starts_with("web.1 failed"), "{author:?}");
    assert_eq!(status(&bed, web).message, format!("rolling back to revision 1: {}", author.message));
    bed.settle();
    assert!(all_run(&bed, web, "web:1", 4));
    let status = status(&bed, web);
    assert_eq!(status.state, UpdateState::RollbackCompleted);
    assert_eq!(status.message, format!("rollback completed: {}", author.message));
    assert_eq!(bed.view().service(web).unwrap().history.last().unwrap().restores, Some(1));
}

#[test]
fn a_rollback_that_fails_pauses_and_is_never_rolled_back() {
    let (mut bed, web) = settled(2, 4, |spec| spec.update.failure_action = FailureAction::Rollback);
    bed.broken.extend(["web:1", "web:2"].map(str::to_owned));
    image(&mut bed, web, "web:2");
    run_until(&mut bed, |bed| state(bed, web) == Some(UpdateState::RollbackPaused));
    assert!(status(&bed, web).message.starts_with("rollback paused: web."), "{}", status(&bed, web).message);
    assert_eq!(bed.view().service(web).unwrap().history.len(), 3);
    image(&mut bed, web, "web:3");
    bed.settle();
    assert!(all_run(&bed, web, "web:3", 4));
    assert_eq!(state(&bed, web), Some(UpdateState::Completed));
}

#[test]
fn a_rollback_skips_partly_deployed_and_scale_only_revisions() {
    let (mut bed, web) = settled(2, 2, |_| ());
    bed.update(web, |spec| spec.mode = ServiceMode::Replicated { replicas: 4 });
    bed.settle();
    bed.broken.extend(["web:2", "web:3"].map(str::to_owned));
    image(&mut bed, web, "web:2");
    run_until(&mut bed, |bed| state(bed, web) == Some(UpdateState::Paused));
    bed.update(web, |spec| {
        spec.task.container.image = "web:3".to_owned();
        spec.update.failure_action = FailureAction::Rollback;
    });
    bed.settle();
    assert!(all_run(&bed, web, "web:1", 4));
    assert_eq!(bed.view().service(web).unwrap().history.last().unwrap().restores, Some(1));
}

#[test]
fn an_update_is_rolled_back_although_its_earlier_revision_has_left_the_history() {
    let (mut bed, web) = settled(1, 1, |spec| spec.update.failure_action = FailureAction::Rollback);
    bed.broken.insert("web:2".to_owned());
    image(&mut bed, web, "web:2");
    for count in 0..limits::REVISION_HISTORY {
        bed.pass();
        bed.update(web, |spec| drop(spec.labels.insert("count".to_owned(), count.to_string())));
    }
    run_until(&mut bed, |bed| state(bed, web) == Some(UpdateState::RollbackCompleted));
    assert!(all_run(&bed, web, "web:1", 1));
}

#[test]
fn a_task_that_exits_before_it_takes_over_has_failed_however_long_it_ran() {
    let (mut bed, web) = settled(1, 1, |spec| {
        (spec.update.order, spec.update.failure_action) = (UpdateOrder::StartFirst, FailureAction::Rollback);
        spec.settings.release = Some(Default::default());
        let options = ComposeOptions { traffic_ports: [80].into(), ..ComposeOptions::default() };
        spec.task.container.compose = Some(Box::new(options));
    });
    let old = running(&bed, web, "web:1").remove(0);
    let listening = TaskStatus { container: Some(ContainerStatus { is_listening: true, ..Default::default() }), ..old.status.clone() };
    bed.apply(vec![Change::Task(old.id, TaskStep::Report(old.node.unwrap(), listening))]);
    let task = first_new(&mut bed, web);
    bed.advance(Duration::from_secs(15));
    bed.pass();
    end_with_output(&mut bed, &task, TaskState::Failed, "");
    settle_listening(&mut bed, web, &[("web:1", &[])]);
    assert_eq!(state(&bed, web), Some(UpdateState::RollbackCompleted));
    assert_eq!(running(&bed, web, "web:1")[0].id, old.id);
}

fn listen(bed: &mut Testbed, task: &Task, ports: &[u16]) {
    let container = ContainerStatus { is_listening: true, listening_ports: ports.iter().copied().collect(), ..Default::default() };
    let status = TaskStatus { container: Some(container), ..task.status.clone() };
    bed.apply(vec![Change::Task(task.id, TaskStep::Report(task.node.unwrap(), status))]);
}

/// Runs an update to its end. Each container of these images listens on their ports, also in a comparison.
fn settle_listening(bed: &mut Testbed, service: ServiceId, images: &[(&str, &[u16])]) {
    for _ in 0..1_000 {
        bed.pass();
        bed.agents();
        let view = bed.view();
        for task in
            view.tasks().filter(|task| task.status.is_serving() && !task.status.container.as_ref().is_some_and(|it| it.is_listening))
        {
            let image = &view.spec_of(task).unwrap().task.container.image;
            images.iter().filter(|(name, _)| name == image).for_each(|(_, ports)| listen(bed, task, ports));
        }
        if state(bed, service).is_some_and(UpdateState::is_completed) {
            return;
        }
        bed.advance(Duration::from_millis(500));
    }
    panic!("the update does not end");
}

#[test]
fn a_new_task_must_listen_on_each_port_that_its_predecessor_serves() {
    use UpdateState::{Completed, RollbackCompleted};
    // No ports stand for an older node.
    let cases: [(&[u16], &[u16], _); 5] = [
        (&[80, 81], &[80, 81], Completed),
        (&[80], &[80], Completed),
        (&[80, 81], &[], Completed),
        (&[], &[80], Completed),
        (&[80, 81], &[80], RollbackCompleted),
    ];
    for (before, after, outcome) in cases {
        let (mut bed, web) = settled(1, 1, |spec| {
            (spec.update.order, spec.update.failure_action) = (UpdateOrder::StartFirst, FailureAction::Rollback);
            spec.routes = ["http://a.test,port=80", "http://b.test,port=81"].map(|route| route.parse().unwrap()).into();
            spec.settings.release = Some(Default::default());
            let options = ComposeOptions { traffic_ports: [80, 81].into(), ..ComposeOptions::default() };
            spec.task.container.compose = Some(Box::new(options));
        });
        let old = running(&bed, web, "web:1").remove(0);
        listen(&mut bed, &old, before);
        first_new(&mut bed, web);
        settle_listening(&mut bed, web, &[("web:1", before), ("web:2", after)]);
        let status = status(&bed, web);
        assert_eq!(status.state, outcome, "{before:?} {after:?}");
        assert_eq!(status.message.contains("not listening on its port 81 after 120 s"), outcome == RollbackCompleted, "{status:?}");
    }
}

#[test]
fn a_release_that_passes_an_early_probe_and_then_dies_costs_one_batch_at_most() {
    use UpdateOrder::{StartFirst, StopFirst};
    // With a long monitor period, the hold ends after 5 seconds for each of the three batches.
    for (order, start_interval, (monitor, seconds), old) in [
        (StartFirst, None, (5, 4), 3),
        (StopFirst, None, (5, 4), 2),
        (StartFirst, Some(Duration::from_secs(1)), (5, 4), 0),
        (StartFirst, None, (10, 9), 3),
        (StartFirst, None, (60, 19), 0),
    ] {
        let (mut bed, web) = settled(1, 3, |spec| {
            (spec.update.order, spec.update.monitor) = (order, Duration::from_secs(monitor));
            spec.task.container.health.start_interval = start_interval;
        });
        image(&mut bed, web, "web:2");
        for _ in 0..10 * seconds {
            bed.pass();
            bed.agents();
            for task in running(&bed, web, "web:2").iter().filter(|task| task.status.health.is_none()) {
                let health = Some(TaskHealth { state: HealthState::Healthy, ready: true, output: String::new() });
                bed.apply(vec![Change::Task(task.id, TaskStep::Report(task.node.unwrap(), TaskStatus { health, ..task.status.clone() }))]);
            }
            bed.advance(Duration::from_millis(100));
        }
        assert_eq!(running(&bed, web, "web:1").len(), old, "{order:?} {start_interval:?}");
        bed.settle();
        assert!(all_run(&bed, web, "web:2", 3));
    }
}
