//! What the measurements of the tunnels mean for the managers, for users and for the rules.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use cluster_types::overlay::{MAX_ADDRESSES, MAX_UNREACHABLE, OverlayPhase, Transport, TunnelKey, TunnelReport};
use cluster_types::{NodeId, PeerView, ViewItems};

use super::peer::Peer;
use super::{Topology, Tunnels};
use crate::fabric::kernel::HostAddress;
use crate::naming::VXLAN_OVERHEAD;
use crate::rules::PacketLimits;
use crate::rules::desired::own_view;

/// The current path to a peer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeerPath {
    /// The peer.
    pub node: NodeId,
    /// The peer's host name.
    pub hostname: String,
    /// Whether the managers consider the peer down.
    pub is_down: bool,
    /// How packets reach the peer, or `None` if they do not.
    pub kind: Option<PathKind>,
    /// The size of the largest container packet that is not fragmented.
    pub mtu: u16,
    /// The shortest recent round trip.
    pub round_trip: Duration,
}

/// How packets reach a peer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PathKind {
    /// They are sent to this endpoint.
    Direct(SocketAddr),
    /// The manager with this host name relays them.
    Relayed(String),
}

impl Tunnels {
    /// Returns the report for the managers.
    pub(crate) fn report(&self, view: &ViewItems, advertised: Option<IpAddr>, own: &[HostAddress]) -> Option<TunnelReport> {
        let topology = Topology::of(view)?;
        let others = own.iter().map(|has| has.address).filter(|address| Some(*address) != advertised);
        let unreachable = topology.peers.values().filter(|(peer, tunnel)| !tunnel.is_down && !self.is_prepared(&topology, peer));
        let distant = self.distant_peers();
        Some(TunnelReport {
            stage: self.applied_stage,
            keys: self.devices.iter().map(|(generation, device)| TunnelKey { generation: *generation, public: device.public }).collect(),
            addresses: advertised.into_iter().chain(others).take(MAX_ADDRESSES).collect(),
            unreachable: unreachable.map(|(peer, _)| peer.node).take(MAX_UNREACHABLE).collect(),
            is_distant: topology.relays.values().any(|relay| distant.contains(relay)),
        })
    }

    /// Returns whether traffic to a peer could switch to the transport that is being prepared.
    fn is_prepared(&self, topology: &Topology<'_>, peer: &PeerView) -> bool {
        match topology.stage.phase {
            OverlayPhase::Preparing(Transport::Plain) => self.plain.has_reached(topology.own, peer),
            OverlayPhase::Preparing(Transport::Encrypted(generation)) => {
                self.peer(generation, peer.number).is_some_and(|peer| peer.path.is_working() && peer.path.mtu.is_some())
            }
            OverlayPhase::Stable | OverlayPhase::Retiring(_) => true,
        }
    }

    /// Returns the node numbers of the peers with a long round trip.
    pub(crate) fn distant_peers(&self) -> BTreeSet<u16> {
        self.devices.values().flat_map(|device| &device.peers).filter(|(_, peer)| peer.path.is_distant).map(|(number, _)| *number).collect()
    }

    pub(crate) fn packet_limits(&self, view: &ViewItems) -> PacketLimits {
        let sending = own_view(view).and_then(|own| Some((own.pool, self.devices.get(&own.sending_generation()?)?)));
        let Some((pool, device)) = sending else { return PacketLimits::default() };
        let peers = device.narrow_paths().filter_map(|(number, _, mtu)| Some((pool.node_address(number)?, inner_mtu(mtu))));
        PacketLimits { all: Some(inner_mtu(self.mtu)), peers: peers.collect() }
    }

    /// Returns the paths that carry the traffic. There are none if the overlay is not encrypted.
    pub(crate) fn paths(&self, view: &ViewItems) -> Vec<PeerPath> {
        let Some(topology) = Topology::of(view) else { return Vec::new() };
        let Some(generation) = topology.stage.sending.generation() else { return Vec::new() };
        let kind = |peer: &Peer| match topology.relays.get(&peer.path.lane) {
            Some(relay) => Some(PathKind::Relayed(topology.peers.get(relay)?.1.hostname.clone())),
            None => peer.endpoint.map(PathKind::Direct),
        };
        let paths = topology.peers.values().map(|(view, tunnel)| {
            let peer = self.peer(generation, view.number).filter(|peer| peer.path.is_working());
            PeerPath {
                node: view.node,
                hostname: tunnel.hostname.clone(),
                is_down: tunnel.is_down,
                kind: peer.and_then(kind),
                mtu: inner_mtu(peer.and_then(|peer| peer.path.mtu).unwrap_or(self.mtu)),
                round_trip: peer.map(|peer| peer.path.round_trip()).unwrap_or_default(),
            }
        });
        paths.collect()
    }
}

fn inner_mtu(tunnel_mtu: u16) -> u16 {
    u16::try_from(u32::from(tunnel_mtu).saturating_sub(VXLAN_OVERHEAD)).unwrap_or(tunnel_mtu)
}
