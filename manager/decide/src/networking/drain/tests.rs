//! Tests of connection draining: which nodes are waited for, and for how long at most.

use proptest::prelude::*;

use super::*;
use crate::testbed::{Testbed, node_id, spec};

const GRACE: Duration = Duration::from_secs(3);

/// Creates three nodes with one task each, and marks the task on node 1 for shutdown.
fn draining() -> (Testbed, TaskId) {
    let mut bed = Testbed::new(3);
    let web = bed.create(1, spec("web", 3));
    bed.settle();
    let task = bed.wanted(web).iter().find(|task| task.node == Some(node_id(1))).unwrap().id;
    bed.apply(vec![cluster_types::Change::Task(task, cluster_types::TaskStep::Desire(DesiredState::Shutdown))]);
    (bed, task)
}

fn traffic(applied: &AppliedVersions) -> Traffic {
    Traffic { applied: applied.clone(), ..Traffic::default() }
}

fn all_at(bed: &Testbed, version: u64) -> AppliedVersions {
    bed.view().nodes().map(|node| (node.id, Version(version))).collect()
}

#[test]
fn a_stopping_task_is_held_until_every_node_acknowledges_the_view() {
    let (bed, task) = draining();
    let (view, index) = (bed.view(), bed.view().index().0);
    let mut applied = all_at(&bed, index);
    let look = |applied: &AppliedVersions, node| held(&view, node_id(node), &traffic(applied), bed.now, GRACE);
    assert_eq!(look(&applied, 1), (BTreeSet::new(), None));
    applied.insert(node_id(3), Version(index - 1));
    assert_eq!(look(&applied, 1), (BTreeSet::from([task]), Some(bed.now.plus(GRACE))));
    applied.remove(&node_id(3));
    assert_eq!(look(&applied, 1).0.len(), 1, "node 3 has not acknowledged any view");
    assert_eq!(look(&applied, 2), (BTreeSet::new(), None), "the task on node 2 is not stopping");
}

#[test]
fn the_acknowledgment_grace_period_restarts_after_an_election() {
    let (bed, task) = draining();
    let leader_since = bed.now.plus(2 * GRACE);
    let look = |applied, now| held(&bed.view(), node_id(1), &Traffic { leader_since, ..traffic(&applied) }, now, GRACE);
    assert_eq!(look(AppliedVersions::new(), leader_since), (BTreeSet::from([task]), Some(leader_since.plus(GRACE))));
    assert_eq!(look(all_at(&bed, bed.view().index().0), leader_since).0.len(), 0);
    assert_eq!(look(AppliedVersions::new(), leader_since.plus(GRACE)).0.len(), 0);
}

#[test]
fn a_task_with_in_flight_requests_is_held_until_the_drain_timeout() {
    let (bed, task) = draining();
    let view = bed.view();
    let answering = BTreeSet::from([view.task(task).unwrap().addresses[0].address]);
    let traffic = Traffic { applied: all_at(&bed, view.index().0), answering, ..Traffic::default() };
    let look = |later: u64| held(&view, node_id(1), &traffic, bed.now.plus(Duration::from_secs(later)), GRACE);
    assert_eq!(look(0), (BTreeSet::from([task]), Some(bed.now.plus(drain_timeout(&[]) + GRACE))));
    assert_eq!(look(30).0.len(), 1);
    assert_eq!(look(30 + GRACE.as_secs()).0.len(), 0);
}

#[test]
fn a_task_is_held_for_the_full_drain_timeout_when_a_router_does_not_report() {
    let (mut bed, task) = draining();
    bed.update(bed.view().task(task).unwrap().service, |spec| spec.routes.extend("http://a,drain=1h".parse()));
    let (_, until) = held(&bed.view(), node_id(1), &Traffic::default(), bed.now, GRACE);
    assert_eq!(until, Some(bed.now.plus(Duration::from_secs(3_600) + GRACE)));
}

#[test]
fn a_down_node_is_not_waited_for_and_its_tasks_are_not_held() {
    let (mut bed, _) = draining();
    let mut applied = all_at(&bed, bed.view().index().0);
    applied.remove(&node_id(3));
    bed.set_node(3, NodeState::Disconnected);
    assert_eq!(held(&bed.view(), node_id(1), &traffic(&applied), bed.now, GRACE).0.len(), 1, "it may still send traffic");
    bed.set_node(3, NodeState::Down);
    assert!(held(&bed.view(), node_id(1), &traffic(&applied), bed.now, GRACE).0.is_empty());
    bed.set_node(1, NodeState::Down);
    assert!(held(&bed.view(), node_id(1), &Traffic::default(), bed.now, GRACE).0.is_empty());
}

#[test]
fn a_task_without_a_network_stops_at_once() {
    let mut bed = Testbed::new(1);
    let mut alone = spec("alone", 1);
    alone.task.network = cluster_types::NetworkMode::None;
    let alone = bed.create(1, alone);
    bed.settle();
    bed.remove(cluster_types::ObjectKey::Service(alone));
    bed.pass();
    assert!(bed.view().tasks().all(|task| task.desired > DesiredState::Running && task.status.state == TaskState::Running));
    assert!(held(&bed.view(), node_id(1), &Traffic::default(), bed.now, GRACE).0.is_empty());
}

proptest! {
    #[test]
    fn a_hold_ends_after_the_grace_period_or_when_all_nodes_acknowledge(
        applied in proptest::collection::vec(0..40_u64, 3), later in 0..6_000_u64, earlier in 0..60_000_u64,
    ) {
        let (bed, task) = draining();
        let (view, since) = (bed.view(), bed.now);
        let changed = view.task(task).unwrap().meta.version;
        let applied: AppliedVersions = (1..=3).map(node_id).zip(applied.into_iter().map(Version)).collect();
        let all_know = applied.values().all(|version| *version >= changed);
        let now = Timestamp((since.0 + later).saturating_sub(earlier));
        let (held, look_again) = held(&view, node_id(1), &traffic(&applied), now, GRACE);
        prop_assert!(held.is_empty() || (!all_know && now < since.plus(GRACE)));
        prop_assert_eq!(look_again, (!held.is_empty()).then(|| since.plus(GRACE)));
        // A timestamp from a clock that was far ahead does not hold the task.
        prop_assert!(held.is_empty() || since <= now.plus(GRACE));
        prop_assert_eq!(!held.is_empty(), !all_know && now < since.plus(GRACE) && since <= now.plus(GRACE));
    }
}
