//! Takeovers, handovers and restarts.

use std::fs;

use cluster_fencing::{Freshness, Permit, Phase, Step};
use cluster_replicator::ReplicatorError;

use crate::lab::{Lab, NODES, until};

const TAKEOVER: [Step; 2] = [Step::Enter(Phase::Revoked { is_forced: false }), Step::Promote];

#[tokio::test]
async fn the_standby_takes_over_and_the_former_owner_keeps_its_last_writes() {
    let Some(lab) = Lab::with_standby().await else { return };
    lab.shared().nodes[0].is_isolated = true;
    lab.write(0, "lost").await;
    assert_eq!((lab.run(9).await, lab.may_start().await), (vec![], [true, false]));
    assert_eq!((lab.run(5).await, lab.may_start().await), (vec![], [false, false]));
    assert_eq!((lab.run(3).await, lab.may_start().await), (TAKEOVER.into(), [false, true]));
    assert_eq!(lab.read(1).await.unwrap(), "first");

    lab.apply(Step::Assign(Some(NODES[0])));
    lab.shared().nodes[0].is_isolated = false;
    assert_eq!(lab.run(3).await.last(), Some(&Step::Mark(Freshness::Current)));
    let replaced = lab.set(0).await.live().with_file_name("replaced-1");
    assert_eq!((lab.read(0).await, fs::read_to_string(replaced.join("file")).unwrap().as_str()), (None, "lost"));
    assert!(lab.shared().nodes[1].bases.iter().all(Option::is_some), "the way back needs no full transfer");
}

#[tokio::test]
async fn a_handover_waits_for_the_last_container_and_loses_nothing() {
    let Some(lab) = Lab::with_standby().await else { return };
    lab.shared().nodes[0].has_writers = true;
    lab.apply(Step::Enter(Phase::HandingOver));
    assert_eq!((lab.run(3).await, lab.may_start().await, lab.replicator(0).must_stop().await), (vec![], [false, false], true));
    lab.write(0, "last").await;
    lab.shared().nodes[0].has_writers = false;
    assert_eq!((lab.run(2).await, lab.may_start().await), (vec![Step::Promote], [false, true]));
    assert_eq!(lab.read(1).await.unwrap(), "last");
}

#[tokio::test]
async fn a_new_process_keeps_the_lease_and_a_new_boot_does_not() {
    let Some(lab) = Lab::with_standby().await else { return };
    lab.shared().second += 30;
    lab.run(1).await;
    let before = lab.shared().nodes[0].permits.pop();
    lab.shared().nodes[0].permits.clear();
    lab.restart(0).await;
    assert_eq!(lab.may_start().await, [true, false]);
    lab.shared().nodes[0].boot += 1;
    lab.restart(0).await;
    assert_eq!(lab.may_start().await, [false, false]);
    assert_eq!(lab.shared().nodes[0].permits, [before.unwrap(), Permit::Denied]);
    assert_eq!((lab.run(1).await, lab.may_start().await), (vec![], [true, false]));
}

#[tokio::test]
async fn a_standby_that_restarts_waits_again_and_still_has_its_copy() {
    let Some(lab) = Lab::with_standby().await else { return };
    lab.shared().nodes[0].is_isolated = true;
    assert_eq!(lab.run(14).await, []);
    lab.restart(1).await;
    assert_eq!(lab.run(14).await, []);
    assert_eq!((lab.run(3).await, lab.read(1).await.as_deref()), (TAKEOVER.into(), Some("first")));
}

#[tokio::test]
async fn an_interrupted_promotion_continues_and_a_completed_one_is_never_repeated() {
    let Some(lab) = Lab::with_standby().await else { return };
    lab.apply(Step::Enter(Phase::HandingOver));
    assert_eq!(lab.run(1).await, [Step::Promote]);
    let live = lab.set(1).await.live();
    let (snapshots, hidden) = (live.with_file_name("snapshots"), live.with_file_name("hidden"));
    fs::rename(&snapshots, &hidden).unwrap();
    let pair = lab.shared().pair;
    assert!(matches!(lab.replicator(1).follow(pair).await, Err(ReplicatorError::CopyMissing)));
    assert_eq!((lab.may_start().await, live.exists()), ([false, false], false));
    fs::rename(&hidden, &snapshots).unwrap();
    lab.restart(1).await;
    assert_eq!((lab.run(1).await, lab.may_start().await), (vec![], [false, true]));

    fs::rename(&live, &hidden).unwrap();
    lab.restart(1).await;
    assert_eq!((lab.run(1).await, lab.may_start().await, live.exists()), (vec![], [false, false], false));
}

#[tokio::test]
async fn an_owner_that_cannot_enforce_a_lease_sends_no_snapshot() {
    let Some(lab) = Lab::new().await else { return };
    assert_eq!(lab.may_start().await, [true, false]);
    lab.shared().nodes[0].has_broken_fence = true;
    lab.apply(Step::Assign(Some(NODES[1])));
    assert_eq!((lab.run(3).await, lab.set(1).await.snapshots().unwrap()), (vec![], vec![]));
    lab.shared().nodes[0].has_broken_fence = false;
    assert_eq!(lab.run(3).await.last(), Some(&Step::Mark(Freshness::Current)));
}

#[tokio::test]
async fn a_standby_that_cannot_save_a_revocation_does_not_confirm_it() {
    let Some(lab) = Lab::with_standby().await else { return };
    lab.shared().nodes[0].is_isolated = true;
    fs::remove_file(lab.path(1, "record.new")).unwrap();
    fs::create_dir(lab.path(1, "record.new")).unwrap();
    assert_eq!(lab.run(30).await, TAKEOVER[..1]);
    fs::remove_dir(lab.path(1, "record.new")).unwrap();
    assert_eq!(lab.run(1).await, TAKEOVER[1..]);
}

#[tokio::test]
async fn a_stalled_transfer_does_not_delay_a_takeover() {
    let Some(lab) = Lab::with_standby().await else { return };
    let (owner, sent) = (lab.replicator(0), lab.shared().nodes[0].bases.len());
    lab.shared().nodes[0].stalls = true;
    let takeover = async {
        until("a transfer", async || lab.shared().nodes[0].bases.len() > sent).await;
        lab.shared().nodes[0].is_isolated = true;
        lab.run(17).await
    };
    let (transfer, steps) = tokio::join!(owner.replicate(), takeover);
    assert!(matches!(transfer, Err(ReplicatorError::RoleChanged)), "{transfer:?}");
    assert_eq!((steps, lab.read(1).await.as_deref()), (TAKEOVER.into(), Some("first")));
}

#[tokio::test]
async fn a_base_that_the_standby_cannot_use_is_followed_by_one_full_transfer() {
    let Some(lab) = Lab::with_standby().await else { return };
    let (standby, name) = (lab.set(1).await, lab.set(0).await.snapshots().unwrap()[0]);
    let base = standby.snapshot(name).unwrap();
    assert!(std::process::Command::new("btrfs").args(["--quiet", "subvolume", "delete"]).arg(&base).status().unwrap().success());
    fs::create_dir(base).unwrap();
    lab.shared().nodes[0].bases.clear();
    lab.run(3).await;
    assert_eq!(Vec::from_iter(lab.shared().nodes[0].bases.iter().map(Option::is_some)), [true, false, true]);
    assert!(standby.snapshots().unwrap().iter().all(|new| *new > name));
}

#[tokio::test]
async fn running_replicators_pair_up_and_hand_over_by_themselves() {
    let Some(lab) = Lab::new().await else { return };
    let running = [0, 1].map(|node| lab.replicator(node)).map(|replicator| tokio::spawn(async move { replicator.run().await }));
    for (command, outcome) in
        [(Step::Assign(Some(NODES[1])), Step::Mark(Freshness::Current)), (Step::Enter(Phase::HandingOver), Step::Promote)]
    {
        lab.apply(command);
        until(&format!("{outcome:?}"), async || {
            lab.deliver_record().await;
            lab.decide() == Some(outcome)
        })
        .await;
    }
    lab.deliver_record().await;
    assert_eq!((lab.may_start().await, lab.read(1).await.as_deref()), ([false, true], Some("first")));
    running.iter().for_each(tokio::task::JoinHandle::abort);
}

#[tokio::test]
async fn a_full_owner_that_cannot_send_deletes_its_snapshots_and_later_sends_a_full_copy() {
    let Some(lab) = Lab::with_standby().await else { return };
    lab.fill_pool(0).await;
    let (owner, set) = (lab.replicator(0), lab.set(0).await);
    lab.shared().nodes[1].is_isolated = true;
    let running = tokio::spawn(async move { owner.run().await });
    until("the deletion", async || set.snapshots().unwrap().is_empty()).await;
    running.abort();
    assert_eq!(lab.read(0).await.as_deref(), Some("first"));

    fs::remove_file(set.live().join("filler")).unwrap();
    lab.shared().nodes[0].bases.clear();
    lab.shared().nodes[1].is_isolated = false;
    // btrfs frees the space in the background.
    until("a transfer", async || set.sync().await.is_ok() && lab.replicator(0).replicate().await.is_ok()).await;
    lab.replicator(0).replicate().await.unwrap();
    assert_eq!(Vec::from_iter(lab.shared().nodes[0].bases.iter().map(Option::is_some)), [false, true]);
}
