//! The input of a diagnosis: the cluster's objects at one moment, and the results of the checks.

use std::collections::{BTreeMap, BTreeSet};

use cluster_types::{Node, NodeId, NodeState, ServiceId, Task, Timestamp};

use super::phrases::duration;
use super::sockets::PortProbe;
use crate::{NodeView, ServiceView, TaskView, VolumeView};

/// What is known about the cluster. The diagnosis does not report on the parts that are empty.
#[derive(Debug, Clone, Default)]
pub struct Snapshot {
    /// The current time.
    pub now: Timestamp,
    /// All services.
    pub services: Vec<ServiceView>,
    /// All nodes.
    pub nodes: BTreeMap<NodeId, NodeView>,
    /// All volumes.
    pub volumes: Vec<VolumeView>,
    /// The tasks of the diagnosed service and of the services that it waits for.
    pub tasks: BTreeMap<ServiceId, Vec<TaskView>>,
    /// The managers' status line for each route of the diagnosed service, as in `Control/Explain`.
    pub route_status: Vec<String>,
    /// A line for each replica of the diagnosed service that a router has ejected.
    pub ejections: BTreeSet<String>,
    /// The results of checking the target ports of the diagnosed service.
    pub(super) probes: Vec<PortProbe>,
}

impl Snapshot {
    pub(super) fn service(&self, name: &str) -> Option<&ServiceView> {
        self.services.iter().find(|service| service.name() == name)
    }

    pub(super) fn tasks_of(&self, service: &ServiceView) -> impl Iterator<Item = &Task> {
        self.tasks.get(&service.service.id).into_iter().flatten().map(|view| &view.task)
    }

    /// Returns the tasks that should run and are serving, on nodes that are not lost.
    pub(super) fn serving(&self, service: &ServiceView) -> impl Iterator<Item = &Task> {
        let is_reachable = |task: &Task| self.node(task.node).is_some_and(|node| node.status.state != NodeState::Down);
        self.tasks_of(service).filter(move |task| task.should_run() && task.status.is_serving() && is_reachable(task))
    }

    pub(super) fn node(&self, id: Option<NodeId>) -> Option<&Node> {
        self.nodes.get(&id?).map(|view| &view.node)
    }

    pub(super) fn hostname(&self, id: Option<NodeId>) -> &str {
        self.node(id).map_or("a node that was removed", |node| &node.description.hostname)
    }

    /// Returns a task's name. A task of a global service is named after its host.
    pub(super) fn task_name(&self, service: &ServiceView, task: &Task) -> String {
        match (task.slot, self.node(task.node)) {
            (0, Some(node)) => format!("{}.{}", service.name(), node.description.hostname),
            (0, None) => service.name().to_owned(),
            (slot, _) => format!("{}.{slot}", service.name()),
        }
    }

    /// Prepares a stored message for use in a sentence: joins its lines, and replaces node IDs with
    /// host names.
    pub(super) fn quote(&self, message: &str) -> String {
        let line = message.trim().trim_end_matches('.').lines().collect::<Vec<_>>().join("; ");
        let readable = |word: &str| {
            let id = word.trim_end_matches(|c: char| !c.is_ascii_alphanumeric());
            let node = id.parse().ok().and_then(|id| self.node(Some(id)));
            node.map_or_else(|| word.to_owned(), |node| word.replacen(id, &node.description.hostname, 1))
        };
        line.split_inclusive(|c: char| !c.is_ascii_alphanumeric()).map(readable).collect()
    }

    /// Formats the time that has passed since `at`.
    pub(super) fn since(&self, at: Timestamp) -> String {
        duration(self.now.since(at))
    }

    /// Formats the time until `at`, for use after "is due".
    pub(super) fn due(&self, at: Timestamp) -> String {
        if at > self.now { format!("in {}", duration(at.since(self.now))) } else { "now".to_owned() }
    }
}
