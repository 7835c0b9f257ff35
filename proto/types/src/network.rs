//! Networks, their address allocation, and the attachments of services and tasks.
//!
//! A network owns a subnet of the cluster's pool, which is divided into blocks. A block belongs
//! either to a node, for the addresses of its tasks, or to the services, for their virtual IPs
//! (VIPs). A host therefore needs one route per remote block instead of one per container, and its
//! routing table grows with the number of hosts rather than the number of containers. A block can
//! also be leased to a node, which then allocates its addresses to standalone containers.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use serde::{Deserialize, Serialize};

use crate::{Meta, NetworkId, NodeId, Protocol, PublishedPort, Subnet};

/// The id of the network for services that specify none. It is created with the cluster and cannot
/// be removed.
pub const DEFAULT_NETWORK: NetworkId = NetworkId::from_bits(1);
/// The name of the default network.
pub const DEFAULT_NETWORK_NAME: &str = "default";
/// The maximum number of blocks of one network that a node may lease.
const MAX_LEASES_PER_NODE: u64 = 4;
/// The maximum number of DNS names for one address in a leased block.
const MAX_NAMES_PER_ADDRESS: usize = 8;

/// The DNS names of standalone containers, by their address in a leased block.
pub type LeasedNames = BTreeMap<Ipv4Addr, Vec<String>>;

/// The user-specified configuration of a network.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NetworkSpec {
    /// Unique name, a DNS label. Cannot change.
    pub name: String,
    /// Labels.
    pub labels: BTreeMap<String, String>,
    /// The requested subnet. If `None`, the cluster allocates one from its pool.
    pub subnet: Option<Subnet>,
    /// Whether standalone containers may attach to the network.
    pub attachable: bool,
    /// Whether the network is isolated: no egress, no published ports and no external DNS.
    pub internal: bool,
}

/// A network of the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Network {
    /// The object's version and timestamps.
    pub meta: Meta,
    /// The network's id.
    pub id: NetworkId,
    /// The user-specified configuration.
    pub spec: NetworkSpec,
    /// The subnet. It is chosen at creation and never changes.
    pub subnet: Subnet,
    /// The owner of each block, by block number. Written by the allocator, and when a node leases a
    /// block.
    /// Copies share their entries, because each claim of a block copies the network.
    pub blocks: imbl::OrdMap<u32, BlockOwner>,
    /// The DNS names in leased blocks. Each node writes the names for its own blocks.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub names: LeasedNames,
}

/// The owner of an address block.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub enum BlockOwner {
    /// The block holds the addresses of a node's tasks.
    Node(NodeId),
    /// The block holds the virtual IPs of services.
    Services,
    /// The block is leased to a node for standalone containers. Only that node tracks which
    /// addresses are in use.
    Leased {
        /// The lease holder.
        node: NodeId,
        /// The lease id, chosen by the node. It prevents a delayed or duplicated request from
        /// affecting a later lease.
        lease_id: u64,
    },
}

impl BlockOwner {
    /// Returns the node to which the block's addresses are routed.
    #[must_use]
    pub fn node(self) -> Option<NodeId> {
        match self {
            Self::Node(node) | Self::Leased { node, .. } => Some(node),
            Self::Services => None,
        }
    }

    /// Returns whether the block is leased, in which case the replicated state does not track its
    /// addresses.
    #[must_use]
    pub fn is_leased(self) -> bool {
        matches!(self, Self::Leased { .. })
    }
}

impl Network {
    /// Returns the block number, node and lease id of each leased block.
    pub fn leases(&self) -> impl Iterator<Item = (u32, NodeId, u64)> {
        self.blocks.iter().filter_map(|(number, owner)| match *owner {
            BlockOwner::Leased { node, lease_id } => Some((*number, node, lease_id)),
            BlockOwner::Node(_) | BlockOwner::Services => None,
        })
    }

    /// Returns how many blocks one node may lease. The limit is at most a quarter of the blocks, so
    /// that a compromised node cannot exhaust the network.
    #[must_use]
    pub fn lease_limit(&self) -> u64 {
        if self.spec.attachable { (self.block_count() / 4).clamp(1, MAX_LEASES_PER_NODE) } else { 0 }
    }

    /// Returns the number of blocks leased to `node`.
    #[must_use]
    pub fn lease_count(&self, node: NodeId) -> u64 {
        self.leases().filter(|(_, to, _)| *to == node).count() as u64
    }

    /// Returns the node that leases the block containing `address`.
    #[must_use]
    pub fn lease_holder(&self, address: Ipv4Addr) -> Option<NodeId> {
        self.blocks.get(&self.block_of(address)?).filter(|owner| owner.is_leased())?.node()
    }

    /// Returns the prefix length of the blocks. A block has half of the subnet's host bits, and at
    /// most 64 addresses.
    #[must_use]
    pub fn block_prefix(&self) -> u8 {
        block_prefix(self.subnet)
    }

    /// Returns the number of blocks.
    #[must_use]
    pub fn block_count(&self) -> u64 {
        self.subnet.parts(self.block_prefix())
    }

    /// Returns the subnet of block `number`.
    #[must_use]
    pub fn block(&self, number: u32) -> Option<Subnet> {
        self.subnet.part(self.block_prefix(), u64::from(number))
    }

    /// Returns the number of the block that contains `address`.
    #[must_use]
    pub fn block_of(&self, address: Ipv4Addr) -> Option<u32> {
        u32::try_from(self.subnet.index(address)? >> (32 - u32::from(self.block_prefix()))).ok()
    }
}

/// Returns the container names that may be published to other hosts. Only a limited number of names
/// is returned. Names that contain a dot are excluded, so that a compromised node cannot hijack an
/// external domain name.
pub fn publishable_names<'a>(names: impl IntoIterator<Item = &'a String>) -> Vec<String> {
    let is_label =
        |name: &&String| (1..=63).contains(&name.len()) && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte));
    names.into_iter().filter(is_label).take(MAX_NAMES_PER_ADDRESS).cloned().collect()
}

/// Returns the prefix length of the blocks into which `subnet` is divided.
#[must_use]
pub fn block_prefix(subnet: Subnet) -> u8 {
    let host_bits = 32 - subnet.prefix();
    32 - (host_bits / 2).min(6)
}

/// The cluster's address pool. It is chosen at `init` and never changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NetworkPool {
    /// The range that contains the nodes' overlay addresses and all network subnets, except those
    /// that users specify.
    pub pool: Subnet,
    /// The prefix length for networks that do not specify a subnet.
    pub network_prefix: u8,
    /// UDP port that carries the overlay between hosts.
    pub data_port: u16,
}

impl NetworkPool {
    /// Returns the pool that `init` uses by default. The range avoids the default networks of the
    /// large clouds, Docker, Podman and Kubernetes. It has capacity for 118 networks of 2,048
    /// addresses, each of which can span up to 63 nodes. The default network can span 255 nodes.
    #[must_use]
    pub fn for_new_cluster() -> Self {
        let pool = Subnet::containing(Ipv4Addr::new(10, 84, 0, 0), 14);
        Self { pool: pool.unwrap_or_else(|| unreachable!("14 is a valid prefix length")), network_prefix: 21, ..Self::large() }
    }

    /// Returns a pool for thousands of nodes: a quarter of 10.0.0.0/8, with 16,384 addresses per
    /// network. Older clusters also use this pool.
    #[must_use]
    pub fn large() -> Self {
        let pool = Subnet::containing(Ipv4Addr::new(10, 192, 0, 0), 10);
        Self { pool: pool.unwrap_or_else(|| unreachable!("10 is a valid prefix length")), network_prefix: 18, data_port: 4789 }
    }

    /// Returns the subnet for the nodes' own overlay addresses: the first 64th of the pool, with at
    /// most 65,536 addresses.
    #[must_use]
    pub fn nodes(&self) -> Subnet {
        let prefix = (self.pool.prefix() + 6).clamp(16, 30);
        self.pool.part(prefix, 0).unwrap_or(self.pool)
    }

    /// Returns the overlay address of the node with the given number. Nodes are numbered from 1.
    #[must_use]
    pub fn node_address(&self, number: u16) -> Option<Ipv4Addr> {
        self.nodes().address(u64::from(number))
    }

    /// Returns the subnet of the default network: the second 16th of the pool.
    #[must_use]
    pub fn default_network(&self) -> Option<Subnet> {
        self.pool.part(self.pool.prefix() + 4, 1)
    }
}

/// The attachment of a service to a network.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NetworkAttachment {
    /// The network.
    pub network: NetworkId,
    /// Additional DNS names of the service in this network.
    pub aliases: Vec<String>,
    /// The static address of the service in this network, if it requires one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub address: Option<Ipv4Addr>,
}

/// An attachment that refers to its network by name, because a stack's networks may be created
/// together with its services.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct NamedAttachment {
    /// The network's name.
    pub network: String,
    /// Additional DNS names of the service in this network.
    pub aliases: Vec<String>,
    /// The static address of the service in this network, if it requires one.
    pub address: Option<Ipv4Addr>,
}

/// How a service's DNS name resolves.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum EndpointMode {
    /// Resolves to one virtual IP that is load-balanced over the healthy tasks.
    #[default]
    Vip,
    /// Resolves to the addresses of the healthy tasks (DNS round robin).
    Dnsrr,
}

/// The session affinity of a service.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum EndpointAffinity {
    /// Distributes connections round robin.
    #[default]
    None,
    /// Sends a client's connections to the same task, as long as the set of tasks does not change.
    ClientIp,
}

/// How clients reach a service.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct EndpointSpec {
    /// How the service's DNS name resolves.
    pub mode: EndpointMode,
    /// The session affinity.
    pub affinity: EndpointAffinity,
}

/// The addresses and ports allocated to a service. Written by the allocator.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Endpoint {
    /// The service's virtual IP in each of its networks (mode `vip`).
    pub vips: BTreeMap<NetworkId, Ipv4Addr>,
    /// The ingress ports, with automatically assigned port numbers filled in.
    pub ports: Vec<PublishedPort>,
    /// The reason that an address or port could not be allocated.
    pub error: Option<String>,
}

/// An address of a task.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TaskAddress {
    /// The network.
    pub network: NetworkId,
    /// The address.
    pub address: Ipv4Addr,
}

/// What a problem in a node's network report is about.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum NetworkPart {
    /// The DNS server for containers.
    Dns,
    /// The HTTP router.
    Router,
    /// A port that the HTTP router needs.
    RouterPort,
    /// The rest of the container network.
    #[default]
    DataPath,
}

crate::route::words!(NetworkPart, "part": Dns = "dns", Router = "router", RouterPort = "router-port", DataPath = "data-path");

impl NetworkPart {
    /// Returns whether a problem of this part affects only the HTTP router.
    #[must_use]
    pub fn is_router(self) -> bool {
        matches!(self, Self::Router | Self::RouterPort)
    }
}

/// The problems of a node's network, each with its description.
pub type NetworkProblems = Vec<(NetworkPart, String)>;

/// The network status that a node reports. Written by the dispatcher.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct NodeNetwork {
    /// The ingress ports that the node could not open because another program uses them.
    pub conflicts: Vec<(u16, Protocol)>,
    /// The current network error, if any.
    pub last_error: Option<String>,
    /// The part that the first problem in `last_error` is about. Problems of the router come last.
    pub failing_part: NetworkPart,
    /// The number of times that the kernel's rules, routes or interfaces were repaired after
    /// another program changed them.
    pub repairs: u64,
    /// A description of the last repair.
    pub repaired: Option<String>,
    /// The state of the node's tunnels, if the cluster has settings for overlay encryption.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tunnel: Option<crate::overlay::TunnelReport>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_large_pool_has_capacity_for_thousands_of_hosts() {
        let pool = NetworkPool::large();
        assert_eq!(pool.nodes().to_string(), "10.192.0.0/16");
        let default = pool.default_network().unwrap();
        assert_eq!(default.to_string(), "10.196.0.0/14");
        assert!(!default.overlaps(pool.nodes()));
        assert_eq!(default.parts(block_prefix(default)), 4096);
        assert_eq!(pool.node_address(1).unwrap().to_string(), "10.192.0.1");
    }

    #[test]
    fn small_networks_have_small_blocks() {
        for (subnet, prefix) in [("10.1.0.0/24", 28), ("10.1.0.0/20", 26), ("10.1.0.0/29", 31), ("10.0.0.0/8", 26)] {
            assert_eq!(block_prefix(subnet.parse().unwrap()), prefix, "{subnet}");
        }
    }
}
