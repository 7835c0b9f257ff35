//! Volumes with a standby: a second copy on another node that can take over. See docs/decisions/0051.
//!
//! The volumes that containers mount together form a *set*, which is replicated and changes its node as a whole.

mod order;
mod pair;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::{Generation, NamedId, NodeId, Timestamp};

pub use order::{NodeReport, Order};
pub use pair::{DEFAULT_MAX_LOSS, Freshness, MIN_MAX_LOSS, Pair, Phase, Step, StepError, TAKEOVER_DELAY};

/// The replicated record of a set. Only the leader writes it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct StandbySet {
    /// The volumes by name.
    pub volumes: BTreeMap<String, Member>,
    /// The two nodes.
    pub pair: Pair,
    /// What the owner is doing with the directories.
    pub stage: Stage,
    /// Increases whenever a stage begins, so that the result of an earlier one does not count.
    pub round: u64,
    /// When the stage or the phase began.
    pub since: Timestamp,
    /// The nodes that may still have data from a part that they no longer have.
    pub former: BTreeSet<NodeId>,
    /// When the data of a standby that is behind was current, if that is known.
    pub copied: Option<Timestamp>,
    /// Why the set does not advance.
    pub error: Option<String>,
    /// The time before which the tasks are not stopped again, because the last stop was in vain.
    pub retry_at: Option<Timestamp>,
    /// The last change of the owner.
    pub succession: Option<Succession>,
    /// Whether a handover is about to begin. The owner then sends its changes at once, so that few are left for the stop.
    #[serde(default)]
    pub is_leaving: bool,
    /// The latest pair that a node has reported since a recovery, if that is later than the recorded one.
    #[serde(default)]
    pub later: Option<Pair>,
    /// For a former standby, the owner's latest snapshot when that standby was replaced. A later one has writes that the
    /// owner has lost.
    #[serde(default)]
    pub last_sent: BTreeMap<NodeId, SnapshotId>,
    /// For each recent takeover, the time of the standby's copy and the time of the takeover.
    #[serde(default)]
    pub losses: Vec<(Timestamp, Timestamp)>,
}

/// The pairing and the number of a snapshot.
pub type SnapshotId = (u64, u64);

/// A volume of a set. If it gets another directory, as in a restore, the set ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Member {
    /// The volume's ID.
    pub id: NamedId,
    /// The generation of its directory, which the standby's copy shares.
    pub generation: Generation,
}

/// The steps in the life of a set.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Stage {
    /// The owner copies the volumes while their tasks run.
    Copying(Direction),
    /// The tasks are stopped, and the owner copies the last changes and switches to the copy.
    Switching(Direction),
    /// The volumes are in the pool, and are replicated.
    Ready,
    /// The former standby makes its copy available to tasks.
    Promoting,
    /// The nodes give up their parts. The owner's data stays where it is.
    Ended {
        /// Whether the owner's data may be lost, so that the other nodes keep their copies as found data.
        keeps_copies: bool,
    },
}

/// Where a conversion puts the data.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Direction {
    /// Into the node's btrfs pool.
    IntoPool,
    /// Into ordinary directories.
    OutOfPool,
}

/// A change of the owner.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Succession {
    /// The former owner.
    pub from: NodeId,
    /// The [`Pair::pairing`] that has ended.
    pub pairing: u64,
    /// Whether the former owner had sent all its writes.
    pub is_handover: bool,
    /// How far the copy was behind when the former owner was last heard from, if that is known.
    pub lag: Option<Duration>,
}

impl Succession {
    /// Returns the longest span of writes that the new owner lacks from before the former one fell silent, if that is known.
    #[must_use]
    pub fn lost_seconds(&self) -> Option<u64> {
        // The owner reports its lag once per second.
        if self.is_handover { Some(0) } else { self.lag.map(|lag| lag.as_secs() + 2) }
    }

    /// Returns the rest of a sentence that begins with a volume, given the names of the former and the new owner.
    #[must_use]
    pub fn describe(&self, from: &str, to: &str) -> String {
        match self.lost_seconds() {
            Some(0) => format!("was handed over from {from} to {to} without a loss"),
            Some(seconds) => format!(
                "was taken over by {to}, which lacks up to {seconds} s of writes from before {from} fell silent, and any that {from} \
                 made in the 10 s after that"
            ),
            None => format!("was taken over by {to}, which lacks the last writes on {from}; their span is unknown"),
        }
    }
}

impl StandbySet {
    /// Returns the record of volumes that are about to be converted on their node.
    #[must_use]
    pub fn new(volumes: BTreeMap<String, Member>, pair: Pair, now: Timestamp) -> Self {
        let (stage, former) = (Stage::Copying(Direction::IntoPool), BTreeSet::new());
        Self {
            volumes,
            pair,
            stage,
            round: 1,
            since: now,
            former,
            copied: None,
            error: None,
            retry_at: None,
            succession: None,
            is_leaving: false,
            later: None,
            last_sent: BTreeMap::new(),
            losses: Vec::new(),
        }
    }

    /// Returns whether the set has ended.
    #[must_use]
    pub fn has_ended(&self) -> bool {
        matches!(self.stage, Stage::Ended { .. })
    }

    /// Returns whether the volume with this ID is a member.
    #[must_use]
    pub fn contains(&self, volume: NamedId) -> bool {
        self.volumes.values().any(|member| member.id == volume)
    }

    /// Returns whether no task may use the owner's directories.
    #[must_use]
    pub fn holds_tasks(&self) -> bool {
        match self.stage {
            Stage::Copying(_) => false,
            Stage::Switching(_) | Stage::Promoting => true,
            Stage::Ready => self.pair.phase == Phase::HandingOver,
            Stage::Ended { .. } => self.former.contains(&self.pair.owner),
        }
    }

    /// Returns whether the standby takes over by itself if the owner fails.
    #[must_use]
    pub fn is_current(&self) -> bool {
        self.stage == Stage::Ready && self.pair.freshness == Freshness::Current
    }

    /// Returns the latest pair that is known.
    #[must_use]
    pub fn latest_pair(&self) -> Pair {
        self.later.unwrap_or(self.pair)
    }

    /// Returns whether the newest snapshot of a former standby has writes that the owner lacks.
    #[must_use]
    pub fn lacks(&self, node: NodeId, newest: SnapshotId) -> bool {
        // The owner may have taken one more snapshot after its last report.
        self.last_sent.get(&node).is_some_and(|(pairing, number)| newest > (*pairing, number.saturating_add(1)))
    }

    /// Returns the nodes that get an [`Order`].
    #[must_use]
    pub fn nodes(&self) -> BTreeSet<NodeId> {
        self.pair.nodes().filter(|_| !self.has_ended()).chain(self.former.iter().copied()).collect()
    }

    /// Returns a word for the state.
    #[must_use]
    pub fn state(&self) -> &'static str {
        match (self.stage, self.pair.phase) {
            (Stage::Copying(Direction::IntoPool) | Stage::Switching(Direction::IntoPool), _) => "converting",
            (Stage::Copying(_) | Stage::Switching(_) | Stage::Ended { .. }, _) => "ending",
            (Stage::Promoting, _) | (_, Phase::Revoked { .. }) => "taking-over",
            (_, Phase::HandingOver) => "handing-over",
            (_, Phase::Suspended) => "suspended",
            _ if self.pair.standby.is_none() => "unplaced",
            _ if self.is_current() => "current",
            _ => "behind",
        }
    }
}
