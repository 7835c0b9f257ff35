//! Host setup over ssh: installs a machine as a node of a cluster, or uninstalls it. Used by
//! `node add`, `init HOST` and `uninstall`.
//!
//! The local side is a `SetupSession`: one ssh connection that uploads this binary, starts it and
//! sends it requests. The remote side is [`remote`], which checks the host, changes it and rolls
//! back. Changes that were not confirmed are rolled back when the connection closes.

mod begun;
mod check;
mod link;
mod machines;
mod place;
mod removal;
mod service;
mod startup;
mod successor;
pub(crate) mod there;

use cluster_api::pb;
use cluster_client::Failure;
use serde::{Deserialize, Serialize};

use crate::render::error;

pub(crate) use machines::{Access, Machine, Machines};
pub(crate) use removal::halt;
pub(crate) use service::stop_containers;
pub(crate) use startup::SLOW_START;
pub(crate) use successor::{Running, Successor};

/// The path at which the binary is installed.
const PROGRAM: &str = "/usr/bin/cluster";
/// The path of the uploaded binary until it is installed.
const FRESH: &str = "/usr/bin/.cluster-new";

/// A request to the remote side.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Ask {
    /// Checks whether the host can become a node, without changing anything.
    Check(Part, Via),
    /// Installs the binary and the systemd unit, starts the daemon, and creates or joins the
    /// cluster.
    Enter(Part, Via),
    /// Rolls back the changes made so far.
    Undo,
    /// Confirms the changes, so that they are no longer rolled back.
    Keep,
    /// Uninstalls everything except volumes.
    Remove {
        /// Whether to continue even if the cluster objects or is unreachable.
        force: bool,
    },
}

/// Whether the host creates a cluster or joins one.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) enum Part {
    /// The host becomes the first manager of a new cluster.
    First(First),
    /// The host joins an existing cluster.
    Further {
        /// The cluster's ID.
        cluster: String,
        /// The join token, which determines the node's role.
        token: String,
        /// The address of a manager.
        address: String,
        /// The address that other nodes reach this one at. It is chosen automatically if empty.
        advertise: String,
        /// The overlay's UDP port.
        data_port: u32,
    },
}

/// The address by which ssh reached the host.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Via {
    /// The host in `USER@HOST`.
    host: String,
    is_default_port: bool,
}

/// The settings of a new cluster, as given to `init`. Empty or zero values get defaults.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct First {
    pub(crate) name: String,
    pub(crate) advertise: String,
    pub(crate) pool: String,
    pub(crate) network_prefix: u32,
    pub(crate) data_port: u32,
    #[serde(default)]
    pub(crate) autolock: bool,
}

/// A response from the remote side.
#[derive(Debug, Serialize, Deserialize)]
enum Told {
    /// A progress line. More responses follow.
    Line(Line),
    Done(Standing),
    Failed(Refusal),
}

/// The serialized form of a [`Failure`].
#[derive(Debug, Serialize, Deserialize)]
struct Refusal {
    code: String,
    what: String,
    causes: Vec<String>,
    fixes: Vec<String>,
    note: Option<String>,
}

/// The result of one check or step.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Line {
    pub(crate) word: Word,
    pub(crate) check: String,
    pub(crate) result: String,
}

/// The status of a check or step.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Word {
    Ok,
    Skip,
    Warn,
    Fail,
}

/// A host's cluster membership.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Standing {
    pub(crate) hostname: String,
    /// The node ID, or empty if the host is not a node.
    pub(crate) node: String,
    /// Whether the host was already a member, so that nothing had to be done.
    pub(crate) was_member: bool,
    /// The cluster's name. This and the next two fields are what `init` reports for a first
    /// manager.
    pub(crate) cluster: String,
    pub(crate) address: String,
    pub(crate) reason: String,
    /// The unlock key, if autolock is enabled.
    #[serde(default)]
    pub(crate) unlock_key: String,
}

/// A callback that receives each progress line.
type Tell<'a> = &'a (dyn Fn(Line) + Send + Sync);

impl Line {
    fn new(word: Word, check: &str, result: impl Into<String>) -> Self {
        Self { word, check: check.to_owned(), result: result.into() }
    }

    /// Formats the line, such as `  ok    clock        12 ms apart`. `machine` is a prefix that
    /// names the host when there are several.
    pub(crate) fn text(&self, machine: &str) -> String {
        let word = match self.word {
            Word::Ok => "ok",
            Word::Skip => "skip",
            Word::Warn => "warn",
            Word::Fail => "FAIL",
        };
        format!("  {word:<5} {machine}{:<12} {}", self.check, self.result).trim_end().to_owned()
    }
}

impl From<pb::JoinResponse> for Line {
    fn from(told: pb::JoinResponse) -> Self {
        Self { word: if told.skipped { Word::Skip } else { Word::Ok }, check: told.check, result: told.result }
    }
}

impl From<First> for pb::InitRequest {
    fn from(first: First) -> Self {
        let network = pb::NetworkPool { pool: first.pool, network_prefix: first.network_prefix, data_port: first.data_port };
        Self { name: first.name, advertise_address: first.advertise, network: Some(network), autolock: first.autolock }
    }
}

impl From<Failure> for Refusal {
    fn from(failure: Failure) -> Self {
        let (what, causes) = error::said(&failure);
        Self { code: failure.code.unwrap_or_default().into(), what, causes, fixes: failure.fixes, note: failure.note }
    }
}

impl From<Refusal> for Failure {
    fn from(refusal: Refusal) -> Self {
        let failure = refusal.causes.into_iter().fold(Self::new(&refusal.code, refusal.what), Self::cause);
        Self { fixes: refusal.fixes, note: refusal.note, ..failure }
    }
}
