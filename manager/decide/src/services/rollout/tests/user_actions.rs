//! Tests of user actions during an update: pausing, resuming, changing the spec and scaling.

use super::*;

#[test]
fn a_pause_persists_across_leader_changes_until_resumed() {
    let (mut bed, web) = settled(3, 4, |_| ());
    image(&mut bed, web, "web:2");
    bed.pass();
    control_update(&mut bed, web, RolloutAction::Pause);
    bed.settle();
    assert_eq!((running(&bed, web, "web:2").len(), running(&bed, web, "web:1").len()), (0, 4), "no old task has stopped yet, so none does");
    bed.dirty = Dirty::all();
    assert!(bed.pass().changes.is_empty());
    assert_eq!(status(&bed, web).message, "paused by a user");
    control_update(&mut bed, web, RolloutAction::Resume);
    bed.settle();
    assert!(all_run(&bed, web, "web:2", 4));
    assert_eq!(state(&bed, web), Some(UpdateState::Completed));
}

#[test]
fn a_slot_whose_old_task_has_stopped_finishes_updating_despite_a_pause() {
    let (mut bed, web) = settled(3, 4, |_| ());
    image(&mut bed, web, "web:2");
    pass_until_one_stops(&mut bed, web);
    control_update(&mut bed, web, RolloutAction::Pause);
    bed.settle();
    assert_eq!((running(&bed, web, "web:2").len(), running(&bed, web, "web:1").len()), (1, 3));
}

#[test]
fn resuming_clears_failures_and_pauses_again_if_the_same_slot_fails() {
    let (mut bed, web) = settled(2, 3, |_| ());
    bed.missing.insert("web:2".to_owned());
    image(&mut bed, web, "web:2");
    bed.advance(Duration::from_secs(1));
    run_until(&mut bed, |bed| state(bed, web) == Some(UpdateState::Paused));
    control_update(&mut bed, web, RolloutAction::Resume);
    run_until(&mut bed, |bed| state(bed, web) == Some(UpdateState::Paused));
    assert_eq!((status(&bed, web).failed, running(&bed, web, "web:1").len()), (1, 3));
    bed.missing.clear();
    control_update(&mut bed, web, RolloutAction::Resume);
    bed.settle();
    assert!(all_run(&bed, web, "web:2", 3));
    assert_eq!((status(&bed, web).failed, state(&bed, web)), (0, Some(UpdateState::Completed)));
}

#[test]
fn a_new_spec_supersedes_a_paused_update_or_a_rollback() {
    let (mut bed, web) = settled(2, 3, |_| ());
    image(&mut bed, web, "web:2");
    bed.pass();
    control_update(&mut bed, web, RolloutAction::Pause);
    image(&mut bed, web, "web:3");
    bed.settle();
    assert!(all_run(&bed, web, "web:3", 3));

    bed.update(web, |spec| spec.update.failure_action = FailureAction::Rollback);
    bed.broken.insert("web:4".to_owned());
    image(&mut bed, web, "web:4");
    run_until(&mut bed, |bed| state(bed, web) == Some(UpdateState::RollbackStarted));
    bed.pass();
    image(&mut bed, web, "web:5");
    bed.settle();
    assert!(all_run(&bed, web, "web:5", 3));
    assert_eq!(state(&bed, web), Some(UpdateState::Completed));
}

/// The old task matches the spec again. Being briefly unready is no reason to replace it with the
/// prepared task.
#[test]
fn a_prepared_task_of_a_reverted_update_never_runs() {
    let (mut bed, web) = settled(2, 2, |_| ());
    image(&mut bed, web, "web:2");
    bed.pass();
    let held = bed.wanted(web).into_iter().find(|task| task.desired == DesiredState::Ready).unwrap();
    let old = bed.wanted(web).into_iter().find(|task| task.slot == held.slot && task.id != held.id).unwrap();
    bed.end(held.id, TaskState::Ready);
    let status = TaskStatus { health: Some(TaskHealth::default()), ..old.status.clone() };
    bed.apply(vec![Change::Task(old.id, TaskStep::Report(old.node.unwrap(), status))]);
    image(&mut bed, web, "web:1");
    bed.pass();
    assert!(bed.view().task(old.id).unwrap().should_run());
    assert!(bed.view().task(held.id).is_none_or(|task| !task.should_run()));
}

#[test]
fn reapplying_the_old_spec_completes_a_paused_update() {
    let (mut bed, web) = settled(2, 3, |_| ());
    image(&mut bed, web, "web:2");
    bed.pass();
    control_update(&mut bed, web, RolloutAction::Pause);
    bed.settle();
    image(&mut bed, web, "web:1");
    bed.settle();
    assert!(all_run(&bed, web, "web:1", 3));
    assert_eq!(state(&bed, web), Some(UpdateState::Completed));
}

#[test]
fn scaling_neither_resumes_nor_restarts_a_paused_update() {
    let (mut bed, web) = settled(2, 4, |spec| spec.update.max_failure_ratio = Ratio(250));
    image(&mut bed, web, "web:2");
    run_until(&mut bed, |bed| !running(bed, web, "web:2").is_empty());
    bed.end(running(&bed, web, "web:2")[0].id, TaskState::Failed);
    bed.pass();
    control_update(&mut bed, web, RolloutAction::Pause);
    let before = status(&bed, web);
    bed.update(web, |spec| spec.mode = ServiceMode::Replicated { replicas: 6 });
    bed.settle();
    let after = status(&bed, web);
    assert_eq!((after.state, after.failed, after.places, after.started), (UpdateState::Paused, 1, 4, before.started));
    assert_eq!(after.target, bed.view().service(web).unwrap().spec_version);
    assert_eq!(bed.wanted(web).len(), 6);
    control_update(&mut bed, web, RolloutAction::Resume);
    bed.settle();
    assert!(all_run(&bed, web, "web:2", 6));
}

#[test]
fn an_update_continues_with_the_remaining_slots_after_scaling_down() {
    let (mut bed, web) = settled(3, 6, |_| ());
    image(&mut bed, web, "web:2");
    bed.pass();
    bed.agents();
    bed.update(web, |spec| spec.mode = ServiceMode::Replicated { replicas: 3 });
    bed.settle_checked(|bed| assert!(in_flight(bed, web, "web:2") <= 1));
    assert!(all_run(&bed, web, "web:2", 3));
    assert_eq!(state(&bed, web), Some(UpdateState::Completed));
}

#[test]
fn a_user_rolls_a_finished_update_back() {
    let (mut bed, web) = settled(2, 2, |_| ());
    let first = bed.view().service(web).unwrap().spec_version;
    image(&mut bed, web, "web:2");
    bed.settle();
    let author = Author { by: "operator".to_owned(), message: "it is slow".to_owned() };
    bed.roll_back(web, first, &author);
    bed.settle();
    assert!(all_run(&bed, web, "web:1", 2));
    assert_eq!(status(&bed, web).message, "rollback completed: it is slow");
}

#[test]
fn a_job_has_no_rolling_update() {
    let mut bed = Testbed::new(1);
    let job = bed.create(1, ServiceSpec { mode: ServiceMode::ReplicatedJob { max_concurrent: 1, total: 1 }, ..spec("job", 1) });
    bed.settle();
    image(&mut bed, job, "web:2");
    bed.settle();
    assert_eq!(state(&bed, job), None);
}

#[test]
fn a_release_during_a_probation_keeps_the_proven_task() {
    let (mut bed, web) = settled(1, 1, |spec| {
        spec.update.order = UpdateOrder::StartFirst;
        (spec.task.container.compose, spec.settings.release) = (Some(Box::default()), Some(Default::default()));
    });
    image(&mut bed, web, "web:2");
    run_until(&mut bed, |bed| running(bed, web, "web:2").len() == 1);
    image(&mut bed, web, "web:3");
    bed.pass();
    assert_eq!([1, 2].map(|number| running(&bed, web, &format!("web:{number}")).len()), [1, 0]);
    bed.settle();
    assert!(all_run(&bed, web, "web:3", 1));
}
