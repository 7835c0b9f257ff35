//! Tests of several managers over real gRPC on loopback: elections, failover, catching up and
//! membership.

#[path = "../support/group.rs"]
mod support;

use std::time::{Duration, Instant};

use cluster_raft::{ProposeError, Raft, StartError, StateUpdate, Timing};
use cluster_types::{Object, RequestId};
use support::{Group, config, dial_count, node, node_id, wait_for_view};

#[tokio::test(flavor = "multi_thread")]
async fn a_group_elects_and_replicates_to_every_manager() {
    let group = Group::new(3).await;
    let committed = group.propose(&node(1, 0)).await;
    assert_eq!(committed.outcomes, [Ok(())]);
    for manager in &group.managers {
        wait_for_view(manager.raft(), "node 1", |view| view.node(node_id(1)).is_some()).await;
        assert_eq!(manager.raft().membership().voters.len(), 3);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_acknowledged_is_lost_when_the_leader_is_killed() {
    let mut group = Group::new(3).await;
    for number in 0..100 {
        group.propose(&node(number, 100)).await;
    }
    let old = group.leader().await.id;
    group.kill(old).await;
    // Another leader accepts the next write.
    group.propose(&node(100, 0)).await;
    assert_ne!(group.leader().await.id, old);
    group.restart(old).await;
    for manager in &group.managers {
        wait_for_view(manager.raft(), "101 nodes", |view| (0..=100).all(|number| view.node(node_id(number)).is_some())).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_whose_process_died_is_replaced_without_waiting_for_its_lease() {
    // With these timeouts, waiting for the lease would exceed the test's timeout.
    let timing = Timing { election_min: 2 * support::WAIT_TIMEOUT, election_max: 3 * support::WAIT_TIMEOUT, ..Timing::default() };
    let mut group = Group::with(3, timing).await;
    for round in 0..3 {
        let old = group.leader().await.id;
        group.replicate_to_all(2 * round).await;
        group.kill(old).await;
        group.propose(&node(2 * round + 1, 0)).await;
        assert_ne!(group.leader().await.id, old);
        group.restart(old).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_idle_group_keeps_its_leader() {
    let group = Group::new(3).await;
    let before = *group.leader().await.raft().leadership().borrow();
    for number in 0..20 {
        tokio::time::sleep(Duration::from_millis(100)).await;
        group.propose(&node(number, 0)).await;
    }
    assert_eq!(*group.leader().await.raft().leadership().borrow(), before, "no election took place");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_manager_that_is_down_is_redialed_at_a_limited_rate() {
    let mut group = Group::new(3).await;
    let leader = group.leader().await.id;
    let down = (1..=3).find(|id| *id != leader).expect("a follower");
    group.kill(down).await;
    group.propose(&node(1, 0)).await;
    let address = group.manager(down).address;
    let (before, since) = (dial_count(address), Instant::now());
    while dial_count(address) < before + 10 {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    let each = since.elapsed() / 10;
    assert!(each > Duration::from_millis(20), "its closed port is dialed every {each:?}");
    group.restart(down).await;
    wait_for_view(group.manager(down).raft(), "node 1", |view| view.node(node_id(1)).is_some()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn all_managers_restart_with_everything_acknowledged() {
    let mut group = Group::new(3).await;
    for number in 0..50 {
        group.propose(&node(number, 10)).await;
    }
    for id in 1..=3 {
        group.kill(id).await;
    }
    for id in 1..=3 {
        group.restart(id).await;
    }
    let leader = group.leader().await;
    leader.raft().barrier().await.expect("a barrier on the leader");
    assert_eq!(leader.raft().view().node_count(), 50);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_manager_far_behind_and_a_new_one_get_a_snapshot() {
    let mut group = Group::new(3).await;
    let behind = (1..=3).find(|id| *id != 1).expect("a follower");
    let leader = group.leader().await.id;
    let behind = if leader == behind { 3 } else { behind };
    group.kill(behind).await;
    for number in 0..300 {
        // Make the snapshot large enough to need several chunks.
        group.propose(&node(number, 4_000)).await;
    }
    let leader = group.leader().await.raft();
    leader.snapshot_and_purge().await.expect("a snapshot");
    group.propose(&node(300, 0)).await;
    group.restart(behind).await;
    wait_for_view(group.manager(behind).raft(), "301 nodes", |view| view.node_count() == 301).await;

    // A manager that lost its disk rejoins with a new id.
    let mut lost = group.take(behind);
    group.leader().await.raft().remove(behind).await.expect("removed");
    let renewed = tokio::task::spawn_blocking(move || {
        lost.kill();
        lost.restart_empty(17);
        lost
    });
    group.managers.push(renewed.await.expect("renewed"));
    group.add_voter(group.manager(17)).await;
    wait_for_view(group.manager(17).raft(), "301 nodes", |view| view.node_count() == 301).await;
    let ids: Vec<u64> = group.leader().await.raft().membership().voters.iter().map(|member| member.id).collect();
    assert!(ids.contains(&17) && !ids.contains(&behind), "{ids:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_forced_new_cluster_is_not_disturbed_by_the_old_managers() {
    let mut group = Group::new(3).await;
    for number in 0..50 {
        group.propose(&node(number, 10)).await;
    }
    group.replicate_to_all(50).await;
    for id in 1..=3 {
        group.kill(id).await;
    }
    let mut alone = Group { managers: vec![group.take(2)] };
    alone = tokio::task::spawn_blocking(move || {
        alone.managers.iter_mut().for_each(|survivor| survivor.force_new_cluster(1_000));
        alone
    })
    .await
    .expect("forced a new cluster");
    assert_eq!(alone.leader().await.raft().view().node_count(), 51);
    let term = alone.leader().await.raft().leadership().borrow().term;
    // A majority of the old group comes back and still lists the survivor as a member.
    for id in [1, 3] {
        group.restart(id).await;
    }
    group.propose(&node(51, 0)).await;
    alone.propose(&node(52, 0)).await;
    let raft = alone.leader().await.raft();
    assert_eq!((raft.leadership().borrow().term, raft.membership().voters.len()), (term, 1));
    assert!(raft.view().node(node_id(51)).is_none() && raft.view().node(node_id(52)).is_some());
    assert!(group.leader().await.raft().view().node(node_id(52)).is_none());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_that_is_proposed_twice_is_applied_once() {
    let group = Group::new(3).await;
    let first = group.propose(&node(1, 0)).await;
    let second = group.propose(&node(1, 0)).await;
    assert_eq!((first.outcomes.as_slice(), second.outcomes.as_slice()), ([Ok(())].as_slice(), [Ok(())].as_slice()));
    let mut other = node(1, 0);
    other.request = RequestId::from_bits(99);
    assert!(group.propose(&other).await.outcomes[0].is_err(), "another request finds the id taken");
}

#[tokio::test(flavor = "multi_thread")]
async fn after_a_leadership_transfer_the_old_leader_redirects_to_the_new_one() {
    let group = Group::new(3).await;
    let old = group.leader().await;
    let next = group.managers.iter().find(|manager| manager.id != old.id).expect("a follower");
    let mut leadership = next.raft().leadership();
    old.raft().transfer_leader(next.id).await.expect("asked");
    tokio::time::timeout(support::WAIT_TIMEOUT, leadership.wait_for(|seen| seen.is_self_and_ready))
        .await
        .expect("in time")
        .expect("it runs");
    let mut known = old.raft().leadership();
    known.wait_for(|seen| seen.leader == Some((next.id, next.address))).await.expect("it runs");
    assert_eq!(old.raft().propose(&node(1, 0)).await, Err(ProposeError::NotLeader { leader: Some(next.address) }));
    assert_eq!(old.raft().barrier().await, Err(ProposeError::NotLeader { leader: Some(next.address) }));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_single_manager_remains_leader_after_a_handover_request() {
    let group = Group::new(1).await;
    group.leader().await.raft().hand_over_leadership().await.expect("it runs");
    group.propose(&node(1, 0)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn without_a_quorum_writes_fail_in_bounded_time_and_views_stay_readable() {
    let mut group = Group::new(3).await;
    group.propose(&node(1, 0)).await;
    let leader = group.leader().await.id;
    for id in (1..=3).filter(|id| *id != leader) {
        group.kill(id).await;
    }
    let alone = group.manager(leader).raft();
    let refused = alone.propose(&node(2, 0)).await.expect_err("no quorum");
    assert!(matches!(refused, ProposeError::Timeout | ProposeError::NotLeader { leader: None }), "{refused}");
    assert!(alone.barrier().await.is_err());
    assert!(alone.view().node(node_id(1)).is_some());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_subscriber_sees_every_event_once_and_in_order() {
    let group = Group::new(1).await;
    group.propose(&node(0, 0)).await;
    let raft = group.leader().await.raft();
    let (view, mut feed) = raft.subscribe();
    assert_eq!(view.node_count(), 1);
    for number in 1..=20 {
        group.propose(&node(number, 0)).await;
    }
    let mut seen = Vec::new();
    while seen.len() < 20 {
        let Some(StateUpdate::Applied(applied)) = feed.next().await else { panic!("no gap is expected") };
        assert!(applied.index > view.index());
        for event in &applied.events {
            let Object::Node(node) = &event.object else { panic!("only nodes are created") };
            seen.push(node.id);
        }
    }
    assert_eq!(seen, (1..=20).map(node_id).collect::<Vec<_>>());
}

#[tokio::test(flavor = "multi_thread")]
async fn an_oversized_entry_is_rejected_before_it_is_proposed() {
    let group = Group::new(1).await;
    let refused = group.leader().await.raft().propose(&node(1, 1 << 20)).await;
    assert!(matches!(refused, Err(ProposeError::TooLarge { .. })), "{refused:?}");
    group.propose(&node(1, 900_000)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_directory_serves_one_manager_only() {
    let group = Group::new(1).await;
    let manager = &group.managers[0];
    let used = Raft::start(config(1, manager.address, manager.dir.path(), Timing::default())).await;
    assert!(matches!(used, Err(StartError::Directory { .. })), "the directory is in use");
    manager.raft().shutdown().await;
    let other = Raft::start(config(2, manager.address, manager.dir.path(), Timing::default())).await;
    assert!(matches!(other, Err(StartError::Identity { .. })), "the directory belongs to manager 1");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_manager_restored_from_an_old_backup_does_not_stop_the_others() {
    let mut group = Group::new(3).await;
    let leader = group.leader().await.id;
    let rolled = (1..=3).find(|id| *id != leader).expect("a follower");
    group.replicate_to_all(0).await;
    group.kill(rolled).await;
    let mut manager = group.take(rolled);
    let backup = manager.backup();
    group.managers.push(manager);
    group.restart(rolled).await;
    group.replicate_to_all(1).await;
    group.kill(rolled).await;
    manager = group.take(rolled);
    manager.dir = backup;
    group.managers.push(manager);
    group.restart(rolled).await;
    for number in 2..30 {
        group.propose(&node(number, 0)).await;
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    let goes_on = group.leader().await.raft();
    assert_eq!(goes_on.view().node_count(), 30);
    assert_eq!(group.manager(leader).raft().progress().stopped, None, "the leader must not treat the reversion as its own bug");
}

/// When the leader dies, a manager that just came back with a shorter log keeps starting elections
/// that it cannot win. It detects the failure as quickly as the other manager, and must back off so
/// that the other one can be elected.
#[tokio::test(flavor = "multi_thread")]
async fn a_restarted_lagging_manager_does_not_block_an_election() {
    let mut group = Group::new(3).await;
    let mut number = 0;
    for _ in 0..4 {
        let leader = group.leader().await.id;
        let behind = (1..=3).find(|id| *id != leader).expect("a follower");
        group.kill(behind).await;
        for _ in 0..100 {
            number += 1;
            group.propose(&node(number, 20_000)).await;
        }
        group.restart(behind).await;
        let mut leadership = group.manager(behind).raft().leadership();
        leadership.wait_for(|seen| seen.leader.is_some()).await.expect("it runs");
        group.kill(leader).await;
        number += 1;
        group.propose(&node(number, 0)).await;
        group.restart(leader).await;
        number += 1;
        group.replicate_to_all(number).await;
    }
}
