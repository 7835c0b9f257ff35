//! Encryption of the overlay network: the cluster's settings, and what nodes report and learn about
//! each other's tunnels.
//!
//! A node accepts packets on every transport that its view lists, and sends on one of them. Turning
//! encryption on or off and rotating keys are therefore the same operation: prepare a second
//! transport, switch to it, and remove the first.

use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use crate::{Node, NodeId, Timestamp};

/// The maximum number of addresses that a node offers to its peers.
pub const MAX_ADDRESSES: usize = 8;
/// The maximum number of unreachable peers that a node names in its report.
pub const MAX_UNREACHABLE: usize = 4;

/// How overlay packets travel between hosts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Transport {
    /// VXLAN without encryption.
    Plain,
    /// VXLAN inside WireGuard, with the keys of this generation.
    Encrypted(u32),
}

impl Transport {
    /// Returns the generation of the keys, if the transport is encrypted.
    #[must_use]
    pub fn generation(self) -> Option<u32> {
        match self {
            Self::Plain => None,
            Self::Encrypted(generation) => Some(generation),
        }
    }
}

/// The UDP ports of the overlay, which are the cluster's data port and two adjacent ports.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct OverlayPorts {
    /// The port of VXLAN, whether or not it travels inside WireGuard.
    pub vxlan: u16,
    /// The port of WireGuard for even key generations.
    pub wireguard: u16,
    /// The port of WireGuard for odd key generations, which exist only during a rotation.
    pub rotation: u16,
}

impl OverlayPorts {
    /// Returns the data port and the next two ports, or the previous two at the end of the range.
    #[must_use]
    pub fn around(data_port: u16) -> [u16; 3] {
        [0, 1, 2].map(|offset| if data_port <= u16::MAX - 2 { data_port + offset } else { data_port - offset })
    }

    /// Returns the port that must be open between the hosts for a transport.
    #[must_use]
    pub fn of(self, transport: Transport) -> u16 {
        match transport {
            Transport::Plain => self.vxlan,
            Transport::Encrypted(generation) if generation.is_multiple_of(2) => self.wireguard,
            Transport::Encrypted(_) => self.rotation,
        }
    }
}

/// The progress of a change of transport.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum OverlayPhase {
    /// There is only one transport.
    Stable,
    /// Nodes accept and probe this transport, but do not send traffic on it yet.
    Preparing(Transport),
    /// Nodes still accept this transport, because some may not have switched yet.
    Retiring(Transport),
}

/// The transports that every node must configure.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct OverlayStage {
    /// Increases with each change. Nodes acknowledge a stage by its number.
    pub number: u64,
    /// The ports, which never change.
    pub ports: OverlayPorts,
    /// The transport that carries the traffic.
    pub sending: Transport,
    /// The second transport, if there is one.
    pub phase: OverlayPhase,
}

impl OverlayStage {
    /// Returns the transports on which a node accepts packets.
    pub fn accepted(self) -> impl Iterator<Item = Transport> {
        let second = match self.phase {
            OverlayPhase::Stable => None,
            OverlayPhase::Preparing(second) | OverlayPhase::Retiring(second) => Some(second),
        };
        [self.sending].into_iter().chain(second)
    }

    /// Returns whether a node accepts unencrypted packets.
    #[must_use]
    pub fn accepts_plain(self) -> bool {
        self.accepted().any(|transport| transport == Transport::Plain)
    }
}

/// The cluster's settings for overlay encryption.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct OverlayConfig {
    /// The current stage.
    pub stage: OverlayStage,
    /// When the stage began.
    pub since: Timestamp,
    /// The transport toward which the leader advances.
    pub wanted: Transport,
    /// The highest key generation that was requested. Keys of earlier requests are never used again.
    pub generation: u32,
    /// When the nodes switched to the current transport.
    pub switched: Timestamp,
    /// Why the last change was abandoned.
    pub failure: Option<String>,
}

impl OverlayConfig {
    /// Returns the settings of a cluster that is encrypted from the start. WireGuard takes the data
    /// port, so that no other port has to be open.
    #[must_use]
    pub fn encrypted(data_port: u16, now: Timestamp) -> Self {
        let [wireguard, rotation, vxlan] = OverlayPorts::around(data_port);
        Self::stable(OverlayPorts { vxlan, wireguard, rotation }, Transport::Encrypted(0), now)
    }

    /// Returns the settings of a cluster that has never been encrypted. VXLAN keeps the data port,
    /// because the port of a running device cannot change.
    #[must_use]
    pub fn plain(data_port: u16, now: Timestamp) -> Self {
        let [vxlan, wireguard, rotation] = OverlayPorts::around(data_port);
        Self::stable(OverlayPorts { vxlan, wireguard, rotation }, Transport::Plain, now)
    }

    fn stable(ports: OverlayPorts, sending: Transport, now: Timestamp) -> Self {
        let stage = OverlayStage { number: 1, ports, sending, phase: OverlayPhase::Stable };
        Self { stage, since: now, wanted: sending, generation: 0, switched: now, failure: None }
    }

    /// Returns whether the leader has further stages to go through.
    #[must_use]
    pub fn is_changing(&self) -> bool {
        self.stage.phase != OverlayPhase::Stable || self.wanted != self.stage.sending
    }
}

/// A node's public WireGuard key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TunnelKey {
    /// The key's generation.
    pub generation: u32,
    /// The Curve25519 public key.
    pub public: [u8; 32],
}

/// What a node reports about its tunnels. Only data that rarely changes belongs here, because each
/// change is written to the Raft log.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TunnelReport {
    /// The number of the last stage that the node has applied.
    pub stage: u64,
    /// The node's keys.
    pub keys: Vec<TunnelKey>,
    /// The node's advertised address, followed by the other addresses of its host.
    pub addresses: Vec<IpAddr>,
    /// Some of the peers that the node has not reached on the transport that is being prepared.
    pub unreachable: Vec<NodeId>,
    /// Whether the round trip to a manager is long.
    pub is_distant: bool,
}

/// What a node needs for its tunnel to a peer.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PeerTunnel {
    /// The peer's host name, for messages.
    pub hostname: String,
    /// The peer's keys.
    pub keys: Vec<TunnelKey>,
    /// The addresses at which the peer may be reachable.
    pub addresses: Vec<IpAddr>,
    /// Whether the peer forwards packets between nodes that have no direct path.
    pub is_relay: bool,
    /// Whether the peer is down, so that no change has to wait for it.
    pub is_down: bool,
}

impl Node {
    /// Returns the address from which the leader sees the node connect, if the node neither has nor
    /// advertises it. Such a node is behind NAT, and other hosts cannot connect to it.
    #[must_use]
    pub fn nat_address(&self) -> Option<IpAddr> {
        let observed: IpAddr = self.status.address.parse().ok()?;
        let own = &self.network.tunnel.as_ref()?.addresses;
        (!own.is_empty() && !own.contains(&observed) && !observed.is_loopback()).then_some(observed)
    }

    /// Returns whether the node can be part of the overlay only through tunnels, because it is behind
    /// NAT or advertises an IPv6 address.
    #[must_use]
    pub fn needs_tunnels(&self) -> bool {
        self.nat_address().is_some() || self.network.tunnel.is_some() && self.description.data_address.is_none()
    }
}
