//! Example-based tests for each kind of change.

use cluster_types::*;

use super::samples::*;
use crate::{DEDUP_CAPACITY, State};

const SERVICE: ServiceId = ServiceId::from_bits(7);
const NODE: NodeId = NodeId::from_bits(1);
const TASK: TaskId = TaskId::from_bits(100);

/// Applies one change as its own entry.
fn apply(state: &mut State, change: Change) -> Result<(), Rejection> {
    let index = state.index().0 + 1;
    let mut applied = state.apply(index, &entry(u128::from(index), EntryMode::Each, vec![change]));
    assert_eq!(state.check(), Vec::<String>::new());
    applied.outcomes.remove(0)
}

/// Returns a state with a node, a service `web` and one task.
fn web() -> State {
    let mut state = State::new();
    apply(&mut state, Change::Create(Object::Node(node(1)))).unwrap();
    apply(&mut state, Change::Create(Object::Service(service(7, spec("web", 1, "web:1"))))).unwrap();
    apply(&mut state, Change::Create(Object::Task(task(100, 7, Version(2), 1)))).unwrap();
    state
}

fn step(state: &mut State, step: TaskStep) -> Result<(), Rejection> {
    apply(state, Change::Task(TASK, step))
}

fn report(state: TaskState) -> TaskStep {
    TaskStep::report(NODE, state, Timestamp(5), "", None)
}

fn is_refused(outcome: &Result<(), Rejection>) -> bool {
    matches!(outcome, Err(Rejection::Refused { .. }))
}

#[test]
fn objects_are_found_through_each_index() {
    let mut state = web();
    step(&mut state, TaskStep::Assign(NODE, Vec::new(), GenericGrant::new())).unwrap();
    let view = state.view();
    assert_eq!(view.service_by_name("web").unwrap().id, SERVICE);
    assert_eq!(view.nodes_by_hostname("host1").count(), 1);
    let tasks = [view.tasks_of_service(SERVICE).next(), view.tasks_of_slot(SERVICE, 1).next(), view.tasks_on_node(NODE).next()];
    assert!(tasks.iter().all(|task| task.unwrap().id == TASK));
    assert_eq!(view.tasks_of_slot(SERVICE, 2).count() + view.tasks_on_node(NodeId::from_bits(2)).count(), 0);
    assert_eq!(view.nodes_of_tasks().collect::<Vec<_>>(), [NODE]);
    assert_eq!(view.services_by_prefix(&SERVICE.to_string()).count(), 1);
    assert_eq!(view.spec_of(view.task(TASK).unwrap()).unwrap().task.container.image, "web:1");
}

#[test]
fn a_view_is_unaffected_by_later_changes() {
    let mut state = web();
    let before = state.view();
    step(&mut state, TaskStep::Assign(NODE, Vec::new(), GenericGrant::new())).unwrap();
    assert_eq!((before.task(TASK).unwrap().node, before.tasks_on_node(NODE).count(), before.index()), (None, 0, Version(3)));
}

#[test]
fn a_name_is_unique_and_reusable_after_removal() {
    let mut state = web();
    let again = Change::Create(Object::Service(service(8, spec("web", 1, "web:1"))));
    assert!(matches!(apply(&mut state, again.clone()), Err(Rejection::NameTaken { .. })));
    apply(&mut state, Change::Remove { key: ObjectKey::Service(SERVICE), expect: None }).unwrap();
    apply(&mut state, again).unwrap();
}

#[test]
fn an_update_with_the_wrong_expected_version_conflicts() {
    let mut state = web();
    let update = |image, expect| Change::Update { object: Object::Service(service(7, spec("web", 1, image))), expect };
    assert!(matches!(apply(&mut state, update("web:2", Version(1))), Err(Rejection::Conflict { found: Version(2), .. })));
    assert!(matches!(apply(&mut state, update("web:2", Version(9))), Err(Rejection::Conflict { .. })), "that version does not exist yet");
    apply(&mut state, update("web:2", Version(2))).unwrap();
    let view = state.view();
    let service = view.service(SERVICE).unwrap();
    assert_eq!((service.spec_version, service.meta.version), (Version(6), Version(6)));
    let history: Vec<_> = service.history.iter().map(|revision| (revision.number, revision.spec_version)).collect();
    assert_eq!(history, [(1, Version(2)), (2, Version(6))]);
}

#[test]
fn a_spec_update_conflicts_with_other_users_but_not_with_status_changes() {
    let mut state = web();
    let seen = state.view().service(SERVICE).unwrap().meta.version;
    for turn in 0..3 {
        let unplaced = UnschedulableReason {
            spec_version: seen,
            reason: format!("no room, for the {turn}th time"),
            cause: cluster_types::Cause::Other,
            since: Timestamp(1),
        };
        apply(&mut state, Change::Service(SERVICE, ServiceStep::Unplaced(vec![unplaced]))).unwrap();
    }
    assert!(state.view().service(SERVICE).unwrap().meta.version > seen);
    let update = |replicas, image| Change::Update { object: Object::Service(service(7, spec("web", replicas, image))), expect: seen };
    apply(&mut state, update(5, "web:1")).unwrap();
    let second = apply(&mut state, update(1, "web:2"));
    assert!(matches!(second, Err(Rejection::Conflict { .. })), "it would undo the scaling: {second:?}");
}

#[test]
fn scaling_creates_no_revision_and_survives_a_rollback() {
    let mut state = web();
    let mut write = |replicas, image: &str| {
        let expect = state.view().service(SERVICE).unwrap().meta.version;
        let object = Object::Service(service(7, spec("web", replicas, image)));
        apply(&mut state, Change::Update { object, expect }).unwrap();
    };
    write(1, "web:2");
    (2..=20).for_each(|replicas| write(replicas, "web:2"));
    let before = state.view().service(SERVICE).unwrap().clone();
    let numbers: Vec<_> = before.history.iter().map(|revision| (revision.number, revision.scaled.as_ref().map(|to| to.tasks))).collect();
    assert_eq!(numbers, [(1, None), (2, Some(20))]);
    let (from, to) = (before.spec_version, before.history[0].spec_version);
    apply(&mut state, Change::Service(SERVICE, ServiceStep::RollBack { from, to, author: Author::default() })).unwrap();
    let view = state.view();
    let service = view.service(SERVICE).unwrap();
    assert_eq!((service.spec.task.container.image.as_str(), service.spec.mode.tasks()), ("web:1", Some(20)));
}

#[test]
fn an_update_keeps_its_state_when_its_service_is_scaled() {
    let mut state = web();
    apply(&mut state, update_status_change(UpdateState::Paused, Version(0))).unwrap();
    let object = Object::Service(service(7, spec("web", 3, "web:1")));
    apply(&mut state, Change::Update { object, expect: Version(2) }).unwrap();
    let view = state.view();
    let service = view.service(SERVICE).unwrap();
    assert_eq!(service.update.as_ref().map(|update| (update.state, update.target)), Some((UpdateState::Paused, service.spec_version)));
}

#[test]
fn an_update_with_an_identical_spec_changes_nothing() {
    let mut state = web();
    let same = Change::Update { object: Object::Service(service(7, spec("web", 1, "web:1"))), expect: Version(2) };
    let applied = state.apply(9, &entry(9, EntryMode::Each, vec![same]));
    assert_eq!((applied.outcomes, applied.events), (vec![Ok(())], vec![]));
    assert_eq!(state.view().service(SERVICE).unwrap().meta.version, Version(2));
}

#[test]
fn a_spec_is_kept_while_a_task_references_it() {
    let mut state = web();
    for number in 4..=18 {
        let expect = state.view().service(SERVICE).unwrap().meta.version;
        let spec = spec("web", 1, &format!("web:{number}"));
        apply(&mut state, Change::Update { object: Object::Service(service(7, spec)), expect }).unwrap();
        assert_eq!(state.index(), Version(number));
    }
    let kept = |state: &State| (2..=18).filter(|version| state.view().spec(SERVICE, Version(*version)).is_some()).collect::<Vec<_>>();
    assert_eq!(kept(&state), [2, 9, 10, 11, 12, 13, 14, 15, 16, 17, 18], "the task's spec and the history");
    apply(&mut state, Change::Remove { key: ObjectKey::Service(SERVICE), expect: None }).unwrap();
    assert_eq!(kept(&state), [2], "the task still runs");
    apply(&mut state, Change::Remove { key: ObjectKey::Task(TASK), expect: None }).unwrap();
    assert_eq!(kept(&state), [] as [u64; 0]);
}

#[test]
fn a_task_is_placed_once() {
    let mut state = web();
    step(&mut state, TaskStep::Explain("no node fits".to_owned().into())).unwrap();
    assert_eq!(state.view().task(TASK).unwrap().status.state, TaskState::Pending);
    assert!(
        is_refused(&step(&mut state, TaskStep::Assign(NodeId::from_bits(9), Vec::new(), GenericGrant::new()))),
        "there is no such node"
    );
    step(&mut state, TaskStep::Assign(NODE, Vec::new(), GenericGrant::new())).unwrap();
    assert_eq!(state.view().task(TASK).unwrap().status.error, None);
    assert!(
        is_refused(&step(&mut state, TaskStep::Assign(NODE, Vec::new(), GenericGrant::new())))
            && is_refused(&step(&mut state, TaskStep::Explain(String::new().into())))
    );
}

#[test]
fn a_late_report_cannot_change_a_terminal_state() {
    let mut state = web();
    step(&mut state, TaskStep::Assign(NODE, Vec::new(), GenericGrant::new())).unwrap();
    assert!(is_refused(&step(&mut state, TaskStep::report(NodeId::from_bits(2), TaskState::Running, Timestamp(5), "", None))));
    assert!(is_refused(&step(&mut state, report(TaskState::Pending))));
    step(&mut state, report(TaskState::Running)).unwrap();
    assert!(is_refused(&step(&mut state, report(TaskState::Starting))));
    step(&mut state, report(TaskState::Shutdown)).unwrap();
    for late in [TaskState::Running, TaskState::Failed, TaskState::Complete] {
        assert!(is_refused(&step(&mut state, report(late))), "{late}");
    }
    assert!(is_refused(&step(&mut state, TaskStep::Orphan)));
}

#[test]
fn the_desired_state_only_moves_forward() {
    let mut state = web();
    let waiting = Task { desired: DesiredState::Ready, not_before: Some(Timestamp(9)), ..Task::clone(&task(101, 7, Version(2), 1)) };
    apply(&mut state, Change::Create(Object::Task(waiting.into()))).unwrap();
    let id = TaskId::from_bits(101);
    apply(&mut state, Change::Task(id, TaskStep::Due)).unwrap();
    let view = state.view();
    let task = view.task(id).unwrap();
    assert_eq!((task.desired, task.not_before), (DesiredState::Running, None));
    apply(&mut state, Change::Task(id, TaskStep::Desire(DesiredState::Shutdown))).unwrap();
    assert!(is_refused(&apply(&mut state, Change::Task(id, TaskStep::Desire(DesiredState::Running)))));
    assert!(is_refused(&apply(&mut state, Change::Task(id, TaskStep::Due))));
    assert!(is_refused(&apply(&mut state, Change::Task(id, TaskStep::Assign(NODE, Vec::new(), GenericGrant::new())))));
}

#[test]
fn an_atomic_entry_is_applied_whole_or_not_at_all() {
    let mut state = web();
    let changes = vec![
        Change::Create(Object::Node(node(2))),
        Change::Create(Object::Node(node(1))),
        Change::Remove { key: ObjectKey::Service(SERVICE), expect: None },
    ];
    let applied = state.apply(10, &entry(10, EntryMode::Atomic, changes.clone()));
    let expected = [Err(Rejection::Aborted), Err(Rejection::Exists(ObjectKey::Node(NODE))), Err(Rejection::Aborted)];
    assert_eq!((applied.outcomes.as_slice(), applied.events.len()), (&expected[..], 0));
    assert_eq!((state.view().nodes().count(), state.view().services().count()), (1, 1));
    let applied = state.apply(11, &entry(11, EntryMode::Each, changes));
    assert_eq!((applied.events.len(), state.view().nodes().count(), state.view().services().count()), (2, 2, 0));
}

#[test]
fn a_request_is_deduplicated_until_it_is_evicted_from_the_cache() {
    let mut state = State::new();
    let create = entry(1, EntryMode::Atomic, vec![Change::Create(Object::Node(node(1)))]);
    assert_eq!(state.apply(1, &create).events.len(), 1);
    let again = state.apply(2, &create);
    assert_eq!((again.outcomes, again.events), (vec![Ok(())], vec![]));
    for number in 0..DEDUP_CAPACITY {
        state.apply(3 + number as u64, &entry(10 + number as u128, EntryMode::Atomic, Vec::new()));
    }
    let forgotten = state.apply(100_000, &create);
    assert_eq!(forgotten.outcomes, [Err(Rejection::Exists(ObjectKey::Node(NODE)))]);
    assert_eq!(state.check(), Vec::<String>::new());
}

#[test]
fn a_removed_node_is_remembered_however_many_requests_follow() {
    let mut state = State::new();
    state.apply(1, &entry(1, EntryMode::Atomic, vec![Change::Create(Object::Node(node(1)))]));
    assert!(!state.view().was_removed(NODE));
    apply(&mut state, Change::Remove { key: ObjectKey::Node(NODE), expect: None }).unwrap();
    for number in 0..=DEDUP_CAPACITY {
        state.apply(10 + number as u64, &entry(10 + number as u128, EntryMode::Atomic, Vec::new()));
    }
    let restored = State::decode(&state.encode()).unwrap();
    assert!(state.view().was_removed(NODE) && restored.view().was_removed(NODE));
}

#[test]
fn an_entry_at_an_already_applied_index_is_ignored() {
    let mut state = web();
    let hash = state.hash();
    let applied = state.apply(3, &entry(50, EntryMode::Each, vec![Change::Create(Object::Node(node(2)))]));
    assert_eq!((applied.outcomes.len(), applied.events.len(), state.hash()), (0, 0, hash));
}

const NET: NetworkId = NetworkId::from_bits(2);

/// Returns [`web`] plus a network with four blocks of four addresses. The first block belongs to
/// the node, the second to services.
fn networked() -> State {
    let mut state = web();
    apply(&mut state, Change::Create(Object::Network(network(2, 28)))).unwrap();
    claim(&mut state, 0, BlockOwner::Node(NODE)).unwrap();
    claim(&mut state, 1, BlockOwner::Services).unwrap();
    state
}

fn claim(state: &mut State, number: u32, owner: BlockOwner) -> Result<(), Rejection> {
    apply(state, Change::Network(NET, NetworkStep::Claim(number, owner)))
}

fn release(state: &mut State, number: u32) -> Result<(), Rejection> {
    apply(state, Change::Network(NET, NetworkStep::Release(number)))
}

/// Returns the address at offset `index` in the network of [`networked`].
fn at(index: u8) -> TaskAddress {
    address(2, 32 + index)
}

fn endpoint(state: &mut State, service: u128, vip: Option<u8>, port: Option<u16>) -> Result<(), Rejection> {
    let open = |published| PublishedPort { target: 80, published, protocol: Protocol::Tcp, mode: PublishMode::Ingress, address: None };
    let vips = vip.map(|index| (NET, at(index).address)).into_iter().collect();
    let endpoint = Endpoint { vips, ports: port.map(open).into_iter().collect(), error: None };
    apply(state, Change::Service(ServiceId::from_bits(service), ServiceStep::Endpoint(endpoint)))
}

#[test]
fn a_task_address_must_be_unused_and_in_a_block_of_its_node() {
    let mut state = networked();
    apply(&mut state, Change::Create(Object::Node(node(2)))).unwrap();
    apply(&mut state, Change::Create(Object::Task(task(101, 7, Version(2), 2)))).unwrap();
    let second = |state: &mut State, node, addresses| {
        apply(state, Change::Task(TaskId::from_bits(101), TaskStep::Assign(NodeId::from_bits(node), addresses, GenericGrant::new())))
    };
    assert!(is_refused(&step(&mut state, TaskStep::Assign(NODE, vec![at(1), at(1)], GenericGrant::new()))), "twice to one task");
    assert!(is_refused(&step(&mut state, TaskStep::Assign(NODE, vec![at(4)], GenericGrant::new()))), "the block is for services");
    assert!(is_refused(&step(&mut state, TaskStep::Assign(NODE, vec![at(8)], GenericGrant::new()))), "the block is unallocated");
    assert!(is_refused(&step(&mut state, TaskStep::Assign(NODE, vec![address(9, 33)], GenericGrant::new()))), "no such network");
    assert!(is_refused(&second(&mut state, 2, vec![at(1)])), "the block belongs to another node");
    step(&mut state, TaskStep::Assign(NODE, vec![at(1)], GenericGrant::new())).unwrap();
    assert_eq!(state.view().address_holder(at(1).address), Some(crate::AddressHolder::Task(TASK)));
    assert!(is_refused(&second(&mut state, 1, vec![at(1)])), "it is taken");
    step(&mut state, report(TaskState::Failed)).unwrap();
    second(&mut state, 1, vec![at(1)]).unwrap();
    apply(&mut state, Change::Remove { key: ObjectKey::Task(TaskId::from_bits(101)), expect: None }).unwrap();
    assert_eq!(state.view().address_holder(at(1).address), None);
}

#[test]
fn a_task_that_is_not_placed_holds_no_address() {
    let mut state = networked();
    let made = |state| {
        let mut task = Task::clone(&task(101, 7, Version(2), 0));
        (task.node, task.addresses, task.status.state) = (Some(NODE), vec![at(1)], state);
        Change::Create(Object::Task(task.into()))
    };
    assert!(is_refused(&apply(&mut state, made(TaskState::New))));
    apply(&mut state, made(TaskState::Assigned)).unwrap();
    assert!(is_refused(&step(&mut state, TaskStep::Assign(NODE, vec![at(1)], GenericGrant::new()))), "the new task has it");
}

#[test]
fn a_block_has_one_owner_and_is_kept_while_it_is_in_use() {
    let mut state = networked();
    assert!(is_refused(&claim(&mut state, 0, BlockOwner::Services)), "it has an owner");
    assert!(is_refused(&claim(&mut state, 4, BlockOwner::Services)), "there are only four blocks");
    assert!(matches!(claim(&mut state, 2, BlockOwner::Node(NodeId::from_bits(9))), Err(Rejection::Missing(_))));
    step(&mut state, TaskStep::Assign(NODE, vec![at(3)], GenericGrant::new())).unwrap();
    endpoint(&mut state, 7, Some(4), None).unwrap();
    assert!(is_refused(&release(&mut state, 0)) && is_refused(&release(&mut state, 1)));
    apply(&mut state, Change::Remove { key: ObjectKey::Node(NODE), expect: None }).unwrap();
    assert!(is_refused(&release(&mut state, 0)), "the task of the removed node may still run");
    step(&mut state, TaskStep::Orphan).unwrap();
    endpoint(&mut state, 7, None, None).unwrap();
    release(&mut state, 0).unwrap();
    release(&mut state, 1).unwrap();
    claim(&mut state, 0, BlockOwner::Services).unwrap();
}

#[test]
fn services_share_neither_addresses_nor_ports() {
    let mut state = networked();
    apply(&mut state, Change::Create(Object::Service(service(8, spec("api", 1, "api:1"))))).unwrap();
    endpoint(&mut state, 7, Some(4), Some(80)).unwrap();
    assert!(is_refused(&endpoint(&mut state, 8, Some(4), None)), "the address is taken");
    assert!(is_refused(&endpoint(&mut state, 8, Some(1), None)), "the block belongs to a node");
    assert!(is_refused(&endpoint(&mut state, 8, None, Some(80))), "the port is taken");
    endpoint(&mut state, 8, Some(5), Some(81)).unwrap();
    endpoint(&mut state, 7, Some(4), Some(82)).unwrap();
    endpoint(&mut state, 8, Some(5), Some(80)).unwrap();
    assert_eq!(state.view().service_publishing(80, Protocol::Tcp).unwrap().id, ServiceId::from_bits(8));
    apply(&mut state, Change::Remove { key: ObjectKey::Service(SERVICE), expect: None }).unwrap();
    endpoint(&mut state, 8, Some(4), Some(82)).unwrap();
}

#[test]
fn networks_do_not_overlap_and_keep_their_subnet() {
    let mut state = networked();
    let create = |number, prefix| Change::Create(Object::Network(network(number, prefix)));
    assert!(is_refused(&apply(&mut state, create(3, 27))), "it would contain network 2");
    assert!(matches!(apply(&mut state, create(7, 28)), Err(Rejection::NameTaken { .. })));
    apply(&mut state, create(3, 28)).unwrap();
    let expect = state.view().network(NET).unwrap().meta.version;
    let mut other = Network::clone(&network(2, 28));
    other.spec.internal = true;
    assert!(is_refused(&apply(&mut state, Change::Update { object: Object::Network(other.clone().into()), expect })));
    (other.spec.internal, other.subnet) = (false, network(5, 28).subnet);
    other.spec.labels.insert("a".to_owned(), "b".to_owned());
    apply(&mut state, Change::Update { object: Object::Network(other.into()), expect }).unwrap();
    let view = state.view();
    let network = view.network(NET).unwrap();
    assert_eq!((network.subnet, network.blocks.len(), network.spec.labels.len()), (self::network(2, 28).subnet, 2, 1));
}

#[test]
fn a_network_in_use_cannot_be_removed() {
    let mut state = networked();
    let remove = Change::Remove { key: ObjectKey::Network(NET), expect: None };
    let joins = |state: &mut State, joins: bool| {
        let old = state.view().service(SERVICE).unwrap().clone();
        let mut spec = ServiceSpec::clone(&old.spec);
        spec.task.networks = joins.then(|| NetworkAttachment { network: NET, aliases: Vec::new(), address: None }).into_iter().collect();
        let service = Service { spec: spec.into(), ..Service::clone(&old) };
        apply(state, Change::Update { object: Object::Service(service.into()), expect: old.meta.version })
    };
    joins(&mut state, true).unwrap();
    assert!(is_refused(&apply(&mut state, remove.clone())), "a service is in it");
    step(&mut state, TaskStep::Assign(NODE, vec![at(0)], GenericGrant::new())).unwrap();
    endpoint(&mut state, 7, Some(4), None).unwrap();
    joins(&mut state, false).unwrap();
    let down = NodeStatus { state: NodeState::Down, ..NodeStatus::default() };
    apply(&mut state, Change::Node(NODE, NodeStep::Status(down))).unwrap();
    let Err(Rejection::Refused { reason, .. }) = apply(&mut state, remove.clone()) else { panic!("a task is in it") };
    assert!(reason.ends_with("which is down: remove the node if it will not come back"), "{reason}");
    step(&mut state, report(TaskState::Shutdown)).unwrap();
    assert!(is_refused(&apply(&mut state, remove.clone())), "the service still has an address there");
    endpoint(&mut state, 7, None, None).unwrap();
    apply(&mut state, remove).unwrap();
    assert!(matches!(joins(&mut state, true), Err(Rejection::Missing(_))), "it is gone");
    let default = Network { id: DEFAULT_NETWORK, ..Network::clone(&network(2, 28)) };
    apply(&mut state, Change::Create(Object::Network(default.into()))).unwrap();
    assert!(is_refused(&apply(&mut state, Change::Remove { key: ObjectKey::Network(DEFAULT_NETWORK), expect: None })));
}

#[test]
fn node_numbers_are_unique() {
    let mut state = web();
    apply(&mut state, Change::Create(Object::Node(node(2)))).unwrap();
    let number = |state: &mut State, node, number| apply(state, Change::Node(NodeId::from_bits(node), NodeStep::Number(number)));
    assert!(is_refused(&number(&mut state, 1, 0)));
    number(&mut state, 1, 1).unwrap();
    assert!(is_refused(&number(&mut state, 2, 1)) && is_refused(&number(&mut state, 1, 2)));
    number(&mut state, 2, 2).unwrap();
    assert_eq!(state.view().node_numbers().collect::<Vec<_>>(), [1, 2]);
    apply(&mut state, Change::Remove { key: ObjectKey::Node(NODE), expect: None }).unwrap();
    apply(&mut state, Change::Create(Object::Node(node(3)))).unwrap();
    number(&mut state, 3, 1).unwrap();
}

#[test]
fn a_rollback_is_a_new_revision_that_keeps_the_number_of_tasks() {
    let mut state = web();
    let next = service(7, spec("web", 5, "web:2"));
    apply(&mut state, Change::Update { object: Object::Service(next), expect: Version(2) }).unwrap();
    let back = |from, to| {
        let author = Author { by: "operator".to_owned(), message: "it is slow".to_owned() };
        Change::Service(SERVICE, ServiceStep::RollBack { from: Version(from), to: Version(to), author })
    };
    assert!(apply(&mut state, back(2, 4)).is_err(), "`from` must be the current spec");
    let current = state.view().service(SERVICE).unwrap().spec_version.0;
    assert!(apply(&mut state, back(current, 99)).is_err(), "only a spec in the history can be restored");
    apply(&mut state, back(current, 2)).unwrap();
    let view = state.view();
    let service = view.service(SERVICE).unwrap();
    assert_eq!(service.spec.task.container.image, "web:1");
    assert_eq!(service.spec.mode, ServiceMode::Replicated { replicas: 5 });
    assert_eq!(service.update.as_ref().map(|update| update.state), Some(UpdateState::RollbackStarted));
    assert_eq!(service.history.last().map(|last| (last.number, last.restores)), Some((3, Some(1))));
    assert_eq!(state.check(), [] as [String; 0]);
}

#[test]
fn a_rollback_uses_the_config_of_the_spec_that_it_replaces() {
    let mut state = web();
    let mut next = Service::clone(&service(7, spec("web", 1, "web:2")));
    std::sync::Arc::make_mut(&mut next.spec).rollback.parallelism = 4;
    apply(&mut state, Change::Update { object: Object::Service(next.into()), expect: Version(2) }).unwrap();
    let left = state.view().service(SERVICE).unwrap().spec_version;
    let author = Author { by: "rollout".to_owned(), message: "web.1 failed".to_owned() };
    apply(&mut state, Change::Service(SERVICE, ServiceStep::RollBack { from: left, to: Version(2), author })).unwrap();
    let update = state.view().service(SERVICE).unwrap().update.clone().unwrap();
    assert_eq!((update.config.map(|config| config.parallelism), update.base), (Some(4), left));
    assert_eq!(update.message, "rolling back to revision 1: web.1 failed");
}

fn update_status_change(state: UpdateState, last_action: Version) -> Change {
    let status = UpdateStatus { state, target: Version(2), last_action, failed: 3, ..UpdateStatus::default() };
    Change::Service(SERVICE, ServiceStep::Update(status))
}

#[test]
fn rollout_actions_are_accepted_only_in_a_matching_update_state() {
    let mut state = web();
    let control_update = |rollout_action| Change::Service(SERVICE, ServiceStep::Control(Version(2), rollout_action));
    assert!(apply(&mut state, control_update(RolloutAction::Pause)).is_err(), "there is no update");
    apply(&mut state, update_status_change(UpdateState::Updating, Version(0))).unwrap();
    assert!(apply(&mut state, control_update(RolloutAction::Promote)).is_err(), "no canary is waiting");
    apply(&mut state, control_update(RolloutAction::Pause)).unwrap();
    let update = |state: &State| state.view().service(SERVICE).unwrap().update.clone().unwrap();
    assert_eq!(update(&state).failed, 3);
    apply(&mut state, control_update(RolloutAction::Resume)).unwrap();
    let resumed = update(&state);
    assert_eq!((resumed.failed, resumed.forgiven, resumed.counted), (0, state.index(), state.index()));
    apply(&mut state, update_status_change(UpdateState::Canary, resumed.last_action)).unwrap();
    apply(&mut state, control_update(RolloutAction::Promote)).unwrap();
    assert_eq!((update(&state).state, update(&state).promoted), (UpdateState::Updating, true));
}

#[test]
fn a_stale_rollout_status_does_not_undo_a_pause() {
    let mut state = web();
    apply(&mut state, update_status_change(UpdateState::Updating, Version(0))).unwrap();
    apply(&mut state, Change::Service(SERVICE, ServiceStep::Control(Version(2), RolloutAction::Pause))).unwrap();
    assert!(is_refused(&apply(&mut state, update_status_change(UpdateState::Updating, Version(0)))));
    assert_eq!(state.view().service(SERVICE).unwrap().update.as_ref().unwrap().state, UpdateState::Paused);
}

#[test]
fn a_task_records_when_it_started_and_when_it_exited_on_its_own() {
    let mut state = web();
    step(&mut state, TaskStep::Assign(NODE, Vec::new(), GenericGrant::new())).unwrap();
    step(&mut state, report(TaskState::Running)).unwrap();
    let life = |state: &State| state.view().task(TASK).unwrap().life;
    let ran = life(&state).ran;
    assert!(ran.is_some() && life(&state).ended.is_none());
    step(&mut state, report(TaskState::Failed)).unwrap();
    assert_eq!((life(&state).ran, life(&state).ended_at), (ran, state.index()));
    assert!(life(&state).ended > ran);
}

#[test]
fn a_task_asked_to_stop_is_not_recorded_as_exiting_on_its_own() {
    let mut state = web();
    step(&mut state, TaskStep::Assign(NODE, Vec::new(), GenericGrant::new())).unwrap();
    step(&mut state, report(TaskState::Running)).unwrap();
    step(&mut state, TaskStep::Desire(DesiredState::Shutdown)).unwrap();
    step(&mut state, report(TaskState::Failed)).unwrap();
    assert_eq!(state.view().task(TASK).unwrap().life.ended, None);
}

#[test]
fn a_generic_resource_instance_is_exclusive_until_its_task_terminates() {
    let mut state = web();
    for number in 2..=3 {
        let version = state.view().service(SERVICE).unwrap().spec_version;
        apply(&mut state, Change::Create(Object::Task(task(number, 7, version, 1)))).unwrap();
    }
    let grant = |names: &[&str]| GenericGrant::from([("gpu".to_owned(), names.iter().map(|name| (*name).to_owned()).collect())]);
    let assign = |state: &mut State, number: u128, node: u128, names: &[&str]| {
        apply(state, Change::Task(TaskId::from_bits(number), TaskStep::Assign(NodeId::from_bits(node), Vec::new(), grant(names))))
    };
    assert!(is_refused(&assign(&mut state, 100, 1, &["a", "a"])), "listed twice");
    assert_eq!(assign(&mut state, 100, 1, &["a", "b"]), Ok(()));
    assert!(is_refused(&assign(&mut state, 2, 1, &["b"])), "it is in use");
    assert_eq!(assign(&mut state, 2, 1, &["c"]), Ok(()));
    let in_use = |state: &State| -> Vec<String> {
        let view = state.view();
        let kinds = view.generic_in_use().flat_map(|(_, instances)| instances.iter());
        kinds.flat_map(|(kind, names)| names.keys().map(move |name| format!("{kind}={name}"))).collect()
    };
    assert_eq!(in_use(&state), ["gpu=a", "gpu=b", "gpu=c"]);
    step(&mut state, report(TaskState::Failed)).unwrap();
    assert_eq!(in_use(&state), ["gpu=c"]);
    assert_eq!(assign(&mut state, 3, 1, &["b"]), Ok(()), "the first task has ended");
    assert_eq!(state.check(), Vec::<String>::new());
    assert_eq!(State::decode(&state.encode()).map(|state| in_use(&state)).unwrap(), ["gpu=b", "gpu=c"]);
}

/// A job's progress must not be lost, because the tasks that it was counted from may have been
/// removed.
#[test]
fn job_progress_never_regresses() {
    let mut state = web();
    let mut at = |iteration, slots: &[u64], ended: bool| {
        let mut settled = SlotRanges::default();
        slots.iter().for_each(|slot| settled.insert(*slot));
        let job = JobStatus { iteration, settled, ended: ended.then_some(Timestamp(9)), ..JobStatus::default() };
        apply(&mut state, Change::Service(SERVICE, ServiceStep::Job(job)))
    };
    assert_eq!(at(1, &[1], false), Ok(()));
    assert_eq!(at(1, &[1, 2], false), Ok(()));
    assert!(is_refused(&at(1, &[1], false)));
    assert_eq!(at(1, &[1, 2], true), Ok(()));
    assert!(is_refused(&at(1, &[1, 2, 3], false)));
    assert_eq!(at(2, &[], false), Ok(()));
    assert!(is_refused(&at(1, &[1, 2, 3], true)));
}

#[test]
fn a_node_has_the_image_of_a_ready_task_until_the_task_is_removed() {
    let (pinned, same) = (format!("web:1@sha256:{}", "ab".repeat(32)), format!("other@sha256:{}", "ab".repeat(32)));
    let mut state = web();
    let mut service = Service::clone(state.view().service(SERVICE).unwrap());
    let expect = service.meta.version;
    std::sync::Arc::make_mut(&mut service.spec).task.container.image = pinned.clone();
    apply(&mut state, Change::Update { object: Object::Service(service.into()), expect }).unwrap();
    let version = state.view().service(SERVICE).unwrap().spec_version;
    let one = task(77, 0, version, 2);
    let id = one.id;
    apply(&mut state, Change::Create(Object::Task(std::sync::Arc::new(Task { service: SERVICE, ..Task::clone(&one) })))).unwrap();
    apply(&mut state, Change::Task(id, TaskStep::Assign(NODE, Vec::new(), GenericGrant::new()))).unwrap();
    let known = |state: &State| (state.view().nodes_with_image(&same).collect::<Vec<_>>(), state.check());
    let none = (Vec::new(), Vec::new());
    assert_eq!(known(&state), none, "the task has not pulled the image yet");
    apply(&mut state, Change::Task(id, report(TaskState::Running))).unwrap();
    assert_eq!(known(&state), (vec![NODE], Vec::new()), "the digest matches regardless of the name");
    assert_eq!(state.view().nodes_with_image("web:1").count(), 0, "a tag may resolve differently on each node");
    apply(&mut state, Change::Task(id, report(TaskState::Failed))).unwrap();
    assert_eq!(known(&state).0, [NODE]);
    assert_eq!(State::decode(&state.encode()).unwrap().view().nodes_with_image(&pinned).count(), 1);
    apply(&mut state, Change::Remove { key: ObjectKey::Task(id), expect: None }).unwrap();
    assert_eq!(known(&state), none);
}
