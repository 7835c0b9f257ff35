//! Tests of which node holds which secrets and configs, and of template expansion.

use std::collections::BTreeSet;
use std::sync::Arc;

use cluster_state::State;
use cluster_types::*;

use super::{affected_node, for_node};
use crate::nodes::assignment;
use crate::samples::{WEB, add_node, add_service, add_task, apply, node_id, spec, task_id};

const DB: NamedId = NamedId::from_bits(500);
const CONF: NamedId = NamedId::from_bits(501);

fn add_value(state: &mut State, id: NamedId, name: &str, kind: FileKind, is_template: bool, text: &str) {
    let content = NamedContent::Value(VersionedFile { kind, is_template, versions: Vec::new() });
    let (labels, author) = Default::default();
    let named = Named { meta: Meta::default(), id, name: name.to_owned(), labels, author, content };
    apply(state, 0, [Change::Create(Object::Named(std::sync::Arc::new(named))), write(id, 1, text)]);
}

fn write(id: NamedId, number: u64, text: &str) -> Change {
    Change::Named(id, NamedStep::Write { number, author: Author::default(), data: text.as_bytes().to_vec().into() })
}

fn mount(object: NamedId, name: &str, kind: FileKind) -> FileMount {
    FileMount { kind, object, name: name.to_owned(), number: 1, target: format!("/run/{name}"), uid: 0, gid: 0, mode: 0o400, fills: false }
}

/// Returns the files sent to a node: the version, the task if the file is specific to one, and the
/// content.
fn sent_files(state: &State, node: u64) -> Vec<(u64, Option<TaskId>, String)> {
    let view = state.view();
    let assignments = assignment::for_node(&view, node_id(node), &BTreeSet::new());
    let text = |value: &FileContent| String::from_utf8(value.data.bytes().to_vec()).unwrap();
    for_node(&view, node_id(node), &assignments, &[].into()).values().map(|value| (value.key.number, value.key.task, text(value))).collect()
}

/// Creates a service with a secret and a template that includes it. Node 1 has a task in the given
/// state, and node 2 has none.
fn cluster(reached: TaskState, desired: DesiredState) -> State {
    let mut state = State::default();
    add_node(&mut state, 1, NodeState::Ready, 0);
    add_node(&mut state, 2, NodeState::Ready, 0);
    add_value(&mut state, DB, "db", FileKind::Secret, false, "{{.Task.Slot}}");
    add_value(&mut state, CONF, "conf", FileKind::Config, true, r#"{{.Task.Slot}} {{secret "db"}} {{env "A"}} {{range}}"#);
    let mut spec = spec();
    spec.task.container.values = vec![mount(DB, "db", FileKind::Secret), mount(CONF, "conf", FileKind::Config)];
    spec.task.container.env = vec!["A=on {{.Service.Name}}".to_owned()];
    add_service(&mut state, spec);
    add_task(&mut state, 1, 3, Some(1), reached, desired);
    state
}

#[test]
fn a_node_is_sent_secrets_and_configs_only_until_its_tasks_run() {
    let templated = (1, Some(task_id(1)), "3 {{.Task.Slot}} on web {{range}}".to_owned());
    let both = vec![(1, None, "{{.Task.Slot}}".to_owned()), templated];
    let state = cluster(TaskState::Assigned, DesiredState::Running);
    assert_eq!(sent_files(&state, 1), both, "a secret's content is never expanded");
    assert_eq!(sent_files(&state, 2), []);
    for (reached, desired) in [
        (TaskState::Running, DesiredState::Running),
        (TaskState::Failed, DesiredState::Shutdown),
        (TaskState::Assigned, DesiredState::Shutdown),
    ] {
        assert_eq!(sent_files(&cluster(reached, desired), 1), [], "{reached} {desired}");
    }
}

#[test]
fn a_running_or_failed_task_report_marks_its_node_as_affected() {
    for (reached, node) in [(TaskState::Preparing, None), (TaskState::Running, Some(node_id(1))), (TaskState::Failed, Some(node_id(1)))] {
        let mut state = cluster(TaskState::Assigned, DesiredState::Running);
        let report = Change::Task(task_id(1), TaskStep::report(node_id(1), reached, Timestamp(0), "", None));
        let entry = Entry { request: RequestId::from_bits(9), at: Timestamp(0), mode: EntryMode::Each, changes: vec![report] };
        let events = state.apply(state.index().0 + 1, &entry).events;
        assert_eq!(affected_node(&events[0], &state.view()), node, "{reached}");
    }
}

#[test]
fn a_version_is_retained_while_a_spec_references_it() {
    let mut state = cluster(TaskState::Assigned, DesiredState::Running);
    apply(&mut state, 0, [write(DB, 2, "two"), write(DB, 3, "three"), write(DB, 4, "four")]);
    let kept = |state: &State| {
        let named = Arc::clone(state.view().named(DB).unwrap());
        named.content.values().unwrap().versions.iter().map(|value| value.number).collect::<Vec<_>>()
    };
    assert_eq!(kept(&state), [1, 3, 4], "the one in use, the one before, the newest");
    assert_eq!(sent_files(&state, 1)[0].2, "{{.Task.Slot}}");
    apply(&mut state, 0, [Change::Service(WEB, ServiceStep::Renew { object: DB, number: 4, author: Author::default() })]);
    let service = state.view().service(WEB).cloned().unwrap();
    assert_eq!((service.spec.task.container.values[0].number, service.history.len()), (4, 2));
    let remove = Change::Remove { key: ObjectKey::Named(DB), expect: None };
    let entry = Entry { request: RequestId::from_bits(9), at: Timestamp(0), mode: EntryMode::Each, changes: vec![remove] };
    let refused = state.apply(state.index().0 + 1, &entry).outcomes[0].clone().unwrap_err();
    assert!(refused.to_string().contains("in use by service web"), "{refused}");
}
