//! The network view: everything that one node needs to forward cluster traffic and answer DNS
//! queries.
//!
//! The view is a pure function of the replicated state (`decide::network_view`). Each node receives
//! a full set followed by deltas, and applies the view as a whole. Items are keyed, so one change
//! requires sending only one item.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use serde::{Deserialize, Serialize};

use crate::overlay::{OverlayStage, PeerTunnel};
use crate::{
    EndpointAffinity, EndpointMode, EndpointName, Endpoints, NetworkId, NetworkPool, NodeId, PublishedPort, Ratio, Route, RoutingConfig,
    ServiceId, Subnet, SyncItem, SyncSet,
};

/// The key of an item in a view.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub enum ViewKey {
    /// The local node.
    Own,
    /// Another node.
    Peer(NodeId),
    /// A network.
    Network(NetworkId),
    /// A service.
    Service(ServiceId),
    /// The cluster-wide routing settings.
    Routing,
}

/// One item of a view.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ViewItem {
    /// The local node.
    Own(LocalNodeView),
    /// Another node that owns address blocks.
    Peer(PeerView),
    /// A network that has a task on this node.
    Network(NetworkView),
    /// A service that has a published port or a route, or is in a network that has a task on this
    /// node.
    Service(ServiceView),
    /// The cluster-wide routing settings. Absent if they are all defaults.
    Routing(RoutingView),
}

/// The local node's identity in the overlay network.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct LocalNodeView {
    /// The node's id.
    pub node: NodeId,
    /// The node's unique overlay number, starting at 1.
    pub number: u16,
    /// The cluster's address pool and overlay port.
    pub pool: NetworkPool,
    /// The overlay's transports. Without them, the overlay is plain VXLAN on the data port.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub overlay: Option<OverlayStage>,
    /// Whether the node forwards packets between nodes that have no direct path.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_relay: bool,
    /// Whether containers have IPv6 addresses.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub ipv6: bool,
}

impl LocalNodeView {
    /// Returns the entry of a node in a cluster without encryption or IPv6.
    #[must_use]
    pub fn plain(node: NodeId, number: u16, pool: NetworkPool) -> Self {
        Self { node, number, pool, overlay: None, is_relay: false, ipv6: false }
    }

    /// Returns the UDP port of the VXLAN device.
    #[must_use]
    pub fn vxlan_port(&self) -> u16 {
        self.overlay.map_or(self.pool.data_port, |stage| stage.ports.vxlan)
    }

    /// Returns the UDP port on which hosts currently exchange overlay traffic.
    #[must_use]
    pub fn overlay_port(&self) -> u16 {
        self.overlay.map_or(self.pool.data_port, |stage| stage.ports.of(stage.sending))
    }

    /// Returns the generation of the keys with which the node sends, or `None` if it does not encrypt.
    #[must_use]
    pub fn sending_generation(&self) -> Option<u32> {
        self.overlay?.sending.generation()
    }
}

/// Another node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeerView {
    /// The node's id.
    pub node: NodeId,
    /// The node's overlay number.
    pub number: u16,
    /// The host's advertised address, if it is an IPv4 address. Unencrypted traffic uses it.
    pub underlay: Option<Ipv4Addr>,
    /// The node's address blocks in all networks, sorted.
    pub blocks: Vec<Subnet>,
    /// The node's keys and addresses, if the cluster has settings for overlay encryption.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tunnel: Option<PeerTunnel>,
}

/// A network.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NetworkView {
    /// The network's id.
    pub id: NetworkId,
    /// The network's name, used in DNS names of the form `<service>.<network>`.
    pub name: String,
    /// The network's subnet.
    pub subnet: Subnet,
    /// Whether the network is isolated from external traffic.
    pub internal: bool,
    /// The blocks leased to this node, with their lease ids.
    #[serde(rename = "lent", default, skip_serializing_if = "Vec::is_empty")]
    pub leased: Vec<(u64, Subnet)>,
    /// The DNS names in the leased blocks of all nodes.
    #[serde(default, skip_serializing_if = "crate::LeasedNames::is_empty")]
    pub names: crate::LeasedNames,
}

/// A service.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceView {
    /// The service's id.
    pub id: ServiceId,
    /// The service's name.
    pub name: String,
    /// How the service's DNS name resolves.
    pub mode: EndpointMode,
    /// The session affinity.
    pub affinity: EndpointAffinity,
    /// The service's details in each of its networks that has a task on this node. If the service
    /// accepts external traffic, its first network is always included.
    pub networks: Vec<ServiceNetworkView>,
    /// The ingress ports, which forward to the endpoints in the first network.
    pub ports: Vec<PublishedPort>,
    /// The HTTP routes, which also forward to the endpoints in the first network.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub routes: Option<RoutesView>,
    /// Set if the service is divided into groups of endpoints.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub groups: Option<crate::EndpointGroups>,
}

/// The information that a router needs about a service, apart from its endpoints.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct RoutesView {
    /// The service's routes.
    pub list: Vec<Route>,
    /// Whether the service is scaled to zero, in which case requests do not wait for a replica.
    pub is_stopped: bool,
    /// Whether an update or rollback is replacing the replicas, in which case requests wait for a
    /// replica that accepts connections.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_updating: bool,
    /// Whether the service sleeps when it is idle. Unused connections would keep it awake.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub may_sleep: bool,
    /// The canary replicas, if they receive a fixed share of requests.
    pub canary: Option<Canary>,
}

/// The new replicas of an update that is waiting for promotion.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Canary {
    /// Replicas of this revision or later are canaries.
    pub revision: u64,
    /// The share of clients that is sent to the canaries.
    pub share: Ratio,
}

/// The information that a router needs and that is not specific to one service.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct RoutingView {
    /// The settings made by operators.
    pub routing: RoutingConfig,
    /// The key authorizations of pending ACME challenges, by domain name.
    pub challenges: BTreeMap<String, String>,
    /// Whether routing is disabled on this node.
    pub is_off: bool,
}

/// A service in one of its networks.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceNetworkView {
    /// The network.
    pub network: NetworkId,
    /// The service's virtual IP in this network. A stopped service from a Compose file has none.
    pub vip: Option<Ipv4Addr>,
    /// Additional DNS names of the service in this network.
    pub aliases: Vec<String>,
    /// The tasks that serve traffic, sorted by address.
    pub endpoints: Endpoints,
    /// The containers of a service from a Compose file, whether or not they serve traffic.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub containers: Option<ContainerNames>,
}

/// The containers of a service from a Compose file in one network.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct ContainerNames {
    /// Whether the service's names resolve to the address of its only replica instead of its
    /// virtual IP.
    pub is_direct: bool,
    /// The tasks that should run and have an address, sorted by address. The list is empty for a
    /// large service, because each change would send the whole list to every node.
    pub members: Vec<MemberView>,
}

/// A task that can be found by name from the time at which it has an address.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct MemberView {
    /// The task's address.
    pub address: Ipv4Addr,
    /// The container's names. The first is `<container>.<network>`, which reverse lookups return.
    pub names: Vec<String>,
    /// Whether other containers get this task for those names. While a task replaces another, only
    /// one of the two is current.
    pub is_current: bool,
}

impl ServiceNetworkView {
    /// Returns the members, if the service comes from a Compose file.
    #[must_use]
    pub fn members(&self) -> &[MemberView] {
        self.containers.as_ref().map_or(&[], |containers| &containers.members)
    }

    /// Returns the addresses that receive the connections to the virtual IP and to published ports.
    /// These are the endpoints or, if no task is healthy, the current members.
    pub fn targets(&self) -> impl Iterator<Item = Ipv4Addr> {
        let fallback = self.members().iter().filter(|member| member.is_current && self.endpoints.is_empty());
        self.endpoints.addresses().chain(fallback.map(|member| member.address))
    }
}

/// A task that serves traffic: it is running, healthy and not draining.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct EndpointView {
    /// The task's address.
    pub address: Ipv4Addr,
    /// The task's host name, such as `web.3`.
    pub hostname: EndpointName,
    /// Details for the router. Set only for services that have routes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replica: Option<Box<ReplicaInfo>>,
}

/// The information that a router needs about an endpoint.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ReplicaInfo {
    /// The node on which the task runs.
    pub node: NodeId,
    /// The service revision from which the task was created.
    pub revision: u64,
}

/// A complete or partially received network view.
pub type ViewItems = SyncSet<ViewItem>;

impl SyncItem for ViewItem {
    type Key = ViewKey;

    fn key(&self) -> ViewKey {
        match self {
            Self::Own(_) => ViewKey::Own,
            Self::Peer(peer) => ViewKey::Peer(peer.node),
            Self::Network(network) => ViewKey::Network(network.id),
            Self::Service(service) => ViewKey::Service(service.id),
            Self::Routing(_) => ViewKey::Routing,
        }
    }

    fn append_chunk(&mut self, part: &Self) {
        match (self, part) {
            (Self::Service(whole), Self::Service(part)) => whole.append_chunk(part),
            (whole, part) => whole.clone_from(part),
        }
    }
}

impl ServiceView {
    /// Returns whether the node has only some of the endpoints.
    #[must_use]
    pub fn is_partial(&self) -> bool {
        self.groups.is_some_and(|groups| groups.own.is_some())
    }

    /// Splits the service into chunks of at most `most` endpoints, because a large service does not
    /// fit in one message.
    #[must_use]
    pub fn split(&self, most: usize) -> Vec<Self> {
        let rest = self.without_endpoints();
        let mut parts = vec![rest.clone()];
        let mut room = most;
        for (place, network) in self.networks.iter().enumerate() {
            for chunk in network.endpoints.chunks(most) {
                if room < chunk.len() {
                    parts.push(rest.clone());
                    room = most;
                }
                room -= chunk.len();
                if let Some(part) = parts.last_mut() {
                    part.networks[place].endpoints = chunk;
                }
            }
        }
        parts
    }

    /// Returns a copy without endpoints.
    pub(crate) fn without_endpoints(&self) -> Self {
        let bare = |part: &ServiceNetworkView| ServiceNetworkView {
            aliases: part.aliases.clone(),
            endpoints: Endpoints::default(),
            containers: part.containers.clone(),
            ..*part
        };
        let networks = self.networks.iter().map(bare).collect();
        Self { name: self.name.clone(), networks, ports: self.ports.clone(), routes: self.routes.clone(), ..*self }
    }

    /// Appends the endpoints from the next chunk of the same service.
    fn append_chunk(&mut self, part: &Self) {
        for (network, more) in self.networks.iter_mut().zip(&part.networks) {
            network.endpoints.merge(more.endpoints.clone());
        }
    }
}
