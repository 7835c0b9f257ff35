//! An immutable look at the state, as of one log index. Cheap to take, to clone and to keep: it shares what has not changed since.

use std::net::Ipv4Addr;
use std::ops::Bound;
use std::sync::Arc;

use cluster_types::{
    Cluster, Edition, Format, Named, NamedId, NamedKind, Network, NetworkId, Node, NodeId, NodeState, Protocol, Rejection, RequestId,
    Service, ServiceId, ServiceSpec, Subnet, Task, TaskId, TaskState, TaskStatus, Timestamp, Version,
};

use crate::{Holder, Instances, Load, State};

/// The state as it was at [`View::index`]. All iteration is in a fixed order.
#[derive(Debug, Clone, Default)]
pub struct View {
    state: State,
}

impl View {
    pub(crate) fn of(state: State) -> Self {
        Self { state }
    }

    /// Log index of the last entry that it shows.
    #[must_use]
    pub fn index(&self) -> Version {
        self.state.index
    }

    /// The stamp of that entry: the time that its leader counted on.
    #[must_use]
    pub fn time(&self) -> Timestamp {
        self.state.time
    }

    /// The cluster; none before `init`.
    #[must_use]
    pub fn cluster(&self) -> Option<&Arc<Cluster>> {
        self.state.clusters.rows().next()
    }

    /// A node by its id.
    #[must_use]
    pub fn node(&self, id: NodeId) -> Option<&Arc<Node>> {
        self.state.nodes.get(id)
    }

    /// Whether a node was removed, as long as a certificate of its may hold.
    #[must_use]
    pub fn was_removed(&self, id: NodeId) -> bool {
        self.state.departed.has(id) && self.node(id).is_none()
    }

    /// The state's number among all states of the cluster.
    #[must_use]
    pub fn edition(&self) -> Edition {
        Edition { incarnation: self.cluster().map_or(0, |cluster| cluster.incarnation), index: self.index() }
    }

    /// All nodes by id.
    pub fn nodes(&self) -> impl Iterator<Item = &Arc<Node>> {
        self.state.nodes.rows()
    }

    /// The nodes that are called down, by id.
    pub fn nodes_down(&self) -> impl Iterator<Item = NodeId> {
        self.state.nodes.index().down()
    }

    /// Whether a node is being emptied.
    #[must_use]
    pub fn is_drained(&self, node: NodeId) -> bool {
        self.state.nodes.index().is_drained(node)
    }

    /// How many nodes there are.
    #[must_use]
    pub fn node_count(&self) -> usize {
        self.state.nodes.len()
    }

    /// The nodes with a host name, which need not be unique, by id.
    pub fn nodes_by_hostname(&self, hostname: &str) -> impl Iterator<Item = &Arc<Node>> {
        self.state.nodes.index().get(hostname).filter_map(|id| self.node(id))
    }

    /// The nodes whose printed id starts with `prefix`.
    pub fn nodes_by_prefix(&self, prefix: &str) -> impl Iterator<Item = &Arc<Node>> {
        NodeId::with_prefix(prefix).into_iter().flat_map(|ids| self.state.nodes.range(ids))
    }

    /// A service by its id.
    #[must_use]
    pub fn service(&self, id: ServiceId) -> Option<&Arc<Service>> {
        self.state.services.get(id)
    }

    /// All services by id.
    pub fn services(&self) -> impl Iterator<Item = &Arc<Service>> {
        self.state.services.rows()
    }

    /// How many services there are.
    #[must_use]
    pub fn service_count(&self) -> usize {
        self.state.services.len()
    }

    /// The service with a name.
    #[must_use]
    pub fn service_by_name(&self, name: &str) -> Option<&Arc<Service>> {
        self.state.services.index().get(name).and_then(|id| self.service(id))
    }

    /// The services whose printed id starts with `prefix`.
    pub fn services_by_prefix(&self, prefix: &str) -> impl Iterator<Item = &Arc<Service>> {
        ServiceId::with_prefix(prefix).into_iter().flat_map(|ids| self.state.services.range(ids))
    }

    /// A task by its id.
    #[must_use]
    pub fn task(&self, id: TaskId) -> Option<&Arc<Task>> {
        self.state.tasks.get(id)
    }

    /// A task as people are to see it: one that waits for a node says why, also when that is said of its service's tasks together.
    #[must_use]
    pub fn explained(&self, task: &Arc<Task>) -> Arc<Task> {
        if let Some((volume, node)) = self.waits_with(task).filter(|(_, node)| node.status.state == NodeState::Down) {
            let error = format!("waits for {}, which is down and has volume {volume}", node.description.hostname);
            return Arc::new(Task { status: TaskStatus { error: Some(error), ..task.status.clone() }, ..Task::clone(task) });
        }
        let service = self.service(task.service);
        let Some(unplaced) = service.and_then(|service| service.why_unplaced(task)) else { return Arc::clone(task) };
        let (error, message) = (Some(unplaced.reason.clone()), "waits for a node".to_owned());
        let status = TaskStatus { state: TaskState::Pending, at: unplaced.since, message, error, ..TaskStatus::default() };
        Arc::new(Task { status, ..Task::clone(task) })
    }

    /// The volume that holds a placed task on its node, and that node.
    #[must_use]
    pub fn waits_with(&self, task: &Task) -> Option<(&str, &Arc<Node>)> {
        let node = task.node.filter(|_| !task.volumes.is_empty() && task.is_wanted() && task.holds_resources())?;
        Some((self.state.volume_on(&task.volumes, node)?, self.node(node)?))
    }

    /// All tasks by id.
    pub fn tasks(&self) -> impl Iterator<Item = &Arc<Task>> {
        self.state.tasks.rows()
    }

    /// How many tasks there are, ended ones included.
    #[must_use]
    pub fn task_count(&self) -> usize {
        self.state.tasks.len()
    }

    /// The tasks whose printed id starts with `prefix`.
    pub fn tasks_by_prefix(&self, prefix: &str) -> impl Iterator<Item = &Arc<Task>> {
        TaskId::with_prefix(prefix).into_iter().flat_map(|ids| self.state.tasks.range(ids))
    }

    /// The tasks of a service, ended ones included, by slot, then id. The service itself may be gone.
    pub fn tasks_of_service(&self, service: ServiceId) -> impl Iterator<Item = &Arc<Task>> {
        self.state.tasks.index().of_service(service).filter_map(|id| self.task(id))
    }

    /// The tasks of one slot, ended ones included, by id. All tasks of a global service are in slot 0.
    pub fn tasks_of_slot(&self, service: ServiceId, slot: u64) -> impl Iterator<Item = &Arc<Task>> {
        self.state.tasks.index().of_slot(service, slot).filter_map(|id| self.task(id))
    }

    /// The tasks that share the network of another one, ended ones included, by id.
    pub fn sidecars(&self) -> impl Iterator<Item = &Arc<Task>> {
        self.state.tasks.index().sidecars().filter_map(|id| self.task(id))
    }

    /// The tasks on a node, ended ones included, by id.
    pub fn tasks_on_node(&self, node: NodeId) -> impl Iterator<Item = &Arc<Task>> {
        self.state.tasks.index().on_node(node).filter_map(|id| self.task(id))
    }

    /// A network by its id.
    #[must_use]
    pub fn network(&self, id: NetworkId) -> Option<&Arc<Network>> {
        self.state.networks.get(id)
    }

    /// All networks by id.
    pub fn networks(&self) -> impl Iterator<Item = &Arc<Network>> {
        self.state.networks.rows()
    }

    /// The network with a name.
    #[must_use]
    pub fn network_by_name(&self, name: &str) -> Option<&Arc<Network>> {
        self.state.networks.index().get(&name.to_owned()).and_then(|id| self.network(id))
    }

    /// The networks whose printed id starts with `prefix`.
    pub fn networks_by_prefix(&self, prefix: &str) -> impl Iterator<Item = &Arc<Network>> {
        NetworkId::with_prefix(prefix).into_iter().flat_map(|ids| self.state.networks.range(ids))
    }

    /// A named object by its id.
    #[must_use]
    pub fn named(&self, id: NamedId) -> Option<&Arc<Named>> {
        self.state.named.get(id)
    }

    /// The named objects of a kind, by name, from the first after `after` on.
    pub fn named_of<'v>(&'v self, kind: NamedKind, after: &str) -> impl Iterator<Item = &'v Arc<Named>> + use<'v> {
        let names = (Bound::Excluded((kind, after.to_owned())), Bound::Unbounded);
        let ids = self.state.named.index().range(names);
        ids.filter_map(|id| self.named(id)).take_while(move |named| named.content.kind() == kind)
    }

    /// The named object with a name.
    #[must_use]
    pub fn named_by_name(&self, kind: NamedKind, name: &str) -> Option<&Arc<Named>> {
        self.state.named.index().get(&(kind, name.to_owned())).and_then(|id| self.named(id))
    }

    /// The named objects of a kind whose printed id starts with `prefix`.
    pub fn named_by_prefix(&self, kind: NamedKind, prefix: &str) -> impl Iterator<Item = &Arc<Named>> {
        let ids = NamedId::with_prefix(prefix).into_iter().flat_map(|ids| self.state.named.range(ids));
        ids.filter(move |named| named.content.kind() == kind)
    }

    /// The volumes with a name: one, or one of each node that has its own.
    pub fn volumes_named(&self, name: &str) -> impl Iterator<Item = &Arc<Named>> {
        let own = self.state.volumes_of_nodes(name).filter_map(|id| self.named(id));
        self.named_by_name(NamedKind::Volume, name).into_iter().chain(own)
    }

    /// Whether a volume of a task is on its way to another node.
    #[must_use]
    pub fn loses_volume(&self, task: &Task) -> bool {
        task.volumes.iter().any(|volume| self.state.moves(*volume))
    }

    /// Whether a move of a task's volume was taken back.
    #[must_use]
    pub fn keeps_volume(&self, task: &Task) -> bool {
        task.volumes.iter().any(|volume| self.state.returned(*volume))
    }

    /// A task that uses a volume: it is wanted, or may still run.
    #[must_use]
    pub fn volume_user(&self, volume: NamedId) -> Option<&Task> {
        self.state.user(volume)
    }

    /// What a node must know to read all that there is.
    #[must_use]
    pub fn format(&self) -> Format {
        let named = self.state.named.rows().map(|named| named.format()).max().unwrap_or_default();
        let cluster = self.cluster().map_or(Format::FIRST, |cluster| cluster.format());
        let networks = self.networks().map(|network| network.format());
        self.services().map(|service| service.spec.format()).chain(networks).fold(named.max(cluster), Format::max)
    }

    /// The services whose current spec takes part in a network, by id.
    pub fn services_in_network(&self, network: NetworkId) -> impl Iterator<Item = &Arc<Service>> {
        self.state.services.index().in_network(network).filter_map(|id| self.service(id))
    }

    /// The service that was given an ingress port.
    #[must_use]
    pub fn service_publishing(&self, port: u16, protocol: Protocol) -> Option<&Arc<Service>> {
        self.state.services.index().publishing(port, protocol).and_then(|id| self.service(id))
    }

    /// The numbers of nodes in the overlay that are taken, in order.
    pub fn node_numbers(&self) -> impl Iterator<Item = u16> {
        self.state.nodes.index().numbers()
    }

    /// Who has an address: a task that is placed and has not ended, or a service.
    #[must_use]
    pub fn address_holder(&self, address: Ipv4Addr) -> Option<Holder> {
        self.state.addresses.get(address)
    }

    /// The addresses in use in a subnet, in order.
    pub fn addresses_within(&self, subnet: Subnet) -> impl Iterator<Item = (Ipv4Addr, Holder)> {
        self.state.addresses.within(subnet)
    }

    /// The nodes of which tasks take something, by id, with what they take.
    pub fn loads(&self) -> impl Iterator<Item = (NodeId, Load)> {
        self.state.loads.iter()
    }

    /// The nodes that have an image, as tasks that run or ran there show it, by id. It must be pinned to a digest.
    pub fn nodes_with_image(&self, image: &str) -> impl Iterator<Item = NodeId> {
        self.state.stock.with(image)
    }

    /// The ports of hosts that tasks have, by node, each once.
    pub fn host_ports_in_use(&self) -> impl Iterator<Item = (NodeId, (u16, Protocol))> {
        self.state.loads.ports()
    }

    /// The nodes of whose generic resources some are in use, by id, with these.
    pub fn generic_in_use(&self) -> impl Iterator<Item = (NodeId, &Arc<Instances>)> {
        self.state.generics.in_use()
    }

    /// A state of its own that begins as this view, to try changes on. Costs nothing: it shares what it does not change.
    #[must_use]
    pub fn fork(&self) -> State {
        self.state.clone()
    }

    /// The services that have tasks, each once, by id. A service may be gone while its tasks are still here.
    pub fn services_of_tasks(&self) -> impl Iterator<Item = ServiceId> {
        self.state.tasks.index().services()
    }

    /// The nodes that tasks name, each once, by id. A node may be gone while its tasks are still here.
    pub fn nodes_of_tasks(&self) -> impl Iterator<Item = NodeId> {
        self.state.tasks.index().nodes()
    }

    /// What became of each change of an atomic request, while it is remembered.
    #[must_use]
    pub fn request(&self, request: RequestId) -> Option<&[Result<(), Rejection>]> {
        self.state.requests.get(request).map(Vec::as_slice)
    }

    /// A service's spec of some version, while it is current, previous, or a task is made from it.
    #[must_use]
    pub fn spec(&self, service: ServiceId, version: Version) -> Option<&Arc<ServiceSpec>> {
        self.state.revisions.get(service, version)
    }

    /// All specs that a service has, may go back to, or has tasks of.
    pub fn specs(&self) -> impl Iterator<Item = &Arc<ServiceSpec>> {
        self.state.revisions.iter().map(|(_, revision)| &revision.spec)
    }

    /// The spec that a task was made from. Always there for a task of this view.
    #[must_use]
    pub fn spec_of(&self, task: &Task) -> Option<&Arc<ServiceSpec>> {
        self.spec(task.service, task.spec_version)
    }
}
