//! A plain container: what was asked for, and how it is. It is kept on disk so, and read by later versions: a new field needs a default.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::time::Duration;

use cluster_runtime::Standalone;
use cluster_types::{NetworkId, PublishedPort, TaskAddress, TaskId, TaskSpec};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use sha2::{Digest as _, Sha256};

use crate::{Health, PlainError, Restart};

/// The 64 digits by which docker's clients know a container, be it a task's or a plain one.
#[must_use]
pub fn container_id(task: TaskId) -> String {
    digits(task.bits())
}

pub(crate) fn digits(bits: u128) -> String {
    format!("{:x}", Sha256::digest(bits.to_be_bytes()))
}

/// See the module.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Container {
    /// What the runtime knows it by.
    pub task: TaskId,
    /// What people know it by: [`container_id`] of that.
    pub id: String,
    /// When it was made, in nanoseconds since the epoch.
    pub created_ns: u64,
    /// What was asked for.
    pub wish: Wish,
    /// How it is.
    pub state: State,
    /// It is a task's: it can be looked at, entered and ended, and all else is its service's.
    #[serde(skip)]
    pub is_task: bool,
}

/// What a container is to be.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Wish {
    /// Unique on its host.
    pub name: String,
    /// Its image as it was named. The spec has the digest that this meant.
    pub image: String,
    /// The id of that image.
    pub image_id: String,
    /// What runs. With `NetworkMode::Service` it names the id of the container whose network is shared.
    pub spec: TaskSpec,
    /// What no task has.
    pub standalone: Standalone,
    /// The ports that are opened on the host when it starts.
    pub ports: Vec<PublishedPort>,
    /// Its networks.
    pub endpoints: Vec<Endpoint>,
    /// What happens when it ends.
    pub restart: Restart,
    /// It is removed when it ends.
    pub auto_remove: bool,
    /// Its input ends with that of who was attached at its start.
    pub input_once: bool,
    /// Those of its volumes that were made for it without a name.
    pub anonymous: Vec<String>,
    /// The request in the front end's own words, to be given back.
    pub given: Value,
}

/// A container in one network.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Endpoint {
    /// Which.
    pub network: NetworkId,
    /// That network's name: it outlives the network, and leads to the next one that has it.
    pub name: String,
    /// Further names of the container there.
    pub aliases: Vec<String>,
    /// Further names of other containers there: `NAME:ALIAS`.
    pub links: Vec<String>,
    /// The address that it is to have.
    pub fixed: Option<Ipv4Addr>,
}

/// Where a container is in its life.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Phase {
    /// It has never run.
    #[default]
    Created,
    /// Its process runs.
    Running,
    /// Its processes stand still.
    Paused,
    /// It has ended, and is to start again in a moment.
    Restarting,
    /// It has ended.
    Exited,
    /// It is being taken away.
    Removing,
    /// It is gone. Only who waited for that sees it.
    Removed,
}

impl Phase {
    /// Docker's word.
    #[must_use]
    pub fn word(self) -> &'static str {
        match self {
            Self::Created => "created",
            Self::Running => "running",
            Self::Paused => "paused",
            Self::Restarting => "restarting",
            Self::Exited => "exited",
            Self::Removing | Self::Removed => "removing",
        }
    }

    /// Whether it has a process.
    #[must_use]
    pub fn has_process(self) -> bool {
        matches!(self, Self::Running | Self::Paused)
    }

    /// Whether it counts as running: it has a process, or is about to have the next one.
    #[must_use]
    pub fn is_up(self) -> bool {
        self.has_process() || self == Self::Restarting
    }
}

/// How a container is.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct State {
    /// Where it is.
    pub phase: Phase,
    /// Its first process, while it has one.
    pub pid: u32,
    /// How it ended last.
    pub code: i32,
    /// Why its last start failed.
    pub error: String,
    /// Whether it ended for want of memory.
    pub is_out_of_memory: bool,
    /// When it started last, in nanoseconds since the epoch; zero is never.
    pub started_ns: u64,
    /// When it ended last.
    pub ended_ns: u64,
    /// How often it has ended or failed to start.
    pub ends: u64,
    /// How often its policy has started it since somebody did.
    pub restarts: u64,
    /// How long the last of these waited.
    pub delay: Duration,
    /// Somebody has stopped it: its policy leaves it so.
    pub is_stopped: bool,
    /// What its check says, if it has one.
    pub health: Option<Health>,
    /// Its addresses, while it has a process. The first is that of its ports and its way out.
    pub addresses: Vec<TaskAddress>,
    /// Its open ports, with their real numbers.
    pub ports: Vec<PublishedPort>,
}

impl Container {
    /// The first 12 digits of its id.
    #[must_use]
    pub fn short_id(&self) -> &str {
        self.id.get(..12).unwrap_or(&self.id)
    }

    /// Its labels.
    #[must_use]
    pub fn labels(&self) -> &BTreeMap<String, String> {
        &self.wish.spec.container.labels
    }

    /// Its address in a network, while it has one.
    #[must_use]
    pub fn address(&self, network: NetworkId) -> Option<Ipv4Addr> {
        self.state.addresses.iter().find(|has| has.network == network).map(|has| has.address)
    }

    /// Whether it mounts a volume.
    #[must_use]
    pub fn uses(&self, volume: &str) -> bool {
        self.wish.spec.container.volumes().any(|mounted| mounted.name == volume)
    }

    /// Refuses what needs processes that move.
    ///
    /// # Errors
    /// When it has none.
    pub fn must_run(&self) -> Result<(), PlainError> {
        let trouble = match self.state.phase {
            Phase::Running => return Ok(()),
            Phase::Paused => "is paused, unpause the container before exec",
            Phase::Restarting => "is restarting, wait until the container is running",
            Phase::Created | Phase::Exited | Phase::Removing | Phase::Removed => "is not running",
        };
        Err(PlainError::Conflict(format!("Container {} {trouble}", self.id)))
    }
}

/// Whether a text can name a container or a volume.
pub(crate) fn is_name(name: &str) -> bool {
    let is_plain = name.chars().all(|letter| letter.is_ascii_alphanumeric() || "_.-".contains(letter));
    (2..=200).contains(&name.len()) && is_plain && name.starts_with(|letter: char| letter.is_ascii_alphanumeric())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_can_be_that_of_a_file() {
        assert!(["web", "shop_db-1.a", "11"].into_iter().all(is_name));
        assert!(!["", "a", "..", ".a", "-a", "a/b", "a b", "ä1"].into_iter().any(is_name));
    }
}
