//! Tests of node loss: which tasks are replaced and when, and what happens when a node returns.

use std::time::Duration;

use cluster_types::*;
use proptest::prelude::*;

use crate::Dirty;
use crate::networking::network_view;
use crate::testbed::{Testbed, node_id, service_id, spec};

const SECOND: Duration = Duration::from_secs(1);
const HOUR: Duration = Duration::from_secs(3_600);

/// Creates two tasks on two nodes, and one spare node.
fn bed(policy: NodeLossPolicy) -> Testbed {
    let mut bed = Testbed::new(3);
    bed.update_node(3, |node| node.availability = Availability::Pause);
    let mut spec = spec("web", 2);
    spec.task.on_node_lost = policy;
    bed.create(1, spec);
    bed.settle();
    bed.update_node(3, |node| node.availability = Availability::Active);
    bed
}

/// Returns the nodes of the wanted tasks.
fn nodes(bed: &Testbed) -> Vec<u128> {
    let mut nodes: Vec<u128> = bed.wanted(service_id(1)).iter().map(|task| task.node.unwrap().bits()).collect();
    nodes.sort_unstable();
    nodes
}

#[test]
fn tasks_of_a_down_node_are_replaced_after_the_configured_delay() {
    let mut bed = bed(NodeLossPolicy::Replace { after: 60 * SECOND });
    bed.set_node(2, NodeState::Down);
    let lost = bed.now;
    bed.pass();
    assert_eq!(nodes(&bed), [1, 2]);
    assert_eq!(bed.wake_at, Some(lost.plus(60 * SECOND)));
    bed.now = lost.plus(60 * SECOND);
    bed.pass();
    assert_eq!(nodes(&bed), [1, 3]);
    assert!(bed.wanted(service_id(1)).iter().all(|task| task.desired == DesiredState::Running), "no restart delay");
}

#[test]
fn a_node_that_recovers_in_time_keeps_its_tasks() {
    for policy in [NodeLossPolicy::Keep, NodeLossPolicy::Replace { after: 60 * SECOND }] {
        let mut bed = bed(policy);
        let before: Vec<TaskId> = bed.wanted(service_id(1)).iter().map(|task| task.id).collect();
        bed.set_node(2, NodeState::Down);
        bed.pass();
        bed.advance(59 * SECOND);
        bed.pass();
        bed.set_node(2, NodeState::Ready);
        bed.settle();
        assert_eq!(bed.wanted(service_id(1)).iter().map(|task| task.id).collect::<Vec<_>>(), before);
    }
}

#[test]
fn the_keep_policy_retains_a_task_until_the_policy_changes_or_its_node_is_removed() {
    for is_removed in [false, true] {
        let mut bed = bed(NodeLossPolicy::Keep);
        bed.set_node(2, NodeState::Down);
        for _ in 0..72 {
            bed.advance(HOUR);
            assert!(bed.pass().changes.iter().all(|change| matches!(change.key(), ObjectKey::Cluster(_))), "only encryption is enabled");
        }
        if is_removed {
            bed.remove(ObjectKey::Node(node_id(2)));
        } else {
            bed.update(service_id(1), |spec| spec.task.on_node_lost = NodeLossPolicy::default());
        }
        bed.pass();
        assert_eq!(nodes(&bed), [1, 3]);
    }
}

#[test]
fn a_replacement_delay_longer_than_a_day_is_honored() {
    let mut bed = bed(NodeLossPolicy::Replace { after: 48 * HOUR });
    bed.set_node(2, NodeState::Down);
    bed.pass();
    bed.advance(47 * HOUR);
    bed.pass();
    assert_eq!(nodes(&bed), [1, 2]);
    bed.advance(HOUR);
    bed.pass();
    assert_eq!(nodes(&bed), [1, 3]);
}

#[test]
fn a_task_on_a_down_node_is_replaced_only_when_another_node_has_capacity() {
    let mut bed = bed(NodeLossPolicy::default());
    bed.update(service_id(1), |spec| spec.task.placement.max_per_node = 1);
    bed.settle();
    bed.set_node(3, NodeState::Down);
    let before = bed.wanted(service_id(1));
    bed.set_node(2, NodeState::Down);
    bed.settle();
    assert_eq!(nodes(&bed), [1, 2]);
    bed.set_node(2, NodeState::Ready);
    bed.settle();
    assert_eq!(bed.wanted(service_id(1)), before, "its container was never touched");
    bed.set_node(2, NodeState::Down);
    bed.settle();
    bed.set_node(3, NodeState::Ready);
    bed.settle();
    assert_eq!(nodes(&bed), [1, 3]);
}

#[test]
fn tasks_of_nodes_lost_together_share_the_remaining_capacity() {
    let mut bed = bed(NodeLossPolicy::default());
    bed.update(service_id(1), |spec| spec.task.placement.max_per_node = 1);
    bed.settle();
    bed.set_node(1, NodeState::Down);
    bed.set_node(2, NodeState::Down);
    bed.settle();
    assert_eq!(nodes(&bed), [2, 3], "the second task stays on its node, which may return");
}

#[test]
fn a_superseded_task_on_a_recovered_node_gets_no_traffic_and_stops() {
    let mut bed = bed(NodeLossPolicy::default());
    let old = bed.wanted(service_id(1)).into_iter().find(|task| task.node == Some(node_id(2))).unwrap();
    bed.set_node(2, NodeState::Down);
    bed.settle();
    bed.set_node(2, NodeState::Ready);
    bed.pass();
    assert_eq!(bed.view().task(old.id).unwrap().status.state, TaskState::Running, "it still runs there");
    for node in 1..4 {
        let items = network_view::build(&bed.view(), node_id(node));
        let shown = format!("{items:?}");
        assert!(old.addresses.iter().all(|has| !shown.contains(&format!("{:?}", has.address))), "node {node} sends it traffic");
    }
    bed.settle();
    assert_eq!(bed.view().task(old.id).unwrap().status.state, TaskState::Shutdown);
    assert_eq!(nodes(&bed), [1, 3]);
}

#[test]
fn a_global_service_gets_a_task_on_a_node_that_joins_and_keeps_none_on_one_that_left() {
    let mut bed = Testbed::new(2);
    let agent = bed.create(1, ServiceSpec { mode: ServiceMode::Global, ..spec("agent", 0) });
    bed.settle();
    bed.apply(vec![Change::Create(Object::Node(std::sync::Arc::new(crate::testbed::node(3))))]);
    bed.settle();
    assert_eq!(bed.running(agent).len(), 3);
    bed.set_node(1, NodeState::Down);
    bed.settle();
    assert_eq!(nodes(&bed), [2, 3]);
    bed.set_node(1, NodeState::Ready);
    bed.settle();
    assert_eq!(nodes(&bed), [1, 2, 3]);
    bed.remove(ObjectKey::Node(node_id(1)));
    bed.settle();
    assert_eq!(nodes(&bed), [2, 3]);
}

proptest! {
    /// For any sequence of node and leader changes, a task is never replaced before its delay, and
    /// always after it if another node is available.
    #[test]
    fn tasks_of_a_down_node_are_replaced_neither_early_nor_late(
        after in 0_u64..100, acts in prop::collection::vec((1_u128..4, any::<bool>(), any::<bool>(), 1_u64..60), 1..30),
    ) {
        let after = Duration::from_secs(after);
        let mut bed = bed(NodeLossPolicy::Replace { after });
        for (node, comes, election, wait) in acts {
            let state = if comes { NodeState::Ready } else { NodeState::Down };
            if bed.view().node(node_id(node)).unwrap().status.state != state {
                bed.set_node(node, state);
            }
            if election {
                bed.dirty = Dirty::all();
            }
            let before = bed.wanted(service_id(1));
            bed.pass();
            let view = bed.view();
            let down_for = |node: NodeId| view.node(node).filter(|node| node.status.state == NodeState::Down).map(|node| bed.now.since(node.status.since));
            let has_room = view.nodes().any(|node| node.status.state == NodeState::Ready);
            for task in before {
                let overdue = has_room && task.node.and_then(down_for).is_some_and(|down| down >= after);
                prop_assert_eq!(view.task(task.id).is_none_or(|task| !task.should_run()), overdue, "{:?}", task);
            }
            bed.advance(Duration::from_secs(wait));
        }
    }
}

#[test]
fn a_drain_stops_global_services_after_the_other_tasks() {
    let mut bed = Testbed::new(2);
    let collector = bed.create(1, cluster_types::ServiceSpec { mode: cluster_types::ServiceMode::Global, ..spec("collector", 0) });
    let web = bed.create(2, spec("web", 2));
    bed.settle();
    bed.update_node(1, |node| node.availability = Availability::Drain);
    bed.settle_checked(|bed| {
        let is_needed = bed.view().tasks_on_node(node_id(1)).any(|task| task.service == web && task.holds_resources());
        assert!(!is_needed || bed.wanted(collector).len() == 2);
    });
    assert_eq!((bed.running(collector), bed.running(web)), ([(2, 1)].into(), [(2, 2)].into()));
}
