//! Tests for attributing a stopped task to an update.

use std::sync::Arc;

use cluster_state::State;
use cluster_types::*;

use super::*;

const HOST: NodeId = NodeId::from_bits(1);
const WEB: ServiceId = ServiceId::from_bits(2);

fn apply(state: &mut State, changes: Vec<Change>) -> Applied {
    let index = state.index().0 + 1;
    let entry = Entry { request: RequestId::from_bits(u128::from(index)), at: Timestamp(index), mode: EntryMode::Atomic, changes };
    let applied = state.apply(index, &entry);
    assert!(applied.outcomes.iter().all(Result::is_ok), "{:?}", applied.outcomes);
    applied
}

fn becomes(state: NodeState) -> Vec<Change> {
    vec![Change::Node(HOST, NodeStep::Status(NodeStatus { state, ..NodeStatus::default() }))]
}

fn task(state: &State, id: u128, slot: u64) -> Change {
    let version = state.view().service(WEB).unwrap().spec_version;
    Change::Create(Object::Task(Arc::new(Task::new(TaskId::from_bits(id), WEB, version, slot))))
}

/// Returns a state in which two replicas of an old spec run on one node.
fn outdated() -> State {
    let mut state = State::new();
    let node = Node {
        meta: Meta::default(),
        id: HOST,
        spec: NodeSpec::default(),
        description: NodeDescription::default(),
        status: NodeStatus::default(),
        manager: None,
        number: None,
        found_volumes: [].into(),
        network: NodeNetwork::default(),
    };
    let mut service = Service::new(WEB, ServiceSpec { name: "web".to_owned(), ..ServiceSpec::default() }, Author::default());
    apply(&mut state, vec![Change::Create(Object::Node(Arc::new(node))), Change::Create(Object::Service(Arc::new(service.clone())))]);
    for slot in 1..=2 {
        let (id, new) = (TaskId::from_bits(slot.into()), task(&state, slot.into(), slot));
        let runs = TaskStep::report(HOST, TaskState::Running, Timestamp(0), "", None);
        let steps = [TaskStep::Assign(HOST, Vec::new(), GenericGrant::new()), runs];
        apply(&mut state, std::iter::once(new).chain(steps.map(|step| Change::Task(id, step))).collect());
    }
    let expect = state.view().service(WEB).unwrap().meta.version;
    Arc::make_mut(&mut service.spec).task.container.image = "web:2".to_owned();
    apply(&mut state, vec![Change::Update { object: Object::Service(Arc::new(service)), expect }]);
    state
}

/// A plan replaces both replicas at once, which an update may not do. The node was down, and came
/// back before the plan was applied.
#[test]
fn tasks_on_a_node_that_was_down_during_planning_do_not_count() {
    let mut state = outdated();
    apply(&mut state, becomes(NodeState::Down));
    let lost = state.index().0;
    apply(&mut state, becomes(NodeState::Ready));
    let back = state.index().0;
    let stop = |id| Change::Task(TaskId::from_bits(id), TaskStep::Desire(DesiredState::Shutdown));
    let plan = vec![stop(1), stop(2), task(&state, 3, 1), task(&state, 4, 2)];
    let applied = apply(&mut state, plan);
    let judged = |seen| Updates::default().follow(&applied, &state.view(), seen);
    assert_eq!(judged(lost), Ok(()));
    assert!(judged(back).unwrap_err().contains("has 2 slots in progress, but the limit is 1"));
}
