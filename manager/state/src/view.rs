//! An immutable view of the state at one log index. Views are cheap to create, clone and keep,
//! because they share all data that has not changed since.

use std::net::Ipv4Addr;
use std::ops::Bound;
use std::sync::Arc;

use cluster_types::{
    Cause, Cluster, FormatVersion, Named, NamedId, NamedKind, Network, NetworkId, Node, NodeId, NodeState, Protocol, Rejection, RequestId,
    Service, ServiceId, ServiceSpec, StateVersion, Subnet, Task, TaskId, TaskState, TaskStatus, Timestamp, Version,
};

use crate::{AddressHolder, Instances, NodeUsage, State};

/// The state at [`View::index`]. All iteration order is deterministic.
#[derive(Debug, Clone, Default)]
pub struct View {
    state: State,
}

impl View {
    pub(crate) fn new(state: State) -> Self {
        Self { state }
    }

    /// Returns the log index of the last entry included in the view.
    #[must_use]
    pub fn index(&self) -> Version {
        self.state.index
    }

    /// Returns the timestamp that the leader gave the last entry included in the view.
    #[must_use]
    pub fn time(&self) -> Timestamp {
        self.state.time
    }

    /// Returns the cluster object, or `None` before `init`.
    #[must_use]
    pub fn cluster(&self) -> Option<&Arc<Cluster>> {
        self.state.clusters.rows().next()
    }

    /// Returns the node with the given id.
    #[must_use]
    pub fn node(&self, id: NodeId) -> Option<&Arc<Node>> {
        self.state.nodes.get(id)
    }

    /// Returns whether a node was removed. This is recorded for as long as one of its certificates
    /// may be valid.
    #[must_use]
    pub fn was_removed(&self, id: NodeId) -> bool {
        self.state.departed.contains(id) && self.node(id).is_none()
    }

    /// Returns the state version, which orders all states of the cluster. It consists of the
    /// incarnation, which each disaster recovery increments, and the Raft log index.
    #[must_use]
    pub fn state_version(&self) -> StateVersion {
        StateVersion { incarnation: self.cluster().map_or(0, |cluster| cluster.incarnation), index: self.index() }
    }

    /// Returns all nodes, ordered by id.
    pub fn nodes(&self) -> impl Iterator<Item = &Arc<Node>> {
        self.state.nodes.rows()
    }

    /// Returns the nodes that are marked down, ordered by id.
    pub fn nodes_down(&self) -> impl Iterator<Item = NodeId> {
        self.state.nodes.index().down()
    }

    /// Returns whether a node's availability is drain.
    #[must_use]
    pub fn is_drained(&self, node: NodeId) -> bool {
        self.state.nodes.index().is_drained(node)
    }

    /// Returns the number of nodes.
    #[must_use]
    pub fn node_count(&self) -> usize {
        self.state.nodes.len()
    }

    /// Returns the nodes with a hostname, ordered by id. Hostnames need not be unique.
    pub fn nodes_by_hostname(&self, hostname: &str) -> impl Iterator<Item = &Arc<Node>> {
        self.state.nodes.index().get(hostname).filter_map(|id| self.node(id))
    }

    /// Returns the nodes whose id starts with `prefix`.
    pub fn nodes_by_prefix(&self, prefix: &str) -> impl Iterator<Item = &Arc<Node>> {
        NodeId::with_prefix(prefix).into_iter().flat_map(|ids| self.state.nodes.range(ids))
    }

    /// Returns the service with the given id.
    #[must_use]
    pub fn service(&self, id: ServiceId) -> Option<&Arc<Service>> {
        self.state.services.get(id)
    }

    /// Returns all services, ordered by id.
    pub fn services(&self) -> impl Iterator<Item = &Arc<Service>> {
        self.state.services.rows()
    }

    /// Returns the number of services.
    #[must_use]
    pub fn service_count(&self) -> usize {
        self.state.services.len()
    }

    /// Returns the service with the given name.
    #[must_use]
    pub fn service_by_name(&self, name: &str) -> Option<&Arc<Service>> {
        self.state.services.index().get(name).and_then(|id| self.service(id))
    }

    /// Returns the services whose id starts with `prefix`.
    pub fn services_by_prefix(&self, prefix: &str) -> impl Iterator<Item = &Arc<Service>> {
        ServiceId::with_prefix(prefix).into_iter().flat_map(|ids| self.state.services.range(ids))
    }

    /// Returns the task with the given id.
    #[must_use]
    pub fn task(&self, id: TaskId) -> Option<&Arc<Task>> {
        self.state.tasks.get(id)
    }

    /// Returns a task as it should be shown to users. If the task is waiting for a node, its status
    /// includes the reason, even if that reason is stored on the service. If its node is down, it says so.
    #[must_use]
    pub fn with_pending_reason(&self, task: &Arc<Task>) -> Arc<Task> {
        if let Some(node) = task.node.filter(|_| task.holds_resources()).and_then(|node| self.node(node))
            && node.status.state == NodeState::Down
        {
            let volume = self.pinning_volume(task).map(|(volume, _)| format!(" and has volume {volume}")).unwrap_or_default();
            let error = task.should_run().then(|| format!("waiting for {}, which is down{volume}", node.description.hostname));
            let status = TaskStatus { error, cause: Some(Cause::NodeDown), ..task.status.clone() };
            return Arc::new(Task { status, ..Task::clone(task) });
        }
        let service = self.service(task.service);
        let Some(unplaced) = service.and_then(|service| service.unschedulable_reason(task)) else { return Arc::clone(task) };
        let (error, message) = (Some(unplaced.reason.clone()), "waits for a node".to_owned());
        let cause = Some(unplaced.cause.clone());
        let status = TaskStatus { state: TaskState::Pending, at: unplaced.since, message, error, cause, ..TaskStatus::default() };
        Arc::new(Task { status, ..Task::clone(task) })
    }

    /// Returns the name of the volume that pins an assigned task to its node, and that node.
    #[must_use]
    pub fn pinning_volume(&self, task: &Task) -> Option<(&str, &Arc<Node>)> {
        let node = task.node.filter(|_| !task.volumes.is_empty() && task.should_run() && task.holds_resources())?;
        Some((self.state.volume_on(&task.volumes, node)?, self.node(node)?))
    }

    /// Returns all tasks, ordered by id.
    pub fn tasks(&self) -> impl Iterator<Item = &Arc<Task>> {
        self.state.tasks.rows()
    }

    /// Returns the number of tasks, including terminated ones.
    #[must_use]
    pub fn task_count(&self) -> usize {
        self.state.tasks.len()
    }

    /// Returns the tasks whose id starts with `prefix`.
    pub fn tasks_by_prefix(&self, prefix: &str) -> impl Iterator<Item = &Arc<Task>> {
        TaskId::with_prefix(prefix).into_iter().flat_map(|ids| self.state.tasks.range(ids))
    }

    /// Returns the tasks of a service, including terminated ones, ordered by slot and then by id.
    /// The service itself may have been removed.
    pub fn tasks_of_service(&self, service: ServiceId) -> impl Iterator<Item = &Arc<Task>> {
        self.state.tasks.index().of_service(service)
    }

    /// Returns the tasks in one slot, including terminated ones, ordered by id. All tasks of a
    /// global service are in slot 0.
    pub fn tasks_of_slot(&self, service: ServiceId, slot: u64) -> impl Iterator<Item = &Arc<Task>> {
        self.state.tasks.index().of_slot(service, slot)
    }

    /// Returns the tasks that share another task's network, including terminated ones, ordered by
    /// id.
    pub fn sidecars(&self) -> impl Iterator<Item = &Arc<Task>> {
        self.state.tasks.index().sidecars().filter_map(|id| self.task(id))
    }

    /// Returns the tasks on a node, including terminated ones, ordered by id.
    pub fn tasks_on_node(&self, node: NodeId) -> impl Iterator<Item = &Arc<Task>> {
        self.state.tasks.index().on_node(node).filter_map(|id| self.task(id))
    }

    /// Returns the network with the given id.
    #[must_use]
    pub fn network(&self, id: NetworkId) -> Option<&Arc<Network>> {
        self.state.networks.get(id)
    }

    /// Returns all networks, ordered by id.
    pub fn networks(&self) -> impl Iterator<Item = &Arc<Network>> {
        self.state.networks.rows()
    }

    /// Returns the network with the given name.
    #[must_use]
    pub fn network_by_name(&self, name: &str) -> Option<&Arc<Network>> {
        self.state.networks.index().get(&name.to_owned()).and_then(|id| self.network(id))
    }

    /// Returns the networks whose id starts with `prefix`.
    pub fn networks_by_prefix(&self, prefix: &str) -> impl Iterator<Item = &Arc<Network>> {
        NetworkId::with_prefix(prefix).into_iter().flat_map(|ids| self.state.networks.range(ids))
    }

    /// Returns the named object with the given id.
    #[must_use]
    pub fn named(&self, id: NamedId) -> Option<&Arc<Named>> {
        self.state.named.get(id)
    }

    /// Returns the named objects of a kind whose names sort after `after`, ordered by name.
    pub fn named_of<'v>(&'v self, kind: NamedKind, after: &str) -> impl Iterator<Item = &'v Arc<Named>> + use<'v> {
        let names = (Bound::Excluded((kind, after.to_owned())), Bound::Unbounded);
        let ids = self.state.named.index().range(names);
        ids.filter_map(|id| self.named(id)).take_while(move |named| named.content.kind() == kind)
    }

    /// Returns the named object with the given kind and name.
    #[must_use]
    pub fn named_by_name(&self, kind: NamedKind, name: &str) -> Option<&Arc<Named>> {
        self.state.named.index().get(&(kind, name.to_owned())).and_then(|id| self.named(id))
    }

    /// Returns the named objects of a kind whose id starts with `prefix`.
    pub fn named_by_prefix(&self, kind: NamedKind, prefix: &str) -> impl Iterator<Item = &Arc<Named>> {
        let ids = NamedId::with_prefix(prefix).into_iter().flat_map(|ids| self.state.named.range(ids));
        ids.filter(move |named| named.content.kind() == kind)
    }

    /// Returns the volumes with a name: either a single volume, or one per node for a per-node
    /// volume.
    pub fn volumes_named(&self, name: &str) -> impl Iterator<Item = &Arc<Named>> {
        let own = self.state.volumes_of_nodes(name).filter_map(|id| self.named(id));
        self.named_by_name(NamedKind::Volume, name).into_iter().chain(own)
    }

    /// Returns whether one of a task's volumes is being moved to another node.
    #[must_use]
    pub fn has_moving_volume(&self, task: &Task) -> bool {
        task.volumes.iter().any(|volume| self.state.is_moving(*volume) || self.state.is_held(*volume))
    }

    /// Returns the sets of volumes with a standby, including those that have ended.
    pub fn standby_sets(&self) -> impl Iterator<Item = (&Arc<Named>, &cluster_types::standby::StandbySet)> {
        self.state.standby_sets()
    }

    /// Returns whether no task may use a volume, because the directories of its set are being replaced.
    #[must_use]
    pub fn is_held(&self, volume: NamedId) -> bool {
        self.state.is_held(volume)
    }

    /// Returns whether the directory `name` on a node still holds data that a restore replaced.
    #[must_use]
    pub fn has_replaced_data(&self, name: &str, node: NodeId) -> bool {
        self.state.has_replaced_data(name, node)
    }

    /// Returns whether the last move of one of a task's volumes was canceled.
    #[must_use]
    pub fn has_canceled_volume_move(&self, task: &Task) -> bool {
        task.volumes.iter().any(|volume| self.state.is_move_canceled(*volume))
    }

    /// Returns a task that uses a volume and either should be running or may still be running.
    #[must_use]
    pub fn volume_user(&self, volume: NamedId) -> Option<&Task> {
        self.state.volume_user(volume)
    }

    /// Returns the format of the cluster. It is older than this binary's until an upgraded manager has led.
    #[must_use]
    pub fn format(&self) -> FormatVersion {
        self.state.format.unwrap_or_default()
    }

    /// Returns the services whose current spec attaches to a network, ordered by id.
    pub fn services_in_network(&self, network: NetworkId) -> impl Iterator<Item = &Arc<Service>> {
        self.state.services.index().in_network(network).filter_map(|id| self.service(id))
    }

    /// Returns the service that publishes an ingress port.
    #[must_use]
    pub fn service_publishing(&self, port: u16, protocol: Protocol) -> Option<&Arc<Service>> {
        self.state.services.index().publishing(port, protocol).and_then(|id| self.service(id))
    }

    /// Returns the overlay node numbers in use, in order.
    pub fn node_numbers(&self) -> impl Iterator<Item = u16> {
        self.state.nodes.index().numbers()
    }

    /// Returns the holder of an address: a service, or an assigned task that has not terminated.
    #[must_use]
    pub fn address_holder(&self, address: Ipv4Addr) -> Option<AddressHolder> {
        self.state.addresses.get(address)
    }

    /// Returns the addresses in use in a subnet, in order.
    pub fn addresses_within(&self, subnet: Subnet) -> impl Iterator<Item = (Ipv4Addr, AddressHolder)> {
        self.state.addresses.within(subnet)
    }

    /// Returns the resource usage of each node that has active tasks, ordered by node id.
    pub fn node_usage(&self) -> impl Iterator<Item = (NodeId, NodeUsage)> {
        self.state.loads.iter()
    }

    /// Returns the nodes that have an image, as inferred from their current and past tasks, ordered
    /// by id. The image must be pinned to a digest.
    pub fn nodes_with_image(&self, image: &str) -> impl Iterator<Item = NodeId> {
        self.state.stock.nodes_with(image)
    }

    /// Returns the distinct host ports that tasks use on each node, ordered by node.
    pub fn host_ports_in_use(&self) -> impl Iterator<Item = (NodeId, (u16, Protocol))> {
        self.state.loads.ports()
    }

    /// Returns the generic resource instances in use on each node, ordered by node id. Nodes with
    /// none are omitted.
    pub fn generic_in_use(&self) -> impl Iterator<Item = (NodeId, &Arc<Instances>)> {
        self.state.generics.in_use()
    }

    /// Returns a private, mutable copy of the state for trying out changes. This is cheap, because
    /// unchanged data is shared.
    #[must_use]
    pub fn fork(&self) -> State {
        self.state.clone()
    }

    /// Returns the distinct services that have tasks, ordered by id. This includes removed services
    /// whose tasks still exist.
    pub fn services_of_tasks(&self) -> impl Iterator<Item = ServiceId> {
        self.state.tasks.index().services()
    }

    /// Returns the distinct nodes that tasks refer to, ordered by id. This includes removed nodes
    /// whose tasks still exist.
    pub fn nodes_of_tasks(&self) -> impl Iterator<Item = NodeId> {
        self.state.tasks.index().nodes()
    }

    /// Returns the result of each change in an atomic request, if the request is still in the
    /// deduplication cache.
    #[must_use]
    pub fn request(&self, request: RequestId) -> Option<&[Result<(), Rejection>]> {
        self.state.requests.get(request).map(Vec::as_slice)
    }

    /// Returns a version of a service's spec, if it is in the service's history or a task was
    /// created from it.
    #[must_use]
    pub fn spec(&self, service: ServiceId, version: Version) -> Option<&Arc<ServiceSpec>> {
        self.state.revisions.get(service, version)
    }

    /// Returns all stored specs: current specs, those of revisions and releases, and those of existing tasks.
    pub fn specs(&self) -> impl Iterator<Item = &Arc<ServiceSpec>> {
        self.state.revisions.iter().map(|(_, revision)| &revision.spec).chain(self.state.releases().flat_map(|release| release.specs()))
    }

    /// Returns the spec that a task was created from. It always exists for a task in this view.
    #[must_use]
    pub fn spec_of(&self, task: &Task) -> Option<&Arc<ServiceSpec>> {
        self.spec(task.service, task.spec_version)
    }
}
