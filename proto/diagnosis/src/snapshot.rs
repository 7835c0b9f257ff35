//! The input of a diagnosis: the cluster's objects at one moment, and what was measured.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cluster_types::activity::{Activity, ContainerPort};
use cluster_types::{
    Named, Node, NodeId, NodeState, Service, ServiceCounts, ServiceSpec, ServiceState, Task, TaskId, Timestamp, Version, Volume,
};

use crate::phrases::duration;
use crate::{Finding, NextStep};

/// What is known about the cluster.
#[derive(Debug, Clone, Default)]
pub struct Snapshot {
    /// The current time.
    pub now: Timestamp,
    /// The diagnosed services, the others in their stacks and all that those depend on.
    pub services: Vec<ServiceFacts>,
    /// All nodes.
    pub nodes: BTreeMap<NodeId, Arc<Node>>,
    /// The volumes. Those that can be used may be left out.
    pub volumes: Vec<VolumeFacts>,
}

/// What is known about a service.
#[derive(Debug, Clone)]
pub struct ServiceFacts {
    /// The stored service.
    pub service: Arc<Service>,
    /// The stack whose rollback would undo the service's last revision, together with the rest of its release.
    pub released_with: Option<String>,
    /// The stack whose history lists the change that the service's last rollback has undone.
    pub undone_in: Option<String>,
    /// All its tasks. Those that are pending have the scheduler's reason.
    pub tasks: Vec<Arc<Task>>,
    /// The numbers of its tasks.
    pub counts: ServiceCounts,
    /// The state of its update or its run.
    pub state: ServiceState,
    /// The number of serving tasks that have the current spec.
    pub updated: u64,
    /// The spec versions of tasks that have another template than the service.
    pub outdated: BTreeSet<Version>,
    /// Those of them that have other target ports.
    pub moved: BTreeSet<Version>,
    /// What the leader has measured, and what it knows about the routes.
    pub observed: Vec<Finding>,
    /// What the nodes have last seen inside the containers, and when.
    pub activities: BTreeMap<TaskId, (Timestamp, Arc<Activity>)>,
    /// When a container was last seen listening on each target port.
    pub served: BTreeMap<ContainerPort, Timestamp>,
}

/// What is known about a volume.
#[derive(Debug, Clone)]
pub struct VolumeFacts {
    /// The ID and the name.
    pub named: Arc<Named>,
    /// The location of the data.
    pub volume: Volume,
    /// The time of the newest backup.
    pub last_backup: Option<Timestamp>,
    /// How to get the data back, if it is out of reach and there is another copy.
    pub remedy: Option<NextStep>,
}

impl ServiceFacts {
    pub(crate) fn name(&self) -> &str {
        &self.service.spec.name
    }

    pub(crate) fn spec(&self) -> &ServiceSpec {
        &self.service.spec
    }

    pub(crate) fn tasks(&self) -> impl Iterator<Item = &Task> {
        self.tasks.iter().map(Arc::as_ref)
    }

    /// Returns the command that undoes the last update of the containers, even if other settings have changed since.
    pub(crate) fn rollback_command(&self) -> String {
        let (stored, name) = (&self.service, self.name());
        let base = stored.update.as_ref().filter(|update| !update.state.is_rollback()).map(|update| update.base);
        match (&self.released_with, stored.history.iter().rev().skip(2).find(|revision| Some(revision.spec_version) == base)) {
            (Some(stack), _) => format!("cluster rollback -p {stack}"),
            (None, Some(revision)) => format!("cluster service rollback --to {} {name}", revision.number),
            (None, None) => format!("cluster service rollback {name}"),
        }
    }

    /// Returns whether a task of this service that exits with 0 has done its work.
    pub(crate) fn may_complete(&self) -> bool {
        self.spec().mode.is_job() || self.spec().may_complete() || self.state == ServiceState::Completed
    }
}

/// Returns when a task entered its state. The managers' clock is used where it is known.
pub(crate) fn changed_at(task: &Task) -> Timestamp {
    (if task.status.state.is_terminal() { task.life.ended } else { task.life.ran }).unwrap_or(task.status.at)
}

impl Snapshot {
    /// Returns the service with a name.
    #[must_use]
    pub fn service(&self, name: &str) -> Option<&ServiceFacts> {
        self.services.iter().find(|service| service.name() == name)
    }

    /// Returns whether a task should run and is serving, on a node that is not lost.
    pub(crate) fn serves(&self, task: &Task) -> bool {
        task.should_run() && task.status.is_serving() && self.is_up(task.node)
    }

    pub(crate) fn serving<'a>(&'a self, service: &'a ServiceFacts) -> impl Iterator<Item = &'a Task> {
        service.tasks().filter(|task| self.serves(task))
    }

    /// Returns whether all replicas that serve are frozen until their next connection.
    pub(crate) fn is_frozen(&self, service: &ServiceFacts) -> bool {
        let mut serving = self.serving(service).peekable();
        serving.peek().is_some() && serving.all(|task| service.activities.get(&task.id).is_some_and(|(_, activity)| activity.is_asleep))
    }

    pub(crate) fn is_up(&self, id: Option<NodeId>) -> bool {
        self.node(id).is_some_and(|node| node.status.state != NodeState::Down)
    }

    pub(crate) fn node(&self, id: Option<NodeId>) -> Option<&Node> {
        self.nodes.get(&id?).map(Arc::as_ref)
    }

    pub(crate) fn hostname(&self, id: Option<NodeId>) -> &str {
        self.node(id).map_or("a node that was removed", |node| &node.description.hostname)
    }

    /// Returns a task's name. A task of a global service is named after its host.
    pub(crate) fn task_name(&self, service: &ServiceFacts, task: &Task) -> String {
        match (task.slot, self.node(task.node)) {
            (0, Some(node)) => format!("{}.{}", service.name(), node.description.hostname),
            (0, None) => service.name().to_owned(),
            (slot, _) => format!("{}.{slot}", service.name()),
        }
    }

    /// Prepares a stored message for use in a sentence: joins its lines, and replaces node IDs with
    /// host names.
    pub(crate) fn quote(&self, message: &str) -> String {
        let line = message.trim().trim_end_matches('.').lines().collect::<Vec<_>>().join("; ");
        let readable = |word: &str| {
            let id = word.trim_end_matches(|c: char| !c.is_ascii_alphanumeric());
            let node = id.parse().ok().and_then(|id| self.node(Some(id)));
            node.map_or_else(|| word.to_owned(), |node| word.replacen(id, &node.description.hostname, 1))
        };
        line.split_inclusive(|c: char| !c.is_ascii_alphanumeric()).map(readable).collect()
    }

    /// Formats the time that has passed since `at`.
    pub(crate) fn since(&self, at: Timestamp) -> String {
        duration(self.now.since(at))
    }

    /// Formats the time until `at`, for use after "is due".
    pub(crate) fn due(&self, at: Timestamp) -> String {
        if at > self.now { format!("in {}", duration(at.since(self.now))) } else { "now".to_owned() }
    }
}
