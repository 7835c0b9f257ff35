//! Nodes: their description, liveness and Raft membership.
//!
//! Each field has exactly one writer, defined by the steps in `change.rs`.

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, SocketAddr};

use serde::{Deserialize, Serialize};

use crate::{FormatVersion, GenericPools, Meta, NodeId, NodeNetwork, NodeSpec, Reservation, Role, StandaloneUsage, Timestamp};

/// A member of the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Node {
    /// The object's version and timestamps.
    pub meta: Meta,
    /// The node's id.
    pub id: NodeId,
    /// The settings that users control.
    pub spec: NodeSpec,
    /// The agent's description of its host. Written by the dispatcher.
    pub description: NodeDescription,
    /// The node's liveness. Written by the dispatcher and the liveness check.
    pub status: NodeStatus,
    /// The node's Raft membership, if it is in the Raft group.
    pub manager: Option<RaftMember>,
    /// The node's unique number in the overlay network, starting at 1. The allocator sets it once,
    /// and it never changes.
    pub number: Option<u16>,
    /// The network status that the agent reports. Written by the dispatcher.
    pub network: NodeNetwork,
    /// The names of the node's volume directories that belong to no volume. Written by the leader.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub found_volumes: BTreeSet<String>,
}

impl Node {
    /// Returns the address from which the node connects. A recovered cluster knows only the advertised
    /// one until the node has connected again.
    #[must_use]
    pub fn address(&self) -> String {
        let advertised = self.description.data_address.filter(|_| self.status.address.is_empty());
        advertised.map_or_else(|| self.status.address.clone(), |address| address.to_string())
    }

    /// Returns the reported fault, if any, that prevents containers on this node from serving
    /// traffic.
    ///
    /// A problem with the HTTP router, such as another web server on port 80, is not a fault,
    /// because it does not affect the node's containers. A node lists router problems last in its
    /// report, so a report that begins with a router problem contains no faults. If the node is
    /// down, its report is stale and is ignored.
    #[must_use]
    pub fn network_fault(&self) -> Option<&str> {
        self.network.last_error.as_deref().filter(|_| self.status.state != NodeState::Down && !self.network.failing_part.is_router())
    }

    /// Returns whether the node runs a version with an earlier format than this binary.
    #[must_use]
    pub fn is_outdated(&self) -> bool {
        self.description.format < FormatVersion::CURRENT
    }
}

/// A node's membership in the Raft group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RaftMember {
    /// The member's Raft id. The id is the log index at which the member was admitted, so ids are
    /// never reused.
    pub raft_id: u64,
    /// The member's gRPC address.
    pub address: SocketAddr,
}

/// An operating system and CPU architecture.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Platform {
    /// Such as `linux`.
    pub os: String,
    /// Such as `x86_64`.
    pub arch: String,
}

/// An agent's description of its host.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct NodeDescription {
    /// Host name.
    pub hostname: String,
    /// The operating system and CPU architecture.
    pub platform: Platform,
    /// The host's total CPU and memory.
    pub capacity: Reservation,
    /// Version of the daemon.
    pub version: String,
    /// The address to which other nodes send overlay traffic, or `None` if the node's address is
    /// not IPv4.
    pub data_address: Option<Ipv4Addr>,
    /// The generic resources that the host's administrator configured.
    #[serde(default)]
    pub generic: GenericPools,
    /// The port of the node's registry. A node without a registry stores no blobs for other nodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub registry: Option<u16>,
    /// The format of the node's binary.
    pub format: FormatVersion,
    /// What the host's standalone containers use.
    #[serde(default, skip_serializing_if = "StandaloneUsage::is_empty")]
    pub standalone: StandaloneUsage,
}

/// The liveness of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum NodeState {
    /// The node has not connected yet, or not since the leader changed.
    #[default]
    Unknown,
    /// The node has an open session.
    Ready,
    /// The session was lost and the heartbeat grace period is running. No tasks are stopped.
    Disconnected,
    /// The node did not reconnect within the grace period. Its tasks are replaced.
    Down,
}

impl NodeState {
    /// Returns the name shown to users.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Unknown => "unknown",
            Self::Ready => "ready",
            Self::Disconnected => "disconnected",
            Self::Down => "down",
        }
    }
}

/// A node's liveness, as observed by the managers.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct NodeStatus {
    /// The current state.
    pub state: NodeState,
    /// A human-readable reason for the state.
    pub message: String,
    /// The remote address of the node's session.
    pub address: String,
    /// The time at which the node entered this state.
    pub since: Timestamp,
    /// The expiry time of the newest certificate that the node has presented. A certificate older
    /// than that one cannot be renewed once it has expired, because someone other than the node may
    /// hold a copy of it.
    #[serde(default)]
    pub certified: Timestamp,
    /// Whether the daemon shut down cleanly for a restart or upgrade and is expected back soon. Its
    /// containers keep running in the meantime.
    #[serde(default)]
    pub restarting: bool,
}

impl NodeSpec {
    /// Returns whether the node serves HTTP routes and receives their private keys.
    #[must_use]
    pub fn serves_routes(&self) -> bool {
        self.labels.get(crate::route::ROUTER_LABEL).is_none_or(|value| value != "off")
    }
}

impl Node {
    /// Returns whether new tasks may be scheduled on the node, which requires it to be ready and
    /// active.
    #[must_use]
    pub fn is_schedulable(&self) -> bool {
        self.status.state == NodeState::Ready && self.spec.availability == crate::Availability::Active
    }

    /// Returns whether the node's desired role is manager.
    #[must_use]
    pub fn is_manager(&self) -> bool {
        self.spec.role == Role::Manager
    }

    /// Returns the role that the node's certificate should have. A demoted node remains a manager
    /// until it has left the Raft group.
    #[must_use]
    pub fn role(&self) -> Role {
        match (self.spec.role, &self.manager) {
            (Role::Worker, None) => Role::Worker,
            (Role::Worker, Some(_)) | (Role::Manager, _) => Role::Manager,
        }
    }
}
