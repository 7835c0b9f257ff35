//! Tests of which assignments are sent to a node.

use cluster_state::State;
use cluster_types::{NodeState, Protocol, PublishMode, PublishedPort};

use super::*;
use crate::samples::{add_node, add_service, add_task, node_id, spec, task_id};

fn cluster() -> State {
    let mut state = State::new();
    add_node(&mut state, 1, NodeState::Ready, 0);
    add_node(&mut state, 2, NodeState::Ready, 0);
    let port = |published, mode| PublishedPort { target: 80, published, protocol: Protocol::Tcp, mode, address: None };
    add_service(&mut state, ServiceSpec { ports: vec![port(8080, PublishMode::Host), port(8081, PublishMode::Ingress)], ..spec() });
    state
}

#[test]
fn a_node_receives_only_its_own_tasks_with_their_specs_and_ports() {
    let mut state = cluster();
    add_task(&mut state, 10, 1, Some(1), TaskState::Assigned, DesiredState::Running);
    add_task(&mut state, 11, 2, Some(2), TaskState::Running, DesiredState::Running);
    add_task(&mut state, 12, 3, None, TaskState::New, DesiredState::Running);
    let sent = for_node(&state.view(), node_id(1), &BTreeSet::new());
    assert_eq!(sent.keys().copied().collect::<Vec<_>>(), [task_id(10)]);
    let task = &sent[&task_id(10)];
    assert_eq!((task.service_name.as_str(), task.slot, task.desired), ("web", 1, DesiredState::Running));
    assert_eq!(task.ports.iter().map(|port| port.published).collect::<Vec<_>>(), [8080]);
    assert_eq!(task.spec.container.image, "web:1");
    assert!(for_node(&state.view(), node_id(9), &BTreeSet::new()).is_empty());
}

#[test]
fn a_terminated_task_stays_assigned_but_its_desired_state_is_never_running() {
    let mut state = cluster();
    add_task(&mut state, 10, 1, Some(1), TaskState::Complete, DesiredState::Running);
    add_task(&mut state, 11, 1, Some(1), TaskState::Failed, DesiredState::Remove);
    add_task(&mut state, 12, 1, Some(1), TaskState::Orphaned, DesiredState::Shutdown);
    let desired: Vec<_> = for_node(&state.view(), node_id(1), &BTreeSet::new()).values().map(|task| (task.task, task.desired)).collect();
    assert_eq!(desired, [(task_id(10), DesiredState::Shutdown), (task_id(11), DesiredState::Remove)]);
}

#[test]
fn tasks_of_one_revision_share_its_template() {
    let mut state = cluster();
    add_task(&mut state, 10, 1, Some(1), TaskState::Running, DesiredState::Running);
    add_task(&mut state, 11, 2, Some(1), TaskState::Running, DesiredState::Running);
    let sent = for_node(&state.view(), node_id(1), &BTreeSet::new());
    assert!(Arc::ptr_eq(&sent[&task_id(10)].spec, &sent[&task_id(11)].spec));
}

#[test]
fn holding_a_task_keeps_it_running_and_changes_nothing_else() {
    let mut state = cluster();
    add_task(&mut state, 10, 1, Some(1), TaskState::Running, DesiredState::Shutdown);
    add_task(&mut state, 11, 2, Some(1), TaskState::Failed, DesiredState::Shutdown);
    let (view, all) = (state.view(), BTreeSet::from([task_id(10), task_id(11)]));
    let (mut sent, held) = (for_node(&view, node_id(1), &BTreeSet::new()), for_node(&view, node_id(1), &all));
    assert_eq!((held[&task_id(10)].desired, held[&task_id(11)].desired), (DesiredState::Running, DesiredState::Shutdown));
    sent.values_mut().for_each(|task| Arc::make_mut(task).desired = DesiredState::Ready);
    assert!(held.iter().all(|(id, task)| TaskAssignment { desired: DesiredState::Ready, ..TaskAssignment::clone(task) } == *sent[id]));
}

#[test]
fn a_replacement_does_not_start_while_a_held_task_uses_the_same_volume() {
    use cluster_types::{Change, Mount, TaskStep, VolumeMount};

    use crate::testbed::{Testbed, node_id, spec};

    let (mut bed, mut db) = (Testbed::new(1), spec("db", 1));
    let kind = MountKind::Volume(VolumeMount { name: "data".to_owned(), ..VolumeMount::default() });
    db.task.container.mounts.push(Mount { kind, target: "/data".to_owned(), read_only: false, sharing: Default::default() });
    let db = bed.create(1, db);
    bed.settle();
    let old = bed.wanted(db)[0].id;
    bed.update(db, |spec| spec.task.force_update += 1);
    (0..3).for_each(|_| drop(bed.pass()));
    let new = bed.wanted(db).iter().find(|task| task.id != old).unwrap().id;
    bed.apply(vec![
        Change::Task(old, TaskStep::Desire(DesiredState::Shutdown)),
        Change::Task(new, TaskStep::Desire(DesiredState::Running)),
    ]);
    let told = |held: &[TaskId]| {
        let assignments = for_node(&bed.view(), node_id(1), &held.iter().copied().collect());
        (assignments[&old].desired, assignments[&new].desired)
    };
    assert_eq!(told(&[old]), (DesiredState::Running, DesiredState::Ready));
    assert_eq!(told(&[]), (DesiredState::Shutdown, DesiredState::Running));
}

#[test]
fn a_task_does_not_start_while_a_held_task_uses_a_removed_volume() {
    use cluster_types::{NamedKind, NodeState, ObjectKey};

    use crate::testbed::{Testbed, node_id, with_volume};

    let mut bed = Testbed::new(1);
    let db = bed.create(1, with_volume("db", "data"));
    bed.settle();
    let old = bed.wanted(db)[0].id;
    bed.update(db, |spec| spec.mode = cluster_types::ServiceMode::Replicated { replicas: 0 });
    bed.pass();
    bed.set_node(1, NodeState::Down);
    bed.remove(ObjectKey::Named(bed.view().named_by_name(NamedKind::Volume, "data").unwrap().id));
    bed.set_node(1, NodeState::Ready);
    let other = bed.create(2, with_volume("other", "data"));
    (0..3).for_each(|_| drop(bed.pass()));
    let new = bed.wanted(other)[0].id;
    let desired = |held: &[TaskId]| for_node(&bed.view(), node_id(1), &held.iter().copied().collect())[&new].desired;
    assert_eq!((desired(&[old]), desired(&[])), (DesiredState::Ready, DesiredState::Running));
}
