//! The network view: all that one node must know to carry its part of the cluster's traffic and to answer names.
//!
//! A pure function of the replicated state (`decide::network_view`), sent to each node as a full set and then as differences, and applied
//! there as a whole. Its items are found by key, so that one change costs one item.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use serde::{Deserialize, Serialize};

use crate::{
    Delivered, EndpointAffinity, EndpointMode, Items, NetworkId, NetworkPool, NodeId, PublishedPort, Ratio, Route, Routing, ServiceId,
    Subnet,
};

/// Names one item of a view.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub enum ViewKey {
    /// What the node itself is.
    Own,
    /// Another node.
    Peer(NodeId),
    /// A network.
    Network(NetworkId),
    /// A service.
    Service(ServiceId),
    /// What holds for all routes.
    Routing,
}

/// One item of a view.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ViewItem {
    /// What the node itself is.
    Own(OwnView),
    /// Another node that has blocks.
    Peer(PeerView),
    /// A network that has a task on this node.
    Network(NetworkView),
    /// A service that has a published port or a route, or is in a network that has a task on this node.
    Service(ServiceView),
    /// What holds for all routes; absent when there is nothing to say.
    Routing(RoutingView),
}

/// What a node is in the overlay.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct OwnView {
    /// Its id.
    pub node: NodeId,
    /// Its number: from 1, unique among the nodes.
    pub number: u16,
    /// The cluster's addresses and the overlay's port.
    pub pool: NetworkPool,
}

/// Another node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeerView {
    /// Its id.
    pub node: NodeId,
    /// Its number.
    pub number: u16,
    /// Where its packets come from, and go to.
    pub underlay: Ipv4Addr,
    /// Its blocks, of all networks, in order.
    pub blocks: Vec<Subnet>,
}

/// A network.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NetworkView {
    /// Its id.
    pub id: NetworkId,
    /// Its name, for `<service>.<network>`.
    pub name: String,
    /// Its addresses.
    pub subnet: Subnet,
    /// Whether it has no way out.
    pub internal: bool,
    /// The blocks of it that are lent to this node, by their loans.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub lent: Vec<(u64, Subnet)>,
    /// The names in the blocks that any node has borrowed.
    #[serde(default, skip_serializing_if = "crate::LentNames::is_empty")]
    pub names: crate::LentNames,
}

/// A service.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceView {
    /// Its id.
    pub id: ServiceId,
    /// Its name.
    pub name: String,
    /// What its name stands for.
    pub mode: EndpointMode,
    /// Which task a client's further connections go to.
    pub affinity: EndpointAffinity,
    /// Its networks that have a task on this node. The first network of a service that the world reaches is always here.
    pub networks: Vec<ServiceNetworkView>,
    /// Its ingress ports; they lead to the endpoints of the first network.
    pub ports: Vec<PublishedPort>,
    /// The requests of the world that are for it; they lead there too.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub routes: Option<RoutesView>,
}

/// What a router must know of a service beside its endpoints.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct RoutesView {
    /// Its routes.
    pub list: Vec<Route>,
    /// Whether it is to have no replica, so that no request waits for one.
    pub is_stopped: bool,
    /// Which replicas get a set share of the requests.
    pub canary: Option<Canary>,
}

/// The new replicas of an update that waits to be promoted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Canary {
    /// They are of this revision or a later one.
    pub revision: u64,
    /// Their share of the clients.
    pub share: Ratio,
}

/// What a router must know beside the services.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct RoutingView {
    /// What operators have set.
    pub routing: Routing,
    /// What an authority is answered when it looks, by the name that a certificate is ordered for.
    pub challenges: BTreeMap<String, String>,
    /// Whether this node answers for no route.
    pub is_off: bool,
}

/// A service in one of its networks.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceNetworkView {
    /// The network.
    pub network: NetworkId,
    /// The service's address there.
    pub vip: Option<Ipv4Addr>,
    /// Its further names there.
    pub aliases: Vec<String>,
    /// Its tasks that take traffic, by address.
    pub endpoints: Vec<EndpointView>,
}

/// A task that takes traffic: running, healthy and not draining.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct EndpointView {
    /// Its address.
    pub address: Ipv4Addr,
    /// Its host name, such as `web.3`.
    pub hostname: String,
    /// Only of services that have routes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replica: Option<Replica>,
}

/// What a router must know of an endpoint.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Replica {
    /// Where it runs.
    pub node: NodeId,
    /// The number of the revision that it was made of.
    pub revision: u64,
}

/// A view, or what a node has gathered of one.
pub type ViewItems = Items<ViewItem>;

impl Delivered for ViewItem {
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

    fn join(&mut self, part: &Self) {
        match (self, part) {
            (Self::Service(whole), Self::Service(part)) => whole.join(part),
            (whole, part) => whole.clone_from(part),
        }
    }
}

impl ServiceView {
    /// The same service in parts of at most `most` endpoints: a large one does not fit one message.
    #[must_use]
    pub fn parts(&self, most: usize) -> Vec<Self> {
        let rest = self.bare();
        let mut parts = vec![rest.clone()];
        let mut room = most;
        for (place, network) in self.networks.iter().enumerate() {
            for endpoint in &network.endpoints {
                if room == 0 {
                    parts.push(rest.clone());
                    room = most;
                }
                if let Some(part) = parts.last_mut() {
                    part.networks[place].endpoints.push(endpoint.clone());
                    room -= 1;
                }
            }
        }
        parts
    }

    /// The same service without endpoints.
    pub(crate) fn bare(&self) -> Self {
        let bare = |part: &ServiceNetworkView| ServiceNetworkView { aliases: part.aliases.clone(), endpoints: Vec::new(), ..*part };
        let networks = self.networks.iter().map(bare).collect();
        Self { name: self.name.clone(), networks, ports: self.ports.clone(), routes: self.routes.clone(), ..*self }
    }

    /// Takes in the next part of the same service.
    fn join(&mut self, part: &Self) {
        for (network, more) in self.networks.iter_mut().zip(&part.networks) {
            network.endpoints.extend(more.endpoints.iter().cloned());
        }
    }
}
