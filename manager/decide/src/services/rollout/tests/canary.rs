//! Tests of canary updates: the first slots are updated, and the rest wait for promotion.

use super::*;

fn with_canaries(replicas: u64, canary: u64) -> (Testbed, ServiceId) {
    let (mut bed, web) = settled(3, replicas, |spec| spec.update.canary = canary);
    image(&mut bed, web, "web:2");
    bed.settle();
    (bed, web)
}

#[test]
fn canaries_run_beside_the_rest_until_they_are_promoted() {
    let (mut bed, web) = with_canaries(5, 2);
    assert_eq!((running(&bed, web, "web:2").len(), running(&bed, web, "web:1").len()), (2, 3));
    let status = status(&bed, web);
    assert_eq!((status.state, status.message.as_str()), (UpdateState::Canary, "2 of 5 tasks updated: waiting to be promoted"));
    let watched = running(&bed, web, "web:2").iter().filter_map(|task| task.life.ran).max().unwrap();
    assert!(bed.now >= watched.plus(Duration::from_secs(5)), "the monitor period has passed");
    control_update(&mut bed, web, RolloutAction::Promote);
    bed.settle_checked(|bed| assert!(in_flight(bed, web, "web:2") <= 1));
    assert!(all_run(&bed, web, "web:2", 5));
    assert_eq!(state(&bed, web), Some(UpdateState::Completed));
}

#[test]
fn a_failed_canary_fails_the_update() {
    let (mut bed, web) = settled(3, 4, |spec| (spec.update.canary, spec.update.failure_action) = (1, FailureAction::Rollback));
    bed.broken.insert("web:2".to_owned());
    image(&mut bed, web, "web:2");
    bed.settle();
    assert!(all_run(&bed, web, "web:1", 4));
    assert_eq!(state(&bed, web), Some(UpdateState::RollbackCompleted));
}

#[test]
fn an_update_completes_without_promotion_when_every_slot_is_a_canary() {
    for canary in [3, 9] {
        let (bed, web) = with_canaries(3, canary);
        assert!(all_run(&bed, web, "web:2", 3));
        assert_eq!(state(&bed, web), Some(UpdateState::Completed));
    }
}

#[test]
fn a_new_spec_or_a_rollback_supersedes_waiting_canaries() {
    let (mut bed, web) = with_canaries(4, 1);
    image(&mut bed, web, "web:3");
    bed.settle();
    assert_eq!((state(&bed, web), running(&bed, web, "web:3").len()), (Some(UpdateState::Canary), 1));
    assert_eq!(running(&bed, web, "web:2").len(), 0, "the previous spec's canary is replaced first");
    let service = bed.view().service(web).cloned().unwrap();
    let to = service.update.as_ref().unwrap().base;
    bed.roll_back(web, to, &Author::default());
    bed.settle();
    assert!(all_run(&bed, web, "web:1", 4));
    assert_eq!(state(&bed, web), Some(UpdateState::RollbackCompleted));
}

#[test]
fn scaling_does_not_promote() {
    let (mut bed, web) = with_canaries(3, 1);
    bed.update(web, |spec| spec.mode = ServiceMode::Replicated { replicas: 5 });
    bed.settle();
    assert_eq!((state(&bed, web), running(&bed, web, "web:1").len()), (Some(UpdateState::Canary), 4));
    control_update(&mut bed, web, RolloutAction::Promote);
    bed.settle();
    assert!(all_run(&bed, web, "web:2", 5));
}

#[test]
fn scaling_down_keeps_an_old_replica_and_scaling_up_restores_both_versions() {
    let (mut bed, web) = with_canaries(3, 2);
    for (replicas, versions) in [(2, (1, 1)), (1, (1, 0)), (3, (2, 1)), (0, (0, 0)), (1, (1, 0)), (0, (0, 0)), (3, (2, 1))] {
        bed.update(web, |spec| spec.mode = ServiceMode::Replicated { replicas });
        bed.settle();
        assert_eq!((running(&bed, web, "web:1").len(), running(&bed, web, "web:2").len()), versions);
        assert_eq!(status(&bed, web).message, format!("{} of {replicas} tasks updated: waiting to be promoted", versions.1));
        assert_eq!(state(&bed, web), Some(UpdateState::Canary));
    }
    control_update(&mut bed, web, RolloutAction::Promote);
    bed.settle();
    assert!(all_run(&bed, web, "web:2", 3));
}

#[test]
fn a_paused_canary_update_resumes_in_the_canary_state() {
    let (mut bed, web) = with_canaries(3, 1);
    control_update(&mut bed, web, RolloutAction::Pause);
    bed.settle();
    assert_eq!(state(&bed, web), Some(UpdateState::Paused));
    control_update(&mut bed, web, RolloutAction::Resume);
    bed.settle();
    assert_eq!((state(&bed, web), running(&bed, web, "web:2").len()), (Some(UpdateState::Canary), 1));
}

#[test]
fn neither_the_loss_of_a_node_nor_scaling_adds_canaries() {
    let (mut bed, web) = settled(3, 3, |spec| spec.update.canary = 1);
    image(&mut bed, web, "web:2");
    bed.settle();
    bed.set_node(running(&bed, web, "web:1")[0].node.unwrap().bits(), NodeState::Down);
    bed.update(web, |spec| spec.mode = ServiceMode::Replicated { replicas: 5 });
    bed.settle();
    assert_eq!((running(&bed, web, "web:1").len(), running(&bed, web, "web:2").len()), (4, 1));
    control_update(&mut bed, web, RolloutAction::Promote);
    bed.settle();
    assert_eq!(running(&bed, web, "web:2").len(), 5);
}

#[test]
fn a_rollback_skips_the_releases_that_only_canaries_have_run() {
    let (mut bed, web) = with_canaries(3, 1);
    image(&mut bed, web, "web:3");
    bed.settle();
    bed.update(web, |spec| drop(spec.labels.insert("team".to_owned(), "shop".to_owned())));
    bed.settle();
    let view = bed.view();
    let to = crate::planning::revision::find(&view, view.service(web).unwrap(), 0).unwrap();
    assert_eq!(view.spec(web, to).unwrap().task.container.image, "web:1");
}

#[test]
fn an_update_at_zero_replicas_continues_the_canary_stage() {
    let (mut bed, web) = with_canaries(3, 1);
    bed.update(web, |spec| spec.mode = ServiceMode::Replicated { replicas: 0 });
    bed.settle();
    image(&mut bed, web, "web:3");
    bed.settle();
    bed.update(web, |spec| spec.mode = ServiceMode::Replicated { replicas: 3 });
    bed.settle();
    assert_eq!(["web:1", "web:2", "web:3"].map(|image| running(&bed, web, image).len()), [2, 0, 1]);
    assert_eq!(state(&bed, web), Some(UpdateState::Canary));
}
