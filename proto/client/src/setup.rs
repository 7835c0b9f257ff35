//! The protocol that installs or removes `cluster` on a host, for `node add`, `init HOST` and
//! `uninstall`.
//!
//! The client copies the binary to the host over one SSH connection, starts it there, and exchanges
//! JSON lines with it. The crate `cluster-install` implements the host's side. When the connection
//! closes, the host rolls back every change that the client has not confirmed.

use std::time::Duration;

use cluster_api::pb;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use crate::failure::Failure;

/// The longest time that a daemon may take to start on a slow host.
pub const MAX_STARTUP_TIME: Duration = Duration::from_secs(600);
/// The path at which the binary is installed.
pub const BINARY_PATH: &str = "/usr/bin/cluster";
/// The path of the uploaded binary until it is installed.
pub const STAGED_BINARY_PATH: &str = "/usr/bin/.cluster-new";

/// A request to the remote side.
#[derive(Debug, Serialize, Deserialize)]
pub enum SetupRequest {
    /// Checks whether the host can become a node, without changing anything.
    Check(SetupRole, SshOrigin),
    /// Installs the binary and the systemd unit, starts the daemon, and creates or joins the
    /// cluster.
    Enter(SetupRole, SshOrigin),
    /// Rolls back the changes made so far.
    Undo,
    /// Confirms the changes, so that they are no longer rolled back.
    Keep,
    /// Returns the host's node ID and the managers of its cluster, without changing anything.
    Describe,
    /// Uninstalls everything except volumes.
    Remove {
        /// Whether to continue even if the cluster rejects the node's removal or is unreachable.
        force: bool,
    },
}

/// Whether the host creates a cluster or joins one.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum SetupRole {
    /// The host becomes the first manager of a new cluster.
    First(NewCluster),
    /// The host joins an existing cluster.
    Further {
        /// The cluster's ID.
        cluster: String,
        /// The join token, which determines the node's role.
        token: String,
        /// The address of a manager.
        address: String,
        /// The address at which other nodes reach this node. If empty, it is chosen automatically.
        advertise: String,
        /// The overlay's UDP port.
        data_port: u32,
    },
}

/// The address by which ssh reached the host.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct SshOrigin {
    /// The host in `USER@HOST`.
    pub host: String,
    /// Whether SSH used port 22.
    pub is_default_port: bool,
}

/// The settings of a new cluster, as given to `init`. Empty or zero values get defaults.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct NewCluster {
    /// The cluster's name.
    pub name: String,
    /// The address at which other nodes reach this node.
    pub advertise: String,
    /// The address pool of the networks.
    pub pool: String,
    /// The prefix length of each network.
    pub network_prefix: u32,
    /// The overlay's UDP port.
    pub data_port: u32,
    /// Whether managers must be unlocked after a restart.
    #[serde(default)]
    pub autolock: bool,
    /// Whether the overlay is encrypted.
    #[serde(default)]
    pub overlay_encryption: Option<bool>,
    /// Whether containers have IPv6 addresses.
    #[serde(default)]
    pub ipv6: Option<bool>,
}

/// A response from the remote side.
#[derive(Debug, Serialize, Deserialize)]
pub enum SetupResponse {
    /// A progress line. More responses follow.
    Line(ReportLine),
    /// The request has succeeded.
    Done(HostState),
    /// The request has failed.
    Failed(RemoteFailure),
}

/// The serialized form of a [`Failure`].
#[derive(Debug, Serialize, Deserialize)]
pub struct RemoteFailure {
    /// The error code.
    pub code: String,
    /// The message.
    pub what: String,
    /// The causes, outermost first.
    pub causes: Vec<String>,
    /// The suggested fixes.
    pub fixes: Vec<String>,
    /// The state that the host was left in.
    pub note: Option<String>,
}

/// The result of one check or step.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportLine {
    /// The outcome.
    pub word: StepStatus,
    /// The name of the check or the step.
    pub check: String,
    /// The details.
    pub result: String,
}

/// The status of a check or step.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum StepStatus {
    /// The check or step passed.
    Ok,
    /// The check or step was skipped.
    Skip,
    /// The check or step passed with a warning.
    Warn,
    /// The check or step failed.
    Fail,
}

/// A host's cluster membership.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HostState {
    /// The host's name.
    pub hostname: String,
    /// The node ID, or empty if the host is not a node.
    pub node: String,
    /// Whether the host was already a member, so that nothing had to be done.
    pub was_member: bool,
    /// Whether the host is a manager that waits for its unlock key.
    pub is_locked: bool,
    /// The cluster's name. This field, `address` and `reason` hold the result of `init` on a
    /// cluster's first manager.
    pub cluster: String,
    /// The advertised address of a first manager.
    pub address: String,
    /// Why that address was chosen.
    pub reason: String,
    /// The unlock key, if autolock is enabled.
    #[serde(default)]
    pub unlock_key: String,
    /// The node IDs of the cluster's managers, if the host is one of them and was asked to describe itself.
    #[serde(default)]
    pub managers: Vec<String>,
}

impl ReportLine {
    /// Creates the report line for a check or step.
    pub fn new(word: StepStatus, check: &str, result: impl Into<String>) -> Self {
        Self { word, check: check.to_owned(), result: result.into() }
    }

    /// Formats the line, such as `  ok    clock        12 ms apart`. `machine` is a prefix that
    /// names the host when there are several.
    pub fn text(&self, machine: &str) -> String {
        let word = match self.word {
            StepStatus::Ok => "ok",
            StepStatus::Skip => "skip",
            StepStatus::Warn => "warn",
            StepStatus::Fail => "FAIL",
        };
        format!("  {word:<5} {machine}{:<12} {}", self.check, self.result).trim_end().to_owned()
    }
}

impl From<pb::JoinResponse> for ReportLine {
    fn from(told: pb::JoinResponse) -> Self {
        Self { word: if told.skipped { StepStatus::Skip } else { StepStatus::Ok }, check: told.check, result: told.result }
    }
}

impl From<NewCluster> for pb::InitRequest {
    fn from(first: NewCluster) -> Self {
        let network = pb::NetworkPool { pool: first.pool, network_prefix: first.network_prefix, data_port: first.data_port };
        Self {
            name: first.name,
            advertise_address: first.advertise,
            network: Some(network),
            autolock: first.autolock,
            overlay_encryption: first.overlay_encryption,
            ipv6: first.ipv6,
        }
    }
}

impl From<RemoteFailure> for Failure {
    fn from(refusal: RemoteFailure) -> Self {
        let failure = refusal.causes.into_iter().fold(Self::new(&refusal.code, refusal.what), Self::cause);
        Self { fixes: refusal.fixes, note: refusal.note, ..failure }
    }
}

/// Identifies the binary that a host is running.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunningBinary {
    /// The SHA-256 of the binary.
    pub digest: String,
    /// The reason that the last upgrade was rolled back, or empty if it was not.
    #[serde(rename = "trouble")]
    pub last_error: String,
}

/// Returns the SHA-256 of `bytes` in hexadecimal.
#[must_use]
pub fn sha256_hex(bytes: &[u8]) -> String {
    format!("{:x}", Sha256::digest(bytes))
}
