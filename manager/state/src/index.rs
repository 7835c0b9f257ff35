//! Secondary indexes for looking up objects by keys other than their id. Only the tables update
//! them.

use std::fmt::Debug;
use std::ops::{Bound, RangeBounds};
use std::sync::Arc;

use cluster_types::{
    Availability, Cluster, Named, NamedKind, Network, NetworkId, Node, NodeId, NodeState, Protocol, Service, ServiceId, Task, TaskId,
};
use imbl::{OrdMap, OrdSet};

use crate::record::Record;

/// A secondary index over the rows of one table.
pub(crate) trait Index<R>: Clone + Default + PartialEq + Debug {
    /// Adds a row that was inserted into the table.
    fn insert(&mut self, row: &Arc<R>);
    /// Removes a row. `row` is identical to the row that was inserted.
    fn remove(&mut self, row: &R);
    /// Returns whether an update changes the row's index keys. Most updates do not.
    fn keys_differ(before: &R, after: &R) -> bool;
    /// Replaces a row whose keys are unchanged. Only an index that holds rows needs this.
    fn replace(&mut self, _row: &Arc<R>) {}
}

/// The index of kinds that are only looked up by id.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct NoIndex;

impl Index<Cluster> for NoIndex {
    fn insert(&mut self, _: &Arc<Cluster>) {}
    fn remove(&mut self, _: &Cluster) {}

    fn keys_differ(_: &Cluster, _: &Cluster) -> bool {
        false
    }
}

/// Indexes nodes by hostname (not unique) and by overlay node number (unique). Also tracks the few
/// nodes that are down or drained, because passes query them constantly.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct NodeIndex {
    hostnames: OrdMap<String, OrdSet<NodeId>>,
    numbers: OrdMap<u16, NodeId>,
    down: OrdSet<NodeId>,
    drained: OrdSet<NodeId>,
}

impl NodeIndex {
    /// Returns the nodes with a hostname, ordered by id.
    pub(crate) fn get(&self, hostname: &str) -> impl Iterator<Item = NodeId> {
        self.hostnames.get(hostname).into_iter().flatten().copied()
    }

    /// Returns the node with the given number.
    pub(crate) fn numbered(&self, number: u16) -> Option<NodeId> {
        self.numbers.get(&number).copied()
    }

    /// Returns the nodes that are marked down.
    pub(crate) fn down(&self) -> impl Iterator<Item = NodeId> {
        self.down.iter().copied()
    }

    /// Returns whether a node's availability is drain.
    pub(crate) fn is_drained(&self, node: NodeId) -> bool {
        self.drained.contains(&node)
    }

    /// Returns the node numbers in use, in order.
    pub(crate) fn numbers(&self) -> impl Iterator<Item = u16> {
        self.numbers.keys().copied()
    }
}

impl Index<Node> for NodeIndex {
    fn insert(&mut self, node: &Arc<Node>) {
        self.hostnames.entry(node.description.hostname.clone()).or_default().insert(node.id);
        if let Some(number) = node.number {
            self.numbers.insert(number, node.id);
        }
        if is_down(node) {
            self.down.insert(node.id);
        }
        if is_drained(node) {
            self.drained.insert(node.id);
        }
    }

    fn remove(&mut self, node: &Node) {
        if let Some(number) = node.number {
            self.numbers.remove(&number);
        }
        self.down.remove(&node.id);
        self.drained.remove(&node.id);
        let hostname = &node.description.hostname;
        let Some(nodes) = self.hostnames.get_mut(hostname) else { return };
        nodes.remove(&node.id);
        if nodes.is_empty() {
            self.hostnames.remove(hostname);
        }
    }

    fn keys_differ(before: &Node, after: &Node) -> bool {
        before.description.hostname != after.description.hostname
            || before.number != after.number
            || is_down(before) != is_down(after)
            || is_drained(before) != is_drained(after)
    }
}

fn is_down(node: &Node) -> bool {
    node.status.state == NodeState::Down
}

fn is_drained(node: &Node) -> bool {
    node.spec.availability == Availability::Drain
}

/// Indexes services by name and by ingress port, both unique, and by attached network.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct ServiceIndex {
    names: OrdMap<String, ServiceId>,
    ports: OrdMap<(u16, Protocol), ServiceId>,
    networks: OrdSet<(NetworkId, ServiceId)>,
}

impl ServiceIndex {
    /// Returns the service with the given name.
    pub(crate) fn get(&self, name: &str) -> Option<ServiceId> {
        self.names.get(name).copied()
    }

    /// Returns the service that publishes an ingress port.
    pub(crate) fn publishing(&self, port: u16, protocol: Protocol) -> Option<ServiceId> {
        self.ports.get(&(port, protocol)).copied()
    }

    /// Returns the services attached to a network, ordered by id.
    pub(crate) fn in_network(&self, network: NetworkId) -> impl Iterator<Item = ServiceId> {
        let (first, last) = (ServiceId::from_bits(0), ServiceId::from_bits(u128::MAX));
        self.networks.range((network, first)..=(network, last)).map(|&(_, service)| service)
    }
}

impl Index<Service> for ServiceIndex {
    fn insert(&mut self, service: &Arc<Service>) {
        self.names.insert(service.spec.name.clone(), service.id);
        self.ports.extend(service.endpoint.ports.iter().map(|port| ((port.published, port.protocol), service.id)));
        self.networks.extend(service.spec.task.network_ids().map(|network| (network, service.id)));
    }

    fn remove(&mut self, service: &Service) {
        self.names.remove(&service.spec.name);
        for port in &service.endpoint.ports {
            self.ports.remove(&(port.published, port.protocol));
        }
        for network in service.spec.task.network_ids() {
            self.networks.remove(&(network, service.id));
        }
    }

    fn keys_differ(before: &Service, after: &Service) -> bool {
        before.spec.name != after.spec.name
            || before.endpoint.ports != after.endpoint.ports
            || !before.spec.task.network_ids().eq(after.spec.task.network_ids())
    }
}

/// An object whose name is unique within its kind.
pub(crate) trait Unique: Record {
    /// The name, plus any qualifier that separates it from the names of other kinds.
    type Name: Ord + Clone + Debug;

    fn unique(&self) -> Self::Name;
}

impl Unique for Network {
    type Name = String;

    fn unique(&self) -> String {
        self.spec.name.clone()
    }
}

impl Unique for Named {
    type Name = (NamedKind, String);

    fn unique(&self) -> (NamedKind, String) {
        (self.content.kind(), self.key())
    }
}

/// Objects by their unique name.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct ByName<R: Unique>(OrdMap<R::Name, R::Id>);

impl<R: Unique> Default for ByName<R> {
    fn default() -> Self {
        Self(OrdMap::new())
    }
}

impl<R: Unique> ByName<R> {
    /// Returns the id of the object with the given name.
    pub(crate) fn get(&self, name: &R::Name) -> Option<R::Id> {
        self.0.get(name).copied()
    }

    /// Returns the ids of the objects whose names are in a range, ordered by name.
    pub(crate) fn range(&self, names: impl RangeBounds<R::Name>) -> impl Iterator<Item = R::Id> {
        self.0.range(names).map(|(_, id)| *id)
    }
}

impl<R: Unique> Index<R> for ByName<R> {
    fn insert(&mut self, row: &Arc<R>) {
        self.0.insert(row.unique(), row.id());
    }

    fn remove(&mut self, row: &R) {
        self.0.remove(&row.unique());
    }

    fn keys_differ(before: &R, after: &R) -> bool {
        before.unique() != after.unique()
    }
}

/// Indexes tasks by service and slot, and by node. Also tracks the few sidecar tasks, because every
/// pass queries them.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct TaskIndex {
    /// This holds the rows, because each pass reads all tasks of a changed service several times.
    slots: OrdMap<(ServiceId, u64, TaskId), Arc<Task>>,
    nodes: OrdSet<(NodeId, TaskId)>,
    /// The number of tasks on each node. Every pass lists the nodes that have tasks, and deriving
    /// that list from `nodes` would dominate the run time of the pass.
    counts: OrdMap<NodeId, u32>,
    sidecars: OrdSet<TaskId>,
}

const MIN_TASK_ID: TaskId = TaskId::from_bits(0);
const MAX_TASK_ID: TaskId = TaskId::from_bits(u128::MAX);

impl TaskIndex {
    /// Returns the tasks of a service, ordered by slot and then by id.
    pub(crate) fn of_service(&self, service: ServiceId) -> impl Iterator<Item = &Arc<Task>> {
        self.slots.range((service, 0, MIN_TASK_ID)..=(service, u64::MAX, MAX_TASK_ID)).map(|(_, task)| task)
    }

    /// Returns the tasks in one slot of a service, ordered by id.
    pub(crate) fn of_slot(&self, service: ServiceId, slot: u64) -> impl Iterator<Item = &Arc<Task>> {
        self.slots.range((service, slot, MIN_TASK_ID)..=(service, slot, MAX_TASK_ID)).map(|(_, task)| task)
    }

    /// Returns the tasks on a node, ordered by id.
    pub(crate) fn on_node(&self, node: NodeId) -> impl Iterator<Item = TaskId> {
        self.nodes.range((node, MIN_TASK_ID)..=(node, MAX_TASK_ID)).map(|&(_, task)| task)
    }

    /// Returns the distinct services that have tasks. Skips from service to service instead of
    /// visiting every task.
    pub(crate) fn services(&self) -> impl Iterator<Item = ServiceId> {
        let first = self.slots.get_min().map(|((service, _, _), _)| *service);
        let beyond = |service: ServiceId| (Bound::Excluded((service, u64::MAX, MAX_TASK_ID)), Bound::Unbounded);
        std::iter::successors(first, move |service| self.slots.range(beyond(*service)).next().map(|((service, _, _), _)| *service))
    }

    /// Returns the tasks that share another task's network.
    pub(crate) fn sidecars(&self) -> impl Iterator<Item = TaskId> {
        self.sidecars.iter().copied()
    }

    /// Returns the distinct nodes that have tasks.
    pub(crate) fn nodes(&self) -> impl Iterator<Item = NodeId> {
        self.counts.keys().copied()
    }

    fn release(&mut self, node: NodeId) {
        match self.counts.get_mut(&node) {
            Some(count) if *count > 1 => *count -= 1,
            Some(_) | None => drop(self.counts.remove(&node)),
        }
    }
}

impl Index<Task> for TaskIndex {
    fn insert(&mut self, task: &Arc<Task>) {
        self.replace(task);
        if let Some(node) = task.node {
            self.nodes.insert((node, task.id));
            *self.counts.entry(node).or_default() += 1;
        }
        self.sidecars.extend(task.network_parent.map(|_| task.id));
    }

    fn replace(&mut self, task: &Arc<Task>) {
        self.slots.insert((task.service, task.slot, task.id), Arc::clone(task));
    }

    fn remove(&mut self, task: &Task) {
        self.slots.remove(&(task.service, task.slot, task.id));
        if let Some(node) = task.node {
            self.nodes.remove(&(node, task.id));
            self.release(node);
        }
        self.sidecars.remove(&task.id);
    }

    fn keys_differ(before: &Task, after: &Task) -> bool {
        (before.service, before.slot, before.node, before.network_parent) != (after.service, after.slot, after.node, after.network_parent)
    }
}
