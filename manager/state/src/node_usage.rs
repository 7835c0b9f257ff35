//! Tracks the task count, reserved resources and host ports in use on each node. It is updated on
//! every event, so that the scheduler can place one task without scanning all others.

use cluster_types::{Event, NodeId, Object, Protocol, Reservation, ServiceSpec, Task};
use imbl::OrdMap;

use crate::revisions::{RevisionKey, Revisions};

/// The resources used on a node by the tasks that are assigned to it and have not terminated.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct NodeUsage {
    /// The number of tasks.
    pub tasks: u32,
    /// The sum of their reservations.
    pub reserved: Reservation,
}

/// A host port and its protocol.
type HostPort = (u16, Protocol);

/// The usage of every node that has active tasks.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct UsageIndex {
    nodes: OrdMap<NodeId, NodeUsage>,
    /// The number of tasks that hold each port. The scheduler never assigns a port twice, but the
    /// state machine does not enforce that, so we keep a count.
    ports: OrdMap<(NodeId, HostPort), u32>,
}

impl UsageIndex {
    /// Iterates over the nodes that have active tasks, ordered by id.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (NodeId, NodeUsage)> {
        self.nodes.iter().map(|(node, load)| (*node, *load))
    }

    /// Iterates over the host ports in use, ordered by node.
    pub(crate) fn ports(&self) -> impl Iterator<Item = (NodeId, HostPort)> {
        self.ports.keys().copied()
    }

    /// Updates the index for an event. The revisions that the event's tasks refer to must still
    /// exist.
    pub(crate) fn apply_event(&mut self, event: &Event, revisions: &Revisions) {
        let after = event.after().and_then(held);
        let before = event.before.as_ref().and_then(held);
        if before == after {
            return;
        }
        if let Some((node, spec)) = before {
            self.release(node, spec_of(spec, revisions));
        }
        if let Some((node, spec)) = after {
            self.add(node, spec_of(spec, revisions));
        }
    }

    /// Adds a task loaded from a snapshot.
    pub(crate) fn restore(&mut self, task: &Task, revisions: &Revisions) {
        if let Some((node, spec)) = held_by(task) {
            self.add(node, spec_of(spec, revisions));
        }
    }

    fn add(&mut self, node: NodeId, spec: Option<&ServiceSpec>) {
        let load = self.nodes.entry(node).or_default();
        load.tasks = load.tasks.saturating_add(1);
        let Some(spec) = spec else { return };
        let reserved = spec.task.reservation;
        load.reserved.nano_cpus = load.reserved.nano_cpus.saturating_add(reserved.nano_cpus);
        load.reserved.memory = load.reserved.memory.saturating_add(reserved.memory);
        spec.fixed_host_ports().for_each(|port| *self.ports.entry((node, port)).or_default() += 1);
    }

    fn release(&mut self, node: NodeId, spec: Option<&ServiceSpec>) {
        let Some(load) = self.nodes.get_mut(&node) else { return };
        let reserved = spec.map(|spec| spec.task.reservation).unwrap_or_default();
        load.tasks = load.tasks.saturating_sub(1);
        load.reserved.nano_cpus = load.reserved.nano_cpus.saturating_sub(reserved.nano_cpus);
        load.reserved.memory = load.reserved.memory.saturating_sub(reserved.memory);
        if load.tasks == 0 {
            self.nodes.remove(&node);
        }
        spec.into_iter().flat_map(ServiceSpec::fixed_host_ports).for_each(|port| self.release_port((node, port)));
    }

    fn release_port(&mut self, port: (NodeId, HostPort)) {
        match self.ports.get_mut(&port) {
            Some(holders) if *holders > 1 => *holders -= 1,
            Some(_) | None => drop(self.ports.remove(&port)),
        }
    }
}

fn spec_of((service, version): RevisionKey, revisions: &Revisions) -> Option<&ServiceSpec> {
    revisions.get(service, version).map(|spec| &**spec)
}

fn held(object: &Object) -> Option<(NodeId, RevisionKey)> {
    object.task().and_then(held_by)
}

/// Returns a task's node and spec revision, if the task currently holds resources.
fn held_by(task: &Task) -> Option<(NodeId, RevisionKey)> {
    let node = task.node.filter(|_| task.holds_resources())?;
    Some((node, (task.service, task.spec_version)))
}
