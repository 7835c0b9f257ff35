//! Tests of leader changes at every step of an update, and of the parallelism and availability
//! bounds that must hold throughout.

use std::collections::BTreeSet;

use super::*;

/// Simulates a new leader, which has only the replicated state.
fn elect(bed: &mut Testbed) {
    bed.dirty = Dirty::all();
}

#[test]
fn a3_an_update_survives_failover_between_creating_and_stopping_tasks() {
    for order in [UpdateOrder::StopFirst, UpdateOrder::StartFirst] {
        for keep in 0..4 {
            let (mut bed, web) = settled(2, 3, |spec| spec.update.order = order);
            let floor = if order == UpdateOrder::StartFirst { 3 } else { 2 };
            image(&mut bed, web, "web:2");
            bed.cut_pass(keep);
            bed.settle_checked(|bed| {
                assert!(in_flight(bed, web, "web:2") <= 1);
                assert!(bed.running(web).values().sum::<usize>() >= floor);
            });
            assert!(all_run(&bed, web, "web:2", 3));
            assert_eq!((state(&bed, web), status(&bed, web).failed), (Some(UpdateState::Completed), 0));
        }
    }
}

#[test]
fn a4_a_new_leader_starts_a_prepared_task_immediately() {
    let (mut bed, web) = settled(2, 2, |_| ());
    image(&mut bed, web, "web:2");
    bed.pass();
    let held = bed.wanted(web).into_iter().find(|task| task.desired == DesiredState::Ready).unwrap();
    let old = bed.view().tasks_of_slot(web, held.slot).find(|task| task.id != held.id).cloned().unwrap();
    bed.end(held.id, TaskState::Ready);
    bed.pass();
    assert_eq!(bed.view().task(held.id).unwrap().desired, DesiredState::Ready, "the old one still runs");
    bed.end(old.id, TaskState::Shutdown);
    elect(&mut bed);
    bed.pass();
    assert_eq!(bed.view().task(held.id).unwrap().desired, DesiredState::Running);
}

#[test]
fn a5_a_failure_in_the_monitor_period_counts_once_across_leader_changes() {
    let (mut bed, web) = settled(2, 4, |spec| spec.update.max_failure_ratio = Ratio(500));
    image(&mut bed, web, "web:2");
    run_until(&mut bed, |bed| !running(bed, web, "web:2").is_empty());
    bed.end(running(&bed, web, "web:2")[0].id, TaskState::Failed);
    for keep in [0, 1, 2, 3, 1] {
        bed.cut_pass(keep);
    }
    elect(&mut bed);
    bed.pass();
    assert_eq!(status(&bed, web).failed, 1);
    elect(&mut bed);
    bed.settle();
    assert_eq!((status(&bed, web).failed, state(&bed, web)), (1, Some(UpdateState::Completed)));
}

#[test]
fn a6_a_rollback_keeps_its_target_across_leader_changes() {
    let (mut bed, web) = settled(2, 4, |spec| spec.update.failure_action = FailureAction::Rollback);
    bed.missing.insert("web:2".to_owned());
    image(&mut bed, web, "web:2");
    run_until(&mut bed, |bed| state(bed, web) == Some(UpdateState::RollbackStarted));
    let target = status(&bed, web).target;
    bed.settle_checked(|bed| {
        assert_eq!(status(bed, web).target, target);
        assert!(in_flight(bed, web, "web:1") <= 1);
    });
    for _ in 0..3 {
        elect(&mut bed);
        bed.settle();
    }
    assert_eq!(bed.view().service(web).unwrap().history.len(), 3);
    assert!(all_run(&bed, web, "web:1", 4));
}

#[test]
fn a8_a_manager_restart_during_an_update_does_not_restart_updated_tasks() {
    let (mut bed, web) = settled(3, 6, |spec| spec.update.parallelism = 2);
    image(&mut bed, web, "web:2");
    run_until(&mut bed, |bed| running(bed, web, "web:2").len() == 2);
    let done: Vec<TaskId> = running(&bed, web, "web:2").iter().map(|task| task.id).collect();
    bed.advance(Duration::from_secs(120));
    elect(&mut bed);
    bed.settle();
    let kept = running(&bed, web, "web:2");
    assert!(done.iter().all(|id| kept.iter().any(|task| task.id == *id)));
    assert!(all_run(&bed, web, "web:2", 6));
}

/// Asserts that the update has no more slots in flight, and no fewer running, than its bounds
/// allow.
fn stays_within(bed: &Testbed, web: ServiceId, target: &str, (most, floor): (usize, usize)) {
    let in_flight = in_flight(bed, web, target);
    assert!(in_flight <= most, "{in_flight} of {most} in flight");
    let running: BTreeSet<u64> =
        bed.wanted(web).iter().filter(|task| task.status.state == TaskState::Running).map(|task| task.slot).collect();
    assert!(running.len() >= floor, "{running:?} run, the floor is {floor}");
}

/// Runs one round in which the leader may fail before, during or after proposing its plan. If
/// nothing changed, time jumps to the next wake-up.
fn turn(bed: &mut Testbed, fall: u8) {
    let planned = match fall {
        0..=3 => {
            bed.cut_pass(usize::from(fall));
            true
        }
        4 => {
            elect(bed);
            !bed.pass().changes.is_empty()
        }
        _ => !bed.pass().changes.is_empty(),
    };
    let reported = !fall.is_multiple_of(2) || bed.agents();
    match bed.wake_at.filter(|at| *at > bed.now) {
        Some(at) if !planned && !reported => bed.now = at,
        Some(_) | None => bed.advance(Duration::from_millis(10)),
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, max_shrink_iters: 500, ..ProptestConfig::default() })]

    /// The bounds hold at every step of updates that succeed, pause or roll back, even if leaders
    /// fail in the middle of their plans.
    #[test]
    fn an_update_stays_within_its_limits_across_leader_changes(
        nodes in 1_u128..5, replicas in 1_usize..8, parallelism in 0_usize..4, delay in 0_u64..3, start_first: bool,
        broken: bool, action in 0_usize..2, falls in prop::collection::vec(0_u8..16, 1..150),
    ) {
        let order = if start_first { UpdateOrder::StartFirst } else { UpdateOrder::StopFirst };
        let failure_action = [FailureAction::Pause, FailureAction::Rollback][action];
        let config = UpdateConfig {
            parallelism: parallelism as u64, delay: Duration::from_secs(delay), order, failure_action, ..UpdateConfig::default()
        };
        let (mut bed, web) = settled(nodes, replicas as u64, |spec| {
            (spec.update, spec.rollback) = (config, UpdateConfig { failure_action: FailureAction::Pause, ..config });
        });
        let most = if parallelism == 0 { replicas } else { parallelism.min(replicas) };
        let bounds = (most, if start_first { replicas } else { replicas - most });
        if broken {
            bed.missing.insert("web:2".to_owned());
        }
        image(&mut bed, web, "web:2");
        let check = |bed: &Testbed| {
            let target = bed.view().service(web).unwrap().spec.task.container.image.clone();
            stays_within(bed, web, &target, bounds);
        };
        for fall in falls {
            turn(&mut bed, fall);
            check(&bed);
        }
        elect(&mut bed);
        let goes_on = |bed: &Testbed| state(bed, web).is_none_or(|state| state.is_running());
        for _ in 0..1_000 {
            if !goes_on(&bed) {
                break;
            }
            turn(&mut bed, 16);
            check(&bed);
        }
        let (end, image) = match (broken, failure_action) {
            (false, _) => (UpdateState::Completed, "web:2"),
            (true, FailureAction::Rollback) => (UpdateState::RollbackCompleted, "web:1"),
            (true, _) => (UpdateState::Paused, ""),
        };
        prop_assert_eq!(state(&bed, web), Some(end));
        prop_assert!(image.is_empty() || all_run(&bed, web, image, replicas));
    }
}
