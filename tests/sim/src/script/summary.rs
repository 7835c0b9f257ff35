//! A readable summary of the state, with one line per object and no ids, and the difference between
//! two summaries.

use std::collections::BTreeMap;
use std::sync::Arc;

use cluster_decide::{drain_progress, job_progress};
use cluster_state::View;
use cluster_types::{
    Availability, DesiredState, Named, NamedContent, NamedKind, Node, NodeState, ObjectKey, Service, ServiceId, Task, TaskState, Timestamp,
};

/// One line of text for each object.
#[derive(Debug, Clone, Default)]
pub(super) struct Summary(BTreeMap<(Subject, ObjectKey), String>);

/// The subject of a line, in output order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Subject {
    Node,
    Volume,
    /// Tasks are sorted by service and slot, oldest first.
    Task(ServiceId, u64, Timestamp),
    Job,
    Update,
}

impl Summary {
    /// Summarizes the whole state.
    pub(super) fn of(view: &View) -> Self {
        let nodes = view.nodes().map(|node| ((Subject::Node, ObjectKey::Node(node.id)), describe_node(view, node)));
        let volumes = view.named_of(NamedKind::Volume, "");
        let volumes = volumes.filter_map(|named| Some(((Subject::Volume, ObjectKey::Named(named.id)), describe_volume(view, named)?)));
        let tasks = view.tasks().map(|task| ((subject(task), ObjectKey::Task(task.id)), describe_task(view, task)));
        let jobs =
            view.services().filter_map(|service| Some(((Subject::Job, ObjectKey::Service(service.id)), describe_job(view, service)?)));
        let updates =
            view.services().filter_map(|service| Some(((Subject::Update, ObjectKey::Service(service.id)), describe_update(service)?)));
        Self(nodes.chain(volumes).chain(tasks).chain(jobs).chain(updates).collect())
    }

    /// Returns the lines that are new or changed since `before`. Removed objects are not reported.
    pub(super) fn since<'a>(&'a self, before: &'a Self) -> impl Iterator<Item = &'a String> {
        self.0.iter().filter(|(key, text)| before.0.get(key) != Some(text)).map(|(_, text)| text)
    }
}

/// Returns the lines for a service's tasks that have not terminated.
pub(super) fn tasks(view: &View, service: &Service) -> Vec<String> {
    let mut tasks: Vec<&Arc<Task>> = view.tasks_of_service(service.id).collect();
    tasks.retain(|task| !task.status.state.is_terminal());
    tasks.sort_by_key(|task| subject(task));
    tasks.into_iter().map(|task| describe_task(view, task)).collect()
}

fn subject(task: &Task) -> Subject {
    Subject::Task(task.service, task.slot, task.meta.created)
}

fn describe_node(view: &View, node: &Node) -> String {
    let name = &node.description.hostname;
    match (node.status.state, node.spec.availability) {
        (NodeState::Ready, Availability::Active) => format!("{name}: ready"),
        (NodeState::Ready, Availability::Pause) => format!("{name}: paused"),
        (NodeState::Ready, Availability::Drain) => match drain_progress(view, node.id).left {
            0 => format!("{name}: drained"),
            left => format!("{name}: drains, {left} left"),
        },
        (state @ (NodeState::Down | NodeState::Disconnected | NodeState::Unknown), _) => format!("{name}: {}", state_of(state)),
    }
}

fn state_of(state: NodeState) -> &'static str {
    match state {
        NodeState::Ready => "ready",
        NodeState::Down => "down",
        NodeState::Disconnected => "disconnected",
        NodeState::Unknown => "unknown",
    }
}

fn describe_volume(view: &View, named: &Named) -> Option<String> {
    let NamedContent::Volume(volume) = &named.content else { return None };
    let node = view.node(volume.node?)?;
    Some(format!("volume {}: on {}", named.name, node.description.hostname))
}

/// Describes a task's image, and the versions of its secrets and configs.
fn describe_container(view: &View, task: &Task) -> String {
    let Some(spec) = view.spec_of(task) else { return "?".to_owned() };
    let container = &spec.task.container;
    let values: Vec<String> = container.values.iter().map(ToString::to_string).collect();
    if values.is_empty() { container.image.clone() } else { format!("{} with {}", container.image, values.join(", ")) }
}

fn describe_task(view: &View, task: &Arc<Task>) -> String {
    let task = &view.with_pending_reason(task);
    let service = view.service(task.service).map_or("?", |service| &service.spec.name);
    let name = if task.slot == 0 { service.to_owned() } else { format!("{service}.{}", task.slot) };
    let image = describe_container(view, task);
    let Some(node) = task.node.and_then(|node| view.node(node)) else {
        let why = task.status.error.as_ref().map(|why| format!(": {why}")).unwrap_or_default();
        return format!("{name}: {} {image}{why}", task.status.state);
    };
    let is_down = node.status.state == NodeState::Down;
    format!("{name} on {}: {} {image}", node.description.hostname, task_status(task, is_down))
}

/// Returns the status of a task in the terms that matter to a user who is waiting for it.
fn task_status(task: &Task, is_down: bool) -> &'static str {
    match (task.status.state, task.desired) {
        (TaskState::Shutdown, _) => "stopped",
        (state, _) if state.is_terminal() => state.as_str(),
        (_, DesiredState::Shutdown | DesiredState::Remove) if is_down => "given up",
        _ if is_down => "awaited",
        (_, DesiredState::Shutdown | DesiredState::Remove) => "stopping",
        (TaskState::Running, _) => "running",
        (_, DesiredState::Ready) if task.not_before.is_some() => "waiting to start",
        (TaskState::Ready, DesiredState::Ready) => "prepared",
        (_, DesiredState::Ready) => "preparing",
        (_, DesiredState::Running) => "starting",
    }
}

fn describe_job(view: &View, service: &Service) -> Option<String> {
    let (job, progress) = (service.job.as_ref().filter(|job| job.iteration > 0)?, job_progress(view, service)?);
    let is_over = if job.ended.is_some() { ", over" } else { "" };
    Some(format!("{}: run {}: {} of {} complete{is_over}", service.spec.name, job.iteration, progress.completed, progress.wanted))
}

fn describe_update(service: &Service) -> Option<String> {
    let update = service.update.as_ref()?;
    let detail = if update.detail().is_empty() { String::new() } else { format!(": {}", update.detail()) };
    Some(format!("{}: update {}{detail}", service.spec.name, update.state.as_str()))
}
