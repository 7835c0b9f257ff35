//! Views of cluster objects as a manager returns them: the stored object plus the data that the
//! leader derives for it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cluster_api::{FieldError, pb};
use cluster_types::{
    HealthState, Named, Network, Node, PublishMode, PublishedPort, Service, ServiceCounts, ServiceMode, ServiceState, Task, TaskId,
    TaskState, TokenRecord, Version,
};

/// A node.
#[derive(Debug, Clone, PartialEq)]
pub struct NodeView {
    /// The stored node.
    pub node: Node,
    /// Whether the node is the leader.
    pub leader: bool,
    /// Whether the node is a reachable manager.
    pub reachable: bool,
    /// Whether the node is the host that the client is connected to.
    pub is_self: bool,
}

/// A service and its task counts.
#[derive(Debug, Clone, PartialEq)]
pub struct ServiceView {
    /// The stored service.
    pub service: Service,
    /// The number of running tasks.
    pub running: u64,
    /// The desired number of tasks, as counted by the leader.
    pub wanted: u64,
    /// The number of updated tasks that are serving.
    pub updated: u64,
    /// For a job, the number of tasks that completed in its last run and the number that had to
    /// complete.
    pub completions: (u64, u64),
    /// The image of each revision.
    pub images: BTreeMap<Version, String>,
    /// Warnings about ingress ports that are not open on some host, and about network failures on
    /// the nodes that run the service's tasks.
    pub conflicts: Vec<String>,
    /// Whether the service has tasks on a node with a network failure.
    pub has_failing_node: bool,
    /// The state, if the service comes from a listing.
    pub reported_state: Option<ServiceState>,
    /// The result of the diagnosis, if the service was listed for display and the managers can make one.
    pub health: Option<pb::ServiceHealth>,
}

/// A task with the names of its service and node.
#[derive(Debug, Clone, PartialEq)]
pub struct TaskView {
    /// The stored task.
    pub task: Task,
    /// The service's name.
    pub service_name: String,
    /// The node's hostname, or empty if the task is not assigned yet.
    pub node_hostname: String,
    /// The image in the task's template.
    pub image: String,
    /// The published ports in the task's template.
    pub ports: Vec<PublishedPort>,
    /// Whether all its target ports are closed. Only [`TaskView::mark_unreachable`] sets it.
    pub is_unreachable: bool,
}

/// A network and its address usage.
#[derive(Debug, Clone, PartialEq)]
pub struct NetworkView {
    /// The stored network.
    pub network: Network,
    /// The number of allocated addresses.
    pub used: u64,
    /// The number of free addresses.
    pub free: u64,
    /// The names of the attached services.
    pub services: Vec<String>,
    /// The address blocks, ordered by block number.
    pub blocks: Vec<BlockView>,
}

/// An access token, without its secret.
#[derive(Debug, Clone, PartialEq)]
pub struct TokenView {
    /// The ID and name.
    pub named: Named,
    /// The token's role and expiry.
    pub permit: TokenRecord,
}

/// An address block of a network and its usage.
#[derive(Debug, Clone, PartialEq)]
pub struct BlockView {
    /// The block's subnet.
    pub subnet: String,
    /// The ID of the owning node, or empty for a block of service VIPs.
    pub node: String,
    /// The hostname of the owning node.
    pub node_hostname: String,
    /// The number of allocated addresses.
    pub used: u64,
}

impl TryFrom<pb::Node> for NodeView {
    type Error = FieldError;

    fn try_from(node: pb::Node) -> Result<Self, FieldError> {
        let (leader, reachable) = (node.leader, node.reachable);
        Ok(Self { node: node.try_into()?, leader, reachable, is_self: false })
    }
}

impl TryFrom<pb::Service> for ServiceView {
    type Error = FieldError;

    fn try_from(mut service: pb::Service) -> Result<Self, FieldError> {
        let (running, wanted, updated) = (service.running, service.wanted, service.updated);
        let conflicts = std::mem::take(&mut service.port_conflicts);
        let progress = service.progress.take().unwrap_or_default();
        let image = |revision: &mut pb::Revision| (Version(revision.spec_version), std::mem::take(&mut revision.image));
        let images = service.history.iter_mut().map(image).collect();
        let reported_state = service.state.and_then(|state| pb::ServiceState::try_from(state).ok()).map(Into::into);
        let (health, has_failing_node) = (service.health.take(), service.has_failing_node);
        let service = Service::try_from(service)?;
        let completions = service.completions(progress.completed, progress.wanted);
        Ok(Self { service, running, wanted, updated, completions, images, conflicts, has_failing_node, reported_state, health })
    }
}

impl TryFrom<pb::Network> for NetworkView {
    type Error = FieldError;

    fn try_from(mut network: pb::Network) -> Result<Self, FieldError> {
        let (used, free, services) = (network.used, network.free, std::mem::take(&mut network.services));
        let block = |block: &pb::Block| BlockView {
            subnet: block.subnet.clone(),
            node: block.node.clone(),
            node_hostname: block.node_hostname.clone(),
            used: block.used,
        };
        let blocks = network.blocks.iter().map(block).collect();
        Ok(Self { network: network.try_into()?, used, free, services, blocks })
    }
}

impl TryFrom<pb::Named> for TokenView {
    type Error = FieldError;

    fn try_from(named: pb::Named) -> Result<Self, FieldError> {
        let named = Named::try_from(named)?;
        let permit = named.content.permit().cloned().ok_or_else(|| FieldError::new("content", "is not an access token"))?;
        Ok(Self { named, permit })
    }
}

impl TryFrom<pb::Task> for TaskView {
    type Error = FieldError;

    fn try_from(mut task: pb::Task) -> Result<Self, FieldError> {
        let (service_name, node_hostname) = (std::mem::take(&mut task.service_name), std::mem::take(&mut task.node_hostname));
        let image = std::mem::take(&mut task.image);
        let ports = std::mem::take(&mut task.ports).into_iter().map(TryInto::try_into).collect::<Result<_, _>>()?;
        let task = Task::try_from(task)?;
        Ok(Self { task, service_name, node_hostname, image, ports, is_unreachable: false })
    }
}

impl NodeView {
    /// Returns the node's hostname.
    pub fn name(&self) -> &str {
        &self.node.description.hostname
    }

    /// Returns `Leader`, `Reachable` or `Unreachable`, or an empty string for a worker.
    pub fn manager_status(&self) -> &'static str {
        match (&self.node.manager, self.leader, self.reachable) {
            (None, ..) => "",
            (Some(_), true, _) => "Leader",
            (Some(_), false, true) => "Reachable",
            (Some(_), false, false) => "Unreachable",
        }
    }
}

impl ServiceView {
    /// Returns the desired number of tasks: the spec's replica count, or the leader's count for
    /// global services and jobs.
    pub fn desired_tasks(&self) -> u64 {
        match self.service.spec.mode {
            ServiceMode::Replicated { replicas } => replicas,
            ServiceMode::Global | ServiceMode::ReplicatedJob { .. } | ServiceMode::GlobalJob => self.wanted,
        }
    }

    /// Returns the task counts that the service's state depends on.
    pub fn counts(&self) -> ServiceCounts {
        let has_failing_node = self.has_failing_node;
        ServiceCounts { running: self.running, desired: self.desired_tasks(), completions: self.completions, has_failing_node }
    }

    /// Returns the state that the managers reported, or computes it if they did not.
    pub fn state(&self) -> ServiceState {
        self.reported_state.unwrap_or_else(|| ServiceState::of(&self.service, self.counts()))
    }

    /// Returns the service's most important problem, with the command to run next.
    pub fn problem(&self) -> Option<String> {
        let health = self.health.as_ref().filter(|health| !health.problem.is_empty())?;
        Some(format!("{} (next: {})", health.problem.trim_end_matches('.'), health.next))
    }

    /// Returns the service's name.
    pub fn name(&self) -> &str {
        &self.service.spec.name
    }

    /// Returns problems that do not stop tasks from running: addresses or ports that could not be
    /// allocated, and hosts on which a port is not open.
    pub fn warnings(&self) -> impl Iterator<Item = &str> {
        self.service.endpoint.error.iter().chain(&self.conflicts).map(String::as_str)
    }

    /// Returns the service's spec.
    pub fn spec(&self) -> &Arc<cluster_types::ServiceSpec> {
        &self.service.spec
    }
}

impl TokenView {
    /// Returns the token's name.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.named.name
    }
}

impl NetworkView {
    /// Returns the network's name.
    pub fn name(&self) -> &str {
        &self.network.spec.name
    }
}

impl TaskView {
    /// Marks the tasks that the diagnoses of their services name as unreachable.
    pub fn mark_unreachable<'s>(tasks: &mut [Self], services: impl IntoIterator<Item = &'s ServiceView>) {
        let ids = services.into_iter().filter_map(|view| view.health.as_ref()).flat_map(|health| &health.unreachable_tasks);
        let ids: BTreeSet<TaskId> = ids.filter_map(|id| id.parse().ok()).collect();
        tasks.iter_mut().for_each(|view| view.is_unreachable = ids.contains(&view.task.id));
    }

    /// Returns the health status as `docker ps` shows it, while the container is running.
    pub fn health(&self) -> Option<&'static str> {
        let status = &self.task.status;
        let is_up = matches!(status.state, TaskState::Starting | TaskState::Running) && !status.is_unknown();
        let health = status.health.as_ref().filter(|_| is_up)?;
        Some(match health.state {
            HealthState::Starting => "starting",
            HealthState::Healthy if health.ready => "healthy",
            HealthState::Healthy => "not ready",
            HealthState::Unhealthy => "unhealthy",
        })
    }

    /// Returns why a running container serves no clients.
    pub fn obstacle(&self) -> Option<&'static str> {
        if self.task.status.is_serving() { self.is_unreachable.then_some("port closed") } else { self.health() }
    }

    /// Returns the task's error or the abnormal exit of its container, or else an empty string.
    pub fn error(&self) -> String {
        self.task.error().unwrap_or_default()
    }

    /// Returns the task's name: `web.3`, or `web.<node id>` for a global service.
    pub fn name(&self) -> String {
        self.task.name(&self.service_name)
    }

    /// Returns the task's host-mode ports: the bound ports if they are known, otherwise the
    /// requested ones. Ingress ports belong to the service, not to the task.
    pub fn open_ports(&self) -> Vec<PublishedPort> {
        let bound: Option<Vec<PublishedPort>> =
            self.task.status.container.as_ref().map(|container| container.ports.iter().map(|binding| binding.port).collect());
        let ports = bound.filter(|ports| !ports.is_empty()).unwrap_or_else(|| self.ports.clone());
        ports.into_iter().filter(|port| port.mode == PublishMode::Host).collect()
    }
}
