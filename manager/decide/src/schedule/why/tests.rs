//! Tests of scheduling explanations: examples, and a property test that the first row is the node
//! that gets the next task.

use cluster_types::*;
use proptest::prelude::*;

use super::*;
use crate::testbed::{Testbed, host_port, node_id, spec};

fn table(bed: &Testbed, subject: Subject) -> Explanation {
    why(&bed.view(), bed.now, subject).unwrap()
}

/// Creates a service with an edited spec and lets the cluster converge.
fn create(bed: &mut Testbed, number: u128, replicas: u64, edit: impl FnOnce(&mut ServiceSpec)) -> ServiceId {
    let mut spec = spec(&format!("s{number}"), replicas);
    edit(&mut spec);
    let id = bed.create(number, spec);
    bed.settle();
    id
}

fn label(bed: &mut Testbed, number: u128, key: &str, value: &str) {
    bed.update_node(number, |node| drop(node.labels.insert(key.to_owned(), value.to_owned())));
}

fn refusals(table: &Explanation) -> Vec<String> {
    let text = |row: &NodeExplanation| match &row.verdict {
        NodeVerdict::Refused(refusal) => format!("{} {refusal}", row.hostname),
        other => format!("{} {other:?}", row.hostname),
    };
    table.rows.iter().map(text).collect()
}

const CPU: u64 = 1_000_000_000;

#[test]
fn each_node_has_a_rejection_reason_and_the_smallest_fix_is_suggested() {
    let mut bed = Testbed::new(3);
    create(&mut bed, 1, 3, |spec| spec.task.reservation.nano_cpus = 3 * CPU);
    label(&mut bed, 2, "zone", "b");
    bed.set_node(1, NodeState::Disconnected);
    let web = create(&mut bed, 2, 1, |spec| spec.task.reservation.nano_cpus = 2 * CPU);
    let table = table(&bed, Subject::Service(web));
    assert_eq!((table.waiting, table.placed, table.task.is_some()), (1, None, true));
    assert_eq!(
        refusals(&table),
        [
            "node-1 is disconnected",
            "node-2 has insufficient CPU (2 requested, 1 free)",
            "node-3 has insufficient CPU (2 requested, 1 free)"
        ]
    );
    assert_eq!(table.remedies, ["the task needs 2 CPUs: free up 1 more on one of: node-2, node-3"]);
}

#[test]
fn suggestions_name_missing_labels_and_resources() {
    let mut bed = Testbed::new(2);
    let zone = create(&mut bed, 1, 1, |spec| spec.task.placement.constraints = vec!["node.labels.zone==a".parse().unwrap()]);
    assert_eq!(table(&bed, Subject::Service(zone)).remedies, ["add the label zone=a to one of: node-1, node-2"]);
    bed.update_node(2, |node| node.availability = Availability::Drain);
    bed.settle();
    assert_eq!(table(&bed, Subject::Service(zone)).remedies, ["add the label zone=a to node-1"], "node-2 would need more");
    let large = create(&mut bed, 2, 1, |spec| spec.task.reservation.nano_cpus = 9 * CPU);
    assert_eq!(table(&bed, Subject::Service(large)).remedies, ["add a node with 9 CPUs"]);
    let port = create(&mut bed, 3, 2, |spec| spec.ports = vec![host_port(80)]);
    assert_eq!(table(&bed, Subject::Service(port)).remedies, ["set availability to active on node-2", "free port 80/tcp on node-1"]);
    let both = create(&mut bed, 4, 1, |spec| {
        spec.task.reservation.memory = 9 << 30;
        spec.task.placement.constraints = vec!["node.labels.zone==a".parse().unwrap()];
    });
    assert_eq!(table(&bed, Subject::Service(both)).remedies, ["add a node with 9 GiB of memory, and add the label zone=a to node-1"]);
}

#[test]
fn a_network_failure_ranks_a_node_last_but_a_router_port_conflict_does_not() {
    let mut bed = Testbed::new(3);
    for (number, failing_part) in [(1, NetworkPart::DataPath), (2, NetworkPart::RouterPort)] {
        let network = NodeNetwork { last_error: Some("it fails".to_owned()), failing_part, ..NodeNetwork::default() };
        bed.apply(vec![Change::Node(node_id(number), NodeStep::Network(network))]);
    }
    let web = create(&mut bed, 1, 4, |_| {});
    let tasks_on = |bed: &Testbed, number| bed.view().tasks_on_node(node_id(number)).count();
    assert_eq!([1, 2, 3].map(|number| tasks_on(&bed, number)), [0, 2, 2]);
    assert_eq!(table(&bed, Subject::Service(web)).rows.last().map(|row| (row.node, row.rank())), Some((node_id(1), Some(3))));
    create(&mut bed, 2, 3, |spec| spec.task.placement.max_per_node = 1);
    assert_eq!(tasks_on(&bed, 1), 1, "it still takes a task that no other node can take");
}

#[test]
fn a_service_without_pending_tasks_is_evaluated_for_one_more_replica() {
    let mut bed = Testbed::new(2);
    label(&mut bed, 1, "zone", "a");
    let web = create(&mut bed, 1, 3, |spec| {
        spec.task.reservation.nano_cpus = CPU;
        spec.task.placement.preferences = vec!["node.labels.zone".to_owned()];
        spec.task.placement.affinities = vec!["node.labels.zone==a:7".parse().unwrap()];
    });
    let table = table(&bed, Subject::Service(web));
    assert_eq!((table.task, table.waiting, table.remedies.len()), (None, 0, 0));
    let level = |value: &str, tasks| vec![SpreadLevel { key: "node.labels.zone".to_owned(), value: value.to_owned(), tasks }];
    let scores: Vec<&Score> =
        table.rows.iter().filter_map(|row| if let NodeVerdict::Fits(score) = &row.verdict { Some(score) } else { None }).collect();
    assert_eq!(
        scores,
        [
            &Score { place: 1, failures: 0, levels: level("", 1), affinity: 0, own: 1, free: 750, tasks: 1 },
            &Score { place: 2, failures: 0, levels: level("a", 2), affinity: 7, own: 2, free: 500, tasks: 2 },
        ]
    );
}

#[test]
fn a_running_task_is_evaluated_without_counting_its_own_usage() {
    let mut bed = Testbed::new(1);
    let web = create(&mut bed, 1, 1, |spec| {
        spec.task.reservation.nano_cpus = 4 * CPU;
        spec.ports = vec![host_port(80)];
    });
    let task = bed.wanted(web)[0].id;
    let table = table(&bed, Subject::Task(task));
    assert_eq!((table.task, table.placed), (Some(task), Some(node_id(1))));
    assert!(matches!(&table.rows[0].verdict, NodeVerdict::Fits(score) if score.free == 1_000 && score.own == 0), "{:?}", table.rows);
}

#[test]
fn a_global_service_is_evaluated_per_node() {
    let mut bed = Testbed::new(2);
    bed.update_node(2, |node| node.availability = Availability::Pause);
    let agent = create(&mut bed, 1, 0, |spec| spec.mode = ServiceMode::Global);
    let table = table(&bed, Subject::Service(agent));
    assert_eq!(refusals(&table), ["node-1 HasOne", "node-2 is paused"]);
    assert_eq!(table.remedies, ["set availability to active on node-2"]);
    assert_eq!(why(&bed.view(), bed.now, Subject::Task(TaskId::from_bits(1))), None);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn the_first_row_is_where_the_next_task_goes(
        zones in prop::collection::vec(0_u8..3, 1..6),
        replicas in 0_u64..12,
        cpus in 0_u64..3,
        levels in any::<bool>(),
        binpack in any::<bool>(),
    ) {
        let mut bed = Testbed::new(zones.len() as u128);
        (1..).zip(&zones).for_each(|(number, zone)| label(&mut bed, number, "zone", &zone.to_string()));
        let web = create(&mut bed, 1, replicas, |spec| {
            spec.task.reservation.nano_cpus = cpus * CPU;
            spec.task.placement.affinities = vec!["node.labels.zone==1".parse().unwrap()];
            spec.task.placement.ranking = if binpack { Ranking::Binpack } else { Ranking::Spread };
            spec.task.placement.preferences = levels.then(|| "node.labels.zone".to_owned()).into_iter().collect();
        });
        let before = bed.wanted(web);
        let table = table(&bed, Subject::Service(web));
        let best = table.rows.first().filter(|row| matches!(row.verdict, NodeVerdict::Fits(_))).map(|row| row.node);
        prop_assert_eq!(best.is_none(), !table.remedies.is_empty());
        bed.update(web, |spec| spec.mode = ServiceMode::Replicated { replicas: replicas + 1 });
        bed.settle();
        if table.waiting == 0 {
            let new: Vec<_> = bed.wanted(web).into_iter().filter(|task| before.iter().all(|old| old.id != task.id)).collect();
            prop_assert_eq!(new.len(), 1);
            prop_assert_eq!(new[0].node, best);
        } else {
            prop_assert_eq!(best, None);
        }
    }
}
