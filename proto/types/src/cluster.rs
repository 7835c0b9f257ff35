//! The cluster object, which holds the CA, the join secrets and the address pool.

use std::fmt;
use std::net::SocketAddr;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::overlay::{OverlayConfig, Transport};
use crate::{ClusterId, Meta, NetworkPool, NodeId, RequestId, Role, Timestamp, UnlockKey};

/// The cluster-wide settings. The state has exactly one such object.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Cluster {
    /// The object's version and timestamps.
    pub meta: Meta,
    /// The cluster id, which is the organization name in every node certificate.
    pub id: ClusterId,
    /// The display name.
    pub name: String,
    /// Identifies the last recovery from quorum loss. It starts at 1, and each recovery raises it
    /// to a value based on the clock. Agents reject managers with a lower incarnation.
    pub incarnation: u64,
    /// The certificate authority.
    pub ca: CaRoot,
    /// The secrets of the join tokens.
    pub join: JoinSecrets,
    /// The pool from which addresses are allocated.
    pub network: NetworkPool,
    /// The addresses of the managers that the last recovery from quorum loss removed. They are kept
    /// because someone may have run a separate recovery on one of those managers, which would split
    /// the cluster.
    #[serde(default)]
    pub given_up: Vec<SocketAddr>,
    /// The settings for encryption at rest on managers. This is `None` in a cluster that was
    /// created before encryption existed, for as long as that cluster can still be downgraded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub encryption: Option<EncryptionConfig>,
    /// How long a node may be unresponsive before it is marked down. If unset, the timeout depends
    /// on the cluster's size.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node_timeout: Option<Duration>,
    /// The swarm settings that Docker clients have set and expect to read back, as JSON. They have
    /// no effect, and only the Docker API interprets them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub docker_settings: Option<String>,
    /// The encryption of the overlay. This is `None` if it has never been requested.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub overlay: Option<OverlayConfig>,
    /// Whether containers have IPv6 addresses.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub ipv6: bool,
    /// The automatic replacement of managers, if it is enabled.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub manager_policy: Option<ManagerPolicy>,
    /// The rotation of the certificate authority, while one is in progress.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca_rotation: Option<CaRotation>,
    /// One PEM text for each recent rotation, with the former root and its signature on the next
    /// root. With these, an access token that pins a former root can verify the managers.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ca_lineage: Vec<String>,
    /// The number of releases that each stack keeps, if it is not the default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kept_releases: Option<u32>,
}

impl Cluster {
    /// Returns whether nodes send their overlay traffic through tunnels.
    #[must_use]
    pub fn is_overlay_encrypted(&self) -> bool {
        self.overlay.as_ref().is_some_and(|overlay| overlay.stage.sending != Transport::Plain)
    }

    /// Returns the UDP port on which hosts currently exchange overlay traffic.
    #[must_use]
    pub fn overlay_port(&self) -> u16 {
        self.overlay.as_ref().map_or(self.network.data_port, |overlay| overlay.stage.ports.of(overlay.stage.sending))
    }

    /// Returns the root certificates that nodes trust as PEM, starting with the one that signs.
    #[must_use]
    pub fn trusted_roots(&self) -> String {
        let second = match &self.ca_rotation {
            Some(CaRotation::Distributing(next)) => &next.certificate,
            Some(CaRotation::Reissuing(former)) => former,
            Some(CaRotation::Retiring) | None => "",
        };
        format!("{}{second}", self.ca.certificate)
    }
}

/// The phase of a rotation of the certificate authority. Every node renews its certificate in each.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum CaRotation {
    /// Nodes learn to trust this new root, which does not sign yet.
    Distributing(CaRoot),
    /// The new root signs, and nodes still trust this former root certificate.
    Reissuing(String),
    /// Nodes stop trusting the former root.
    Retiring,
}

/// The settings and the progress of the automatic replacement of managers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ManagerPolicy {
    /// The number of managers that the cluster should have.
    pub count: u32,
    /// How long a manager must be down before it is replaced.
    pub replace_after: Duration,
    /// The node that is being promoted, and when its promotion began.
    pub candidate: Option<(NodeId, Timestamp)>,
    /// The last node whose promotion failed. The other eligible nodes are tried first.
    pub failed: Option<NodeId>,
}

impl ManagerPolicy {
    /// The node label, as a key and a value, that allows a worker to be promoted automatically.
    pub const ELIGIBLE_LABEL: (&str, &str) = ("cluster.manager", "eligible");
    /// The default of `replace_after`.
    pub const DEFAULT_DELAY: Duration = Duration::from_secs(5 * 60);
}

/// The settings for encryption at rest. Each manager encrypts its data with its own key.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct EncryptionConfig {
    /// The key that encrypts the managers' own keys (autolock). If `None`, those keys are stored
    /// unencrypted next to each node's identity.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unlock: Option<UnlockKey>,
}

/// The certificate authority of the cluster.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CaRoot {
    /// Root certificate, PEM.
    pub certificate: String,
    /// Its private key, PKCS #8 PEM. Managers only.
    pub key: String,
}

/// Omits the private key.
impl fmt::Debug for CaRoot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("CaRoot")
    }
}

/// The secrets of the join tokens.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct JoinSecrets {
    /// The secret for joining as a worker.
    pub worker: JoinSecret,
    /// The secret for joining as a manager.
    pub manager: JoinSecret,
    /// The secrets of the tokens that expire or can be used up, the oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub limited: Vec<LimitedJoinSecret>,
}

/// The secret of a join token that expires or can be used up.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LimitedJoinSecret {
    /// The request that created the token.
    pub request: RequestId,
    /// The role that the token grants.
    pub role: Role,
    /// The secret and its expiry.
    pub secret: JoinSecret,
    /// The number of nodes that may still join, if it is limited.
    pub uses_left: Option<u32>,
}

/// The secret of one join token.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct JoinSecret {
    /// 128 random bits as `[high, low]` words.
    pub words: [u64; 2],
    /// The expiry time, or `None` if the secret never expires.
    pub expires: Option<Timestamp>,
}

impl JoinSecret {
    /// Returns the secret as one number, as used in [`crate::JoinToken`].
    #[must_use]
    pub fn bits(&self) -> u128 {
        (u128::from(self.words[0]) << 64) | u128::from(self.words[1])
    }
}

/// Omits the secret.
impl fmt::Debug for JoinSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("JoinSecret")
    }
}
