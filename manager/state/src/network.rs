//! Preconditions for allocating and releasing addresses, address blocks, ports and node numbers.
//! They ensure that nothing is allocated twice, regardless of the proposer. [`crate::apply`] calls
//! them before a change; `cluster-decide` chooses what to allocate.

use std::net::Ipv4Addr;

use cluster_types::{
    BlockOwner, DEFAULT_NETWORK, Endpoint, Network, NetworkId, NetworkStep, NodeId, NodeState, NodeStep, ObjectKey, Rejection, ServiceId,
    ServiceSpec, TaskAddress, TaskId, bug,
};

use crate::State;
use crate::addresses::AddressHolder;

type CheckResult = Result<(), Rejection>;

fn refuse(key: ObjectKey, reason: impl Into<String>) -> CheckResult {
    Err(Rejection::Refused { key, reason: reason.into() })
}

/// Checks that a lease has no block yet and that the node stays within the network's lease limit.
fn check_block_lease(network: &Network, node: NodeId, owner: BlockOwner) -> CheckResult {
    let key = ObjectKey::Network(network.id);
    if network.blocks.values().any(|has| *has == owner) {
        return refuse(key, "this lease already has an address block");
    }
    if network.lease_count(node) >= network.lease_limit() {
        return refuse(key, format!("a node can lease at most {} of its address blocks", network.lease_limit()));
    }
    Ok(())
}

impl State {
    /// Returns the owner of the block that contains an address.
    pub(crate) fn block_owner(&self, network: NetworkId, address: Ipv4Addr) -> Option<BlockOwner> {
        let network = self.networks.get(network)?;
        network.blocks.get(&network.block_of(address)?).copied()
    }

    /// Checks that a new network has a unique name and a subnet that overlaps no other.
    pub(crate) fn check_new_network(&self, network: &Network) -> CheckResult {
        let key = ObjectKey::Network(network.id);
        self.networks.check_name(network, &network.spec.name)?;
        match self.networks.rows().find(|other| other.id != network.id && other.subnet.overlaps(network.subnet)) {
            Some(other) => {
                refuse(key, format!("its subnet {} overlaps {}, the subnet of network {}", network.subnet, other.subnet, other.spec.name))
            }
            None => Ok(()),
        }
    }

    /// Checks that a network is unused and can be removed.
    pub(crate) fn check_unused_network(&self, id: NetworkId) -> CheckResult {
        let key = ObjectKey::Network(id);
        let network = self.networks.get(id).ok_or(Rejection::Missing(key))?;
        if id == DEFAULT_NETWORK {
            return refuse(key, "the default network cannot be removed");
        }
        if let Some(service) = self.services.index().in_network(id).next().and_then(|service| self.services.get(service)) {
            return refuse(key, format!("it is in use by service {}", service.spec.name));
        }
        if let Some((_, node, _)) = network.leases().next() {
            return refuse(key, format!("it has active endpoints: standalone containers{}", self.describe_node_location(node)));
        }
        match self.addresses.within(network.subnet).next() {
            Some((_, AddressHolder::Task(task))) => {
                refuse(key, format!("task {} has not stopped yet{}", task.short(), self.describe_task_location(task)))
            }
            Some((_, AddressHolder::Service(service))) => {
                refuse(key, format!("an address of service {} has not been released yet", service.short()))
            }
            None => Ok(()),
        }
    }

    /// Describes a task's node for an error message, with advice if the node is down.
    fn describe_task_location(&self, task: TaskId) -> String {
        self.tasks.get(task).and_then(|task| task.node).map(|node| self.describe_node_location(node)).unwrap_or_default()
    }

    fn describe_node_location(&self, node: NodeId) -> String {
        let Some(node) = self.nodes.get(node) else { return String::new() };
        let advice = if node.status.state == NodeState::Down { ", which is down: remove the node if it will not come back" } else { "" };
        format!(" on node {}{advice}", node.description.hostname)
    }

    /// Checks that the networks in a spec exist. The default network is created with the cluster.
    pub(crate) fn check_spec_networks(&self, spec: &ServiceSpec) -> CheckResult {
        let missing = spec.task.networks.iter().find(|attachment| self.networks.get(attachment.network).is_none());
        missing.map_or(Ok(()), |attachment| Err(Rejection::Missing(ObjectKey::Network(attachment.network))))
    }

    /// Checks that each address of a task is free and lies in a block of the task's node.
    pub(crate) fn check_task_addresses(&self, task: TaskId, node: NodeId, addresses: &[TaskAddress]) -> CheckResult {
        let key = ObjectKey::Task(task);
        for (place, has) in addresses.iter().enumerate() {
            if addresses[..place].contains(has) {
                return refuse(key, format!("address {} is assigned to it twice", has.address));
            }
            if self.block_owner(has.network, has.address) != Some(BlockOwner::Node(node)) {
                return refuse(key, format!("address {} is not in an address block of node {node}", has.address));
            }
            if self.addresses.get(has.address).is_some_and(|holder| holder != AddressHolder::Task(task)) && !bug!(AddressTwice) {
                return refuse(key, format!("address {} is already in use", has.address));
            }
        }
        Ok(())
    }

    /// Checks that a service's VIPs and ports are free and that each VIP lies in a service block.
    pub(crate) fn check_endpoint(&self, service: ServiceId, endpoint: &Endpoint) -> CheckResult {
        let key = ObjectKey::Service(service);
        for (network, vip) in &endpoint.vips {
            if self.block_owner(*network, *vip) != Some(BlockOwner::Services) {
                return refuse(key, format!("address {vip} is not in a service address block"));
            }
            if self.addresses.get(*vip).is_some_and(|holder| holder != AddressHolder::Service(service)) {
                return refuse(key, format!("address {vip} is already in use"));
            }
        }
        let taken = endpoint.ports.iter().find_map(|port| {
            let holder = self.services.index().publishing(port.published, port.protocol)?;
            (holder != service && !bug!(PortTwice)).then_some(port.published)
        });
        taken.map_or(Ok(()), |port| refuse(key, format!("port {port} is published by another service")))
    }

    /// Checks that a node number is not used by another node.
    pub(crate) fn check_number(&self, node: NodeId, step: &NodeStep) -> CheckResult {
        let NodeStep::Number(number) = step else { return Ok(()) };
        match self.nodes.index().numbered(*number) {
            Some(holder) if holder != node && !bug!(NumberTwice) => {
                refuse(ObjectKey::Node(node), format!("node number {number} is already in use by node {holder}"))
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Checks that a block is claimed only for an existing node, and released only when none of its
    /// addresses is in use.
    pub(crate) fn check_block(&self, id: NetworkId, step: &NetworkStep) -> CheckResult {
        let key = ObjectKey::Network(id);
        let network = self.networks.get(id).ok_or(Rejection::Missing(key))?;
        match step {
            NetworkStep::Claim(number, _) if network.block(*number).is_none() => refuse(key, format!("it has no address block {number}")),
            NetworkStep::Claim(_, BlockOwner::Node(node) | BlockOwner::Leased { node, .. }) if self.nodes.get(*node).is_none() => {
                Err(Rejection::Missing(ObjectKey::Node(*node)))
            }
            NetworkStep::Claim(_, owner @ BlockOwner::Leased { node, .. }) => check_block_lease(network, *node, *owner),
            NetworkStep::Claim(..) | NetworkStep::TakeBack(..) | NetworkStep::Names(..) => Ok(()),
            NetworkStep::Release(number)
                if network.leases().any(|(leased, node, _)| leased == *number && self.nodes.get(node).is_some()) =>
            {
                refuse(key, format!("address block {number} is leased"))
            }
            NetworkStep::Release(number) => {
                let used = network.block(*number).and_then(|block| self.addresses.within(block).next());
                used.map_or(Ok(()), |(address, _)| refuse(key, format!("address block {number} is in use: {address}")))
            }
        }
    }
}
