//! Placement constraints and preferences, generic resources, and the policy for node loss.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::{Constraint, Platform};

/// The rules for where a service's tasks must and should run.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Placement {
    /// The constraints, all of which a node must satisfy.
    pub constraints: Vec<Constraint>,
    /// The maximum number of the service's tasks on one node, or 0 for no limit.
    pub max_per_node: u64,
    /// The node labels by which tasks are spread, such as `node.labels.zone`, in order of priority.
    /// Tasks are spread across the values of each label. Nodes without the label form one group.
    pub preferences: Vec<String>,
    /// Weighted preferences for or against nodes. Unlike constraints, they need not be satisfied.
    pub affinities: Vec<Affinity>,
    /// How nodes that are otherwise equal are ranked.
    pub ranking: Ranking,
    /// The platforms that the user allows; empty for any.
    pub platforms: Vec<Platform>,
    /// Whether running tasks move to nodes that join or return, until they are spread evenly. If
    /// false, only `cluster rebalance` moves them.
    pub auto_rebalance: bool,
    /// The platforms that the pinned image supports, or empty if they are not known. Only managers
    /// set this field, and clients never see it. It is kept separate from the user's `platforms` so
    /// that the two cannot be confused when the image changes.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub image_platforms: Vec<Platform>,
}

/// How nodes that are otherwise equal are ranked.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Ranking {
    /// Prefers the node with the largest unreserved share of its resources.
    #[default]
    Spread,
    /// Among the nodes on which the task fits, prefers the one with the smallest unreserved share
    /// of its resources.
    Binpack,
}

/// A weighted preference for or against nodes. A matching node gains or loses `weight`.
///
/// The text form is `service==db`, `service!=db` or a constraint, optionally followed by `:WEIGHT`
/// (default 50).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Affinity {
    /// The condition that nodes are tested for.
    pub target: AffinityTarget,
    /// The weight, from 1 to 100.
    pub weight: u8,
}

/// The condition of an affinity.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum AffinityTarget {
    /// Prefers nodes that run tasks of the service with this name or id.
    With(String),
    /// Avoids nodes that run tasks of this service.
    Without(String),
    /// Prefers nodes that satisfy a constraint.
    Node(Constraint),
}

/// The weight of an affinity that does not specify one.
const DEFAULT_WEIGHT: u8 = 50;

impl fmt::Display for Affinity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.target {
            AffinityTarget::With(service) => write!(f, "service == {service}:{}", self.weight),
            AffinityTarget::Without(service) => write!(f, "service != {service}:{}", self.weight),
            AffinityTarget::Node(constraint) => write!(f, "{constraint}:{}", self.weight),
        }
    }
}

impl FromStr for Affinity {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (desired, weight) = match text.rsplit_once(':') {
            Some((desired, weight)) if weight.bytes().all(|byte| byte.is_ascii_digit()) && !weight.is_empty() => {
                let weight = weight.parse().ok().filter(|weight| (1..=100).contains(weight));
                (desired, weight.ok_or_else(|| format!("`{text}`: the weight must be between 1 and 100"))?)
            }
            Some(_) | None => (text, DEFAULT_WEIGHT),
        };
        let service = desired.trim().strip_prefix("service").map(str::trim_start);
        let named = |name: &str| match name.trim() {
            "" => Err(format!("`{text}` is missing a service name")),
            name => Ok(name.to_owned()),
        };
        let target = match service.map(|rest| (rest.strip_prefix("=="), rest.strip_prefix("!="))) {
            Some((Some(name), _)) => AffinityTarget::With(named(name)?),
            Some((None, Some(name))) => AffinityTarget::Without(named(name)?),
            Some((None, None)) | None => AffinityTarget::Node(desired.parse().map_err(|error| format!("{error}"))?),
        };
        Ok(Self { target, weight })
    }
}

/// A node's supply of one kind of generic resource.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum GenericPool {
    /// A number of interchangeable instances.
    Count(u64),
    /// Named instances, each of which is granted to one task: plain names, device paths such as
    /// `/dev/dri0`, or CDI names such as `vendor.com/gpu=0`.
    Named(BTreeSet<String>),
}

/// Generic resources by kind, such as `gpu`.
pub type GenericPools = BTreeMap<String, GenericPool>;

/// The number of instances of each kind that a task requests.
pub type GenericRequests = BTreeMap<String, u64>;

/// The instances granted to a task, by kind. Instances of a counted kind have the placeholder names
/// `0`, `1` and so on.
pub type GenericGrant = BTreeMap<String, Vec<String>>;

/// The policy for a service's tasks when their node is lost.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "lowercase")]
pub enum NodeLossPolicy {
    /// Waits indefinitely for the node to return or be removed.
    Keep,
    /// Replaces the tasks once the node has been down for a given time.
    Replace {
        /// The delay, measured from when the node is marked down.
        after: Duration,
    },
    /// Like `Replace`, but also replaces tasks that have a volume on the node. The replacement
    /// starts with an empty volume.
    Fresh {
        /// The delay, measured from when the node is marked down.
        after: Duration,
    },
    /// Like `Replace`, but the volumes on the node are also restored from their newest backups on
    /// another node.
    Restore {
        /// The delay, measured from when the node is marked down.
        after: Duration,
    },
}

impl NodeLossPolicy {
    /// What replaces the default for a running job that another service waits for, such as a migration.
    pub const FOR_MIGRATIONS: Self = Self::Replace { after: Duration::from_secs(5 * 60) };

    /// Returns how long the node must be down before its tasks are replaced, or `None` if they never
    /// are.
    #[must_use]
    pub fn delay(self) -> Option<Duration> {
        match self {
            Self::Keep => None,
            Self::Replace { after } | Self::Fresh { after } | Self::Restore { after } => Some(after),
        }
    }
}

impl Default for NodeLossPolicy {
    fn default() -> Self {
        Self::Replace { after: Duration::ZERO }
    }
}

impl FromStr for NodeLossPolicy {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text.split_once('=').unwrap_or((text, "0")) {
            ("keep", "0") => Ok(Self::Keep),
            ("replace", after) => crate::duration::parse(after).map(|after| Self::Replace { after }),
            ("fresh", after) => crate::duration::parse(after).map(|after| Self::Fresh { after }),
            ("restore", after) => crate::duration::parse(after).map(|after| Self::Restore { after }),
            _ => Err(format!(
                "invalid node-loss policy `{text}`: use keep, replace[=DELAY], restore[=DELAY] or fresh[=DELAY], such as replace=5m"
            )),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn affinities_are_parsed_and_printed() {
        for (text, printed) in [
            ("service==db", "service == db:50"),
            ("service != web:100", "service != web:100"),
            ("node.labels.disk==ssd:5", "node.labels.disk == ssd:5"),
        ] {
            assert_eq!(text.parse::<Affinity>().unwrap().to_string(), printed);
        }
        for text in ["", "service==", "service==db:0", "service==db:101", "what"] {
            assert!(text.parse::<Affinity>().is_err(), "{text} was accepted");
        }
    }
}
