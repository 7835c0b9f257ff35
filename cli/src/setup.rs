//! Setup: a machine becomes a host of a cluster, or stops to be one. `node add`, `init HOST` and `uninstall` have it done.
//!
//! The caller's end is a `Link`: one ssh that carries this very program there and then speaks with it. The machine's end is [`there`]: it checks,
//! changes and undoes. What was begun and not said to be kept is undone when the caller is gone.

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

/// Where the program belongs.
const PROGRAM: &str = "/usr/bin/cluster";
/// The program as it came, until it is put there.
const FRESH: &str = "/usr/bin/.cluster-new";

/// What the caller wants.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Ask {
    /// Whether the machine could take part. Nothing is changed.
    Check(Part, Via),
    /// It takes part: program, unit, daemon, cluster.
    Enter(Part, Via),
    /// Reverts what was begun.
    Undo,
    /// All is well: nothing of it is to be undone.
    Keep,
    /// Everything goes but volumes.
    Remove {
        /// Whatever the cluster says, or when it cannot be asked.
        force: bool,
    },
}

/// The machine's part in a cluster.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) enum Part {
    /// The first manager of a new one.
    First(First),
    /// A further node.
    Further {
        /// The cluster's id.
        cluster: String,
        /// Its role is in it.
        token: String,
        /// Of a manager.
        address: String,
        /// The address that other nodes reach this one at. It is chosen automatically if empty.
        advertise: String,
        /// The overlay's UDP port.
        data_port: u32,
    },
}

/// How ssh reached the machine.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Via {
    /// The host in `USER@HOST`.
    host: String,
    is_default_port: bool,
}

/// A new cluster, as `init` has it. What is empty or zero is filled in.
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

/// What the machine answers.
#[derive(Debug, Serialize, Deserialize)]
enum Told {
    /// More is to come.
    Line(Line),
    Done(Standing),
    Failed(Refusal),
}

/// A failure on its way.
#[derive(Debug, Serialize, Deserialize)]
struct Refusal {
    code: String,
    what: String,
    causes: Vec<String>,
    fixes: Vec<String>,
    note: Option<String>,
}

/// A check that was made, or a step.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Line {
    pub(crate) word: Word,
    pub(crate) check: String,
    pub(crate) result: String,
}

/// What came of it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Word {
    Ok,
    Skip,
    Warn,
    Fail,
}

/// Where the machine stands.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Standing {
    pub(crate) hostname: String,
    /// Empty while it is no node.
    pub(crate) node: String,
    /// Whether nothing was left to do.
    pub(crate) was_member: bool,
    /// Of a first manager: what `init` says.
    pub(crate) cluster: String,
    pub(crate) address: String,
    pub(crate) reason: String,
    /// With autolock.
    #[serde(default)]
    pub(crate) unlock_key: String,
}

/// Hears of each line.
type Tell<'a> = &'a (dyn Fn(Line) + Send + Sync);

impl Line {
    fn new(word: Word, check: &str, result: impl Into<String>) -> Self {
        Self { word, check: check.to_owned(), result: result.into() }
    }

    /// `  ok    clock        12 ms apart`, with the machine's name before the check where there are several.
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
