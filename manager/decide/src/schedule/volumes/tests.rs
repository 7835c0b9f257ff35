//! Tests of replicas and their volumes through updates, scaling, node loss and drains, using
//! complete passes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use cluster_types::*;
use proptest::prelude::*;

use crate::drain_progress;
use crate::schedule::{Subject, failure_after_volume_move, why};
use crate::testbed::{Testbed, node_id, spec};

fn with(name: &str, replicas: u64) -> ServiceSpec {
    let volume = VolumeMount { name: name.to_owned(), ..VolumeMount::default() };
    let mut spec = spec("db", replicas);
    spec.task.container.mounts =
        vec![Mount { kind: MountKind::Volume(volume), target: "/data".to_owned(), read_only: false, sharing: Default::default() }];
    spec
}

/// Returns the node of each running slot.
fn nodes_by_slot(bed: &Testbed, service: ServiceId) -> BTreeMap<u64, NodeId> {
    let runs = bed.wanted(service).into_iter().filter(|task| task.status.state == TaskState::Running);
    runs.map(|task| (task.slot, task.node.unwrap())).collect()
}

fn volumes(bed: &Testbed) -> BTreeMap<String, Option<NodeId>> {
    let view = bed.view();
    let node = |named: &Arc<Named>| match &named.content {
        NamedContent::Volume(volume) => (named.name.clone(), volume.node),
        other => panic!("{other:?}"),
    };
    view.named_of(NamedKind::Volume, "").map(node).collect()
}

fn errors(bed: &Testbed, service: ServiceId) -> Vec<String> {
    bed.wanted(service).iter().filter_map(|task| task.status.error.clone()).collect()
}

#[test]
fn each_replica_returns_to_the_node_with_its_volume() {
    let mut bed = Testbed::new(4);
    let db = bed.create(1, with("data-{{.Task.Slot}}", 3));
    bed.settle();
    let first = nodes_by_slot(&bed, db);
    assert_eq!(first.values().collect::<std::collections::BTreeSet<_>>().len(), 3, "they are spread: {first:?}");
    assert_eq!(volumes(&bed).into_values().collect::<Vec<_>>(), first.values().map(|node| Some(*node)).collect::<Vec<_>>());
    let one_at_a_time = |bed: &Testbed| {
        let running: Vec<u64> =
            bed.view().tasks_of_service(db).filter(|task| task.status.state == TaskState::Running).map(|task| task.slot).collect();
        assert!(running.is_sorted_by(|one, other| one < other), "two tasks write to one volume: {running:?}");
    };
    // The update automatically falls back to stop-first order.
    bed.update(db, |spec| {
        spec.update.order = UpdateOrder::StartFirst;
        spec.task.container.image = "web:2".to_owned();
    });
    bed.settle_checked(one_at_a_time);
    assert_eq!(nodes_by_slot(&bed, db), first);
    // The same holds if a slot is refilled while its last task is still stopping.
    bed.update(db, |spec| spec.mode = ServiceMode::Replicated { replicas: 1 });
    bed.pass();
    bed.update(db, |spec| spec.mode = ServiceMode::Replicated { replicas: 3 });
    bed.settle_checked(one_at_a_time);
    assert_eq!(nodes_by_slot(&bed, db), first);
}

#[test]
fn a_new_compose_volume_goes_to_a_node_that_all_its_services_can_use() {
    for node in 1..=3 {
        let (mut bed, mut backup, mut db) =
            (Testbed::new(3), ServiceSpec { name: "backup".to_owned(), ..with("data", 1) }, with("data", 0));
        backup.task.container.compose = Some(Box::default());
        db.task.placement.constraints = vec![format!("node.id=={}", node_id(node)).parse().unwrap()];
        bed.create(1, db);
        bed.create(2, backup);
        bed.settle();
        assert_eq!(volumes(&bed)["data"], Some(node_id(node)));
    }
}

/// An update would take such a wait for a lack of room, and stop an old replica that still serves.
#[test]
fn replicas_that_share_a_volume_are_placed_while_another_service_is_stopping() {
    let mut bed = Testbed::new(1);
    let worker = bed.create(1, with("data", 1));
    bed.settle();
    bed.remove(ObjectKey::Service(worker));
    let mut spec = with("data", 2);
    spec.release_policy_mut();
    let web = bed.create(2, spec);
    bed.pass();
    assert!(bed.view().tasks_of_service(worker).any(|task| task.status.state == TaskState::Running));
    assert_eq!(bed.wanted(web).iter().filter(|task| task.node.is_some()).count(), 2);
}

/// Covers a database that is recreated while the old one is still stopping, and one whose drain is
/// canceled.
#[test]
fn a_starting_and_a_stopping_task_never_write_to_one_volume() {
    let mut bed = Testbed::new(1);
    let old = bed.create(1, with("data", 1));
    bed.settle();
    bed.remove(ObjectKey::Service(old));
    let db = bed.create(2, with("data", 1));
    bed.pass();
    let old_task = bed.view().tasks_of_service(old).next().unwrap().id.short();
    assert_eq!(errors(&bed, db), [format!("waiting for task {old_task} to stop, because it uses volume data")]);
    bed.settle();
    assert_eq!(nodes_by_slot(&bed, db).len(), 1);

    bed.update_node(1, |spec| spec.availability = Availability::Drain);
    bed.pass();
    bed.update_node(1, |spec| spec.availability = Availability::Active);
    bed.settle_checked(|bed| {
        let placed = |task: &&Arc<Task>| task.status.state >= TaskState::Assigned && !task.status.state.is_terminal();
        assert_eq!(bed.view().tasks_of_service(db).filter(placed).count(), 1);
    });
}

/// The node may still receive assignments, although its reports do not reach the managers.
#[test]
fn a_replacement_on_a_lost_node_waits_for_the_old_task() {
    let mut bed = Testbed::new(1);
    let db = bed.create(1, with("data", 1));
    bed.settle();
    let old = bed.wanted(db)[0].id;
    bed.update(db, |spec| spec.task.container.image = "db:2".to_owned());
    bed.pass();
    let next = bed.wanted(db).into_iter().find(|task| task.id != old).unwrap().id;
    bed.end(next, TaskState::Ready);
    bed.pass();
    assert!(!bed.view().task(old).unwrap().should_run());
    bed.set_node(1, NodeState::Down);
    let desired = |bed: &Testbed| bed.view().task(next).map(|task| task.desired);
    for _ in 0..3 {
        bed.pass();
        assert_ne!(desired(&bed), Some(DesiredState::Running));
    }
    bed.set_node(1, NodeState::Ready);
    bed.end(old, TaskState::Shutdown);
    bed.settle();
    assert_eq!(nodes_by_slot(&bed, db).len(), 1);
}

#[test]
fn a_shared_volume_colocates_replicas_and_a_global_service_gets_one_per_node() {
    let mut bed = Testbed::new(3);
    let db = bed.create(1, with("data", 3));
    let all = bed.create(2, ServiceSpec { name: "all".to_owned(), mode: ServiceMode::Global, ..with("own", 1) });
    bed.settle();
    assert_eq!(bed.running(db).into_values().collect::<Vec<_>>(), [3]);
    assert_eq!(bed.running(all).into_values().collect::<Vec<_>>(), [1, 1, 1]);
    assert_eq!(bed.view().volumes_named("own").count(), 3);
    // A replica of another service goes to a node that has one.
    let reader = bed.create(3, ServiceSpec { name: "reader".to_owned(), ..with("own", 1) });
    bed.settle();
    assert_eq!(nodes_by_slot(&bed, reader).len(), 1);
    assert_eq!(bed.view().volumes_named("own").count(), 3);
}

#[test]
fn a_network_volume_does_not_pin_tasks_to_a_node() {
    let mut bed = Testbed::new(3);
    let mut spec = with("share", 3);
    if let MountKind::Volume(volume) = &mut spec.task.container.mounts[0].kind {
        volume.options = [("type", "nfs"), ("device", ":/x")].map(|(key, value)| (key.to_owned(), value.to_owned())).into();
    }
    let web = bed.create(1, spec);
    bed.settle();
    assert_eq!(bed.running(web).into_values().collect::<Vec<_>>(), [1, 1, 1]);
    assert_eq!(volumes(&bed), BTreeMap::from([("share".to_owned(), None)]));
}

#[test]
fn a_replica_waits_for_its_lost_node_and_reports_why() {
    let mut bed = Testbed::new(2);
    let db = bed.create(1, with("data", 1));
    bed.settle();
    let home = nodes_by_slot(&bed, db)[&1];
    let number = home.bits();
    bed.set_node(number, NodeState::Down);
    bed.settle();
    assert_eq!(errors(&bed, db), [format!("waiting for node-{number}, which is down and has volume data")]);
    // A replacement also waits after the node is removed. Only a user can discard the data.
    bed.remove(ObjectKey::Node(home));
    bed.settle();
    assert_eq!(
        errors(&bed, db),
        ["volume data is on a node that was removed; to bring it back from a backup, run `cluster volume restore data`"]
    );
    let view = bed.view();
    let table = why(&view, bed.now, Subject::Service(db)).unwrap();
    assert_eq!(table.remedies, ["restore the data from a backup with `cluster volume restore data`"]);
    let id = view.volumes_named("data").next().unwrap().id;
    bed.remove(ObjectKey::Named(id));
    bed.settle();
    assert_eq!(nodes_by_slot(&bed, db), BTreeMap::from([(1, node_id(3 - number))]));
}

#[test]
fn no_restore_is_suggested_for_volumes_on_different_nodes() {
    let (mut bed, mut spec) = (Testbed::new(2), with("data", 1));
    bed.create_volume(1, "data", 1);
    bed.create_volume(2, "dumps", 2);
    spec.task.container.mounts.push(Mount { target: "/dumps".to_owned(), ..with("dumps", 1).task.container.mounts[0].clone() });
    let job = bed.create(1, spec);
    bed.settle();
    let table = why(&bed.view(), bed.now, Subject::Service(job)).unwrap();
    assert_eq!(table.remedies, ["bring its volumes to one node with `cluster volume move`"]);
}

#[test]
fn the_fresh_policy_creates_a_new_volume_after_the_node_loss_timeout() {
    let mut bed = Testbed::new(2);
    let mut spec = with("cache", 1);
    spec.task.on_node_lost = NodeLossPolicy::Fresh { after: Duration::from_secs(60) };
    let db = bed.create(1, spec);
    bed.settle();
    let number = nodes_by_slot(&bed, db)[&1].bits();
    let lost = bed.now;
    bed.set_node(number, NodeState::Down);
    bed.settle();
    let other = node_id(3 - number);
    assert_eq!(nodes_by_slot(&bed, db), BTreeMap::from([(1, other)]));
    assert!(bed.now.since(lost) >= Duration::from_secs(60));
    assert_eq!(volumes(&bed), BTreeMap::from([("cache".to_owned(), Some(other))]));
}

#[test]
fn a_drain_reports_the_tasks_that_cannot_move() {
    let mut bed = Testbed::new(2);
    let db = bed.create(1, with("data", 1));
    bed.settle();
    let home = nodes_by_slot(&bed, db)[&1];
    bed.update_node(home.bits(), |spec| spec.availability = Availability::Drain);
    bed.settle();
    let hostname = format!("node-{}", home.bits());
    let why = format!("volume data is on {hostname}, which is drained; to move it, run `cluster volume move data --to NODE`");
    assert_eq!(drain_progress(&bed.view(), home).cannot_move, [("db.1".to_owned(), why)]);
    assert_eq!(nodes_by_slot(&bed, db), BTreeMap::from([(1, home)]), "the task keeps running");
    bed.update_node(home.bits(), |spec| spec.availability = Availability::Active);
    bed.settle();
    assert_eq!(bed.wanted(db).len(), 1);
}

fn step(bed: &mut Testbed, name: &str, step: VolumeStep) {
    let id = bed.view().volumes_named(name).next().unwrap().id;
    bed.apply(vec![Change::Named(id, NamedStep::Move(step))]);
}

#[test]
fn a_task_follows_its_volume_once_the_move_completes() {
    let mut bed = Testbed::new(3);
    let db = bed.create(1, with("data", 1));
    bed.settle();
    let home = nodes_by_slot(&bed, db)[&1];
    let (to, id) = (node_id(home.bits() % 3 + 1), RequestId::from_bits(7));
    let leave = VolumeStep::Leave(VolumeMove { id, to, is_restore: false });
    step(&mut bed, "data", leave.clone());
    bed.settle();
    assert_eq!(nodes_by_slot(&bed, db), BTreeMap::new(), "the task has stopped, and no other starts");
    assert_eq!(errors(&bed, db), [format!("volume data is on its way to node-{}", to.bits())]);
    assert_eq!(why(&bed.view(), bed.now, Subject::Service(db)).unwrap().remedies, ["wait for volume data to finish moving"]);
    // Replicas added during the move wait too.
    bed.update(db, |spec| spec.mode = ServiceMode::Replicated { replicas: 3 });
    bed.settle();
    assert_eq!(nodes_by_slot(&bed, db), BTreeMap::new());
    step(&mut bed, "data", VolumeStep::Stay(id));
    bed.settle();
    assert_eq!(nodes_by_slot(&bed, db).into_values().collect::<Vec<_>>(), [home; 3], "the tasks return to the original node");
    step(&mut bed, "data", VolumeStep::Clear(to));
    step(&mut bed, "data", leave);
    bed.settle();
    step(&mut bed, "data", VolumeStep::Arrive(id));
    bed.settle();
    assert_eq!(nodes_by_slot(&bed, db).into_values().collect::<Vec<_>>(), [to; 3]);
}

#[test]
fn a_task_returns_to_a_drained_node_when_its_volume_move_is_canceled() {
    let mut bed = Testbed::new(2);
    let db = bed.create(1, with("data", 1));
    bed.settle();
    let home = nodes_by_slot(&bed, db)[&1];
    let (to, id) = (node_id(3 - home.bits()), RequestId::from_bits(7));
    bed.update_node(home.bits(), |spec| spec.availability = Availability::Drain);
    bed.settle();
    let before = bed.wanted(db).len();
    step(&mut bed, "data", VolumeStep::Leave(VolumeMove { id, to, is_restore: false }));
    bed.settle();
    assert_eq!(nodes_by_slot(&bed, db), BTreeMap::new());
    step(&mut bed, "data", VolumeStep::Stay(id));
    bed.settle();
    assert_eq!((nodes_by_slot(&bed, db), bed.wanted(db).len()), (BTreeMap::from([(1, home)]), before), "the original state is restored");
    // After the drain deadline, the node stays empty.
    let now = bed.now;
    bed.update_node(home.bits(), |spec| spec.drain.deadline = Some(now));
    bed.settle();
    assert_eq!(nodes_by_slot(&bed, db), BTreeMap::new());
}

/// The task would be stopped again each time the node is reconciled.
#[test]
fn a_job_does_not_return_to_a_drained_node() {
    let mut bed = Testbed::new(2);
    let db = bed.create(1, ServiceSpec { mode: ServiceMode::ReplicatedJob { max_concurrent: 1, total: 1 }, ..with("data", 1) });
    bed.settle();
    let home = nodes_by_slot(&bed, db)[&1];
    let (to, id) = (node_id(3 - home.bits()), RequestId::from_bits(7));
    bed.update_node(home.bits(), |spec| spec.availability = Availability::Drain);
    bed.settle();
    assert_eq!(nodes_by_slot(&bed, db)[&1], home, "the drain lets it finish, but a move stops it");
    step(&mut bed, "data", VolumeStep::Leave(VolumeMove { id, to, is_restore: false }));
    bed.settle();
    step(&mut bed, "data", VolumeStep::Stay(id));
    bed.settle();
    assert_eq!(nodes_by_slot(&bed, db), BTreeMap::new());
}

#[test]
fn placement_failures_after_a_volume_move_are_predicted() {
    let mut bed = Testbed::new(2);
    let mut spec = with("data", 1);
    let logs = VolumeMount { name: "logs".to_owned(), ..VolumeMount::default() };
    spec.task.container.mounts.push(Mount {
        kind: MountKind::Volume(logs),
        target: "/logs".to_owned(),
        read_only: false,
        sharing: Default::default(),
    });
    let db = bed.create(1, spec);
    bed.settle();
    let home = nodes_by_slot(&bed, db)[&1];
    let other = node_id(3 - home.bits());
    let refusal = |bed: &Testbed, volumes: &[&str]| {
        let view = bed.view();
        let task = view.tasks_of_service(db).next().unwrap();
        failure_after_volume_move(&view, bed.now, task, volumes, other).map(|refusal| refusal.to_string())
    };
    assert_eq!(refusal(&bed, &["data", "logs"]), None);
    assert_eq!(refusal(&bed, &["data"]), Some(format!("does not have volume logs, which is on node-{}", home.bits())));
    bed.update_node(other.bits(), |spec| spec.availability = Availability::Drain);
    assert_eq!(refusal(&bed, &["data", "logs"]).as_deref(), Some("is drained"));
}

#[derive(Debug, Clone)]
enum Action {
    Scale(u64),
    Image(u64),
    Node(u128, NodeState),
    Drain(u128, bool),
    Pass,
    Cut(usize),
    Agents,
}

fn any_action() -> impl Strategy<Value = Action> {
    let state = prop_oneof![Just(NodeState::Ready), Just(NodeState::Down)];
    prop_oneof![
        1 => (0..4_u64).prop_map(Action::Scale),
        1 => (0..3_u64).prop_map(Action::Image),
        1 => (1..4_u128, state).prop_map(|(node, state)| Action::Node(node, state)),
        1 => (1..4_u128, any::<bool>()).prop_map(|(node, drains)| Action::Drain(node, drains)),
        3 => Just(Action::Pass),
        1 => (0..6_usize).prop_map(Action::Cut),
        3 => Just(Action::Agents),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    /// For any sequence of actions, a volume stays on its node, and so does its replica.
    #[test]
    fn scheduling_never_moves_a_volume_to_another_node(actions in proptest::collection::vec(any_action(), 1..60)) {
        let mut bed = Testbed::new(3);
        let db = bed.create(1, with("data-{{.Task.Slot}}", 2));
        let mut known = BTreeMap::new();
        for action in actions {
            match action {
                Action::Scale(replicas) => bed.update(db, |spec| spec.mode = ServiceMode::Replicated { replicas }),
                Action::Image(image) => bed.update(db, |spec| spec.task.container.image = format!("web:{image}")),
                Action::Node(node, state) => bed.set_node(node, state),
                Action::Drain(node, drains) => {
                    bed.update_node(node, |spec| spec.availability = if drains { Availability::Drain } else { Availability::Active });
                }
                Action::Pass => drop(bed.pass()),
                Action::Cut(keep) => bed.cut_pass(keep),
                Action::Agents => drop(bed.agents()),
            }
            prop_assert_eq!(bed.state.check(), Vec::<String>::new());
            for (name, node) in volumes(&bed) {
                prop_assert_eq!(*known.entry(name.clone()).or_insert(node), node, "{} moved", name);
            }
            bed.advance(Duration::from_millis(10));
        }
    }
}
