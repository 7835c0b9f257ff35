//! The replicated record of a volume's owner and standby, and the steps that change it.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::{NodeId, bug};

/// How long the leader and the standby must both have granted no lease before a takeover.
pub const TAKEOVER_DELAY: Duration = Duration::from_secs(15);
/// The default of [`Pair::max_loss`].
pub const DEFAULT_MAX_LOSS: Duration = Duration::from_secs(60);
/// The smallest [`Pair::max_loss`]. With less, the usual lag between two snapshots would count as too much.
pub const MIN_MAX_LOSS: Duration = Duration::from_secs(20);

/// The two nodes that have the volumes of a task.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Pair {
    /// The number of this version of the record. Each step increases it.
    pub epoch: u64,
    /// The node that may write.
    pub owner: NodeId,
    /// The node that receives the snapshots. Without one, the owner needs no lease.
    pub standby: Option<NodeId>,
    /// The epoch in which the owner or the standby last changed. Snapshots of other pairings do not count.
    pub pairing: u64,
    /// How far a change of the owner has come.
    pub phase: Phase,
    /// Whether the standby's copy is recent enough for an automatic takeover.
    pub freshness: Freshness,
    /// The longest span of writes that an automatic takeover may lose.
    pub max_loss: Duration,
}

/// The progress of a change of the owner.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Phase {
    /// No change is in progress.
    Serving,
    /// The owner stops its containers and sends a final snapshot, so that nothing is lost.
    HandingOver,
    /// The owner gets no more leases.
    Revoked {
        /// Whether a user has asked for the takeover, and accepts any loss.
        is_forced: bool,
    },
    /// One of the two daemons was stopped on purpose. The owner needs no lease, so nothing can take its place until
    /// a new pairing has begun.
    Suspended,
}

/// What the managers know about the standby's lag. The owner enforces the limit, so it holds even if the
/// leader and the standby have restarted and know nothing about the owner's last minutes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Freshness {
    /// The lag has no limit.
    Behind,
    /// The owner must keep the lag within the limit, but has not confirmed that yet.
    CatchingUp,
    /// The owner stops writing rather than exceed the limit, until it learns that the standby is behind.
    Current,
}

/// A change of a [`Pair`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    /// Replaces or removes the standby.
    Assign(Option<NodeId>),
    /// Records the standby's freshness.
    Mark(Freshness),
    /// Starts or cancels a change of the owner.
    Enter(Phase),
    /// Makes the standby the owner. Only the arbiter of `cluster-fencing` knows when that is safe.
    Promote,
    /// Changes [`Pair::max_loss`].
    Limit(Duration),
}

/// The reason why a step was not applied.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum StepError {
    /// The step was decided for another epoch.
    #[error("the volume's standby has changed in the meantime")]
    Outdated,
    /// The step needs a standby.
    #[error("the volume has no standby")]
    NoStandby,
    /// The owner was named as its own standby.
    #[error("a standby must be on another node than its volume")]
    SameNode,
    /// The standby cannot be replaced in this phase.
    #[error("the standby is taking the volume over")]
    InProgress,
    /// The owner cannot be made to stop.
    #[error("replication is suspended, so the volume's node may write without a lease")]
    Suspended,
    /// A promotion was not prepared.
    #[error("the volume's node has not been told to stop writing")]
    NotPrepared,
    /// The limit is below [`MIN_MAX_LOSS`].
    #[error("max-loss must be at least {} seconds", MIN_MAX_LOSS.as_secs())]
    LimitTooSmall,
}

impl Pair {
    /// Returns the record of a volume that has no standby yet.
    #[must_use]
    pub fn new(owner: NodeId) -> Self {
        Self { epoch: 1, owner, standby: None, pairing: 1, phase: Phase::Serving, freshness: Freshness::Behind, max_loss: DEFAULT_MAX_LOSS }
    }

    /// Returns the record after a step that was decided for the epoch `expected`.
    ///
    /// # Errors
    /// The record has changed since, or does not allow the step.
    pub fn after(&self, expected: u64, step: Step) -> Result<Self, StepError> {
        if expected != self.epoch && !bug!(StepUnconditional) {
            return Err(StepError::Outdated);
        }
        let next = Self { epoch: self.epoch + 1, ..*self };
        let paired =
            |owner, standby| Self { owner, standby, pairing: next.epoch, phase: Phase::Serving, freshness: Freshness::Behind, ..next };
        match (step, self.standby) {
            (Step::Assign(Some(node)), _) if node == self.owner => Err(StepError::SameNode),
            (Step::Assign(_) | Step::Enter(Phase::Suspended), _) if !self.is_settled() => Err(StepError::InProgress),
            (Step::Assign(standby), _) => Ok(paired(self.owner, standby)),
            (Step::Limit(max_loss), _) if max_loss < MIN_MAX_LOSS => Err(StepError::LimitTooSmall),
            // The owner obeys the former limit until it confirms the new one.
            (Step::Limit(max_loss), _) => Ok(Self { max_loss, freshness: Freshness::Behind, ..next }),
            (_, None) => Err(StepError::NoStandby),
            (Step::Enter(phase @ Phase::Suspended), _) => Ok(Self { phase, freshness: Freshness::Behind, ..next }),
            _ if self.phase == Phase::Suspended && !bug!(SuspendedOwnerReplaced) => Err(StepError::Suspended),
            (Step::Mark(freshness), _) => Ok(Self { freshness, ..next }),
            (Step::Enter(phase), _) => Ok(Self { phase, ..next }),
            (Step::Promote, _) if self.phase == Phase::Serving => Err(StepError::NotPrepared),
            (Step::Promote, Some(standby)) => Ok(paired(standby, None)),
        }
    }

    /// Returns the owner and the standby.
    pub fn nodes(&self) -> impl Iterator<Item = NodeId> + use<> {
        [self.owner].into_iter().chain(self.standby)
    }

    /// Returns whether no change of the owner is in progress.
    #[must_use]
    pub fn is_settled(&self) -> bool {
        matches!(self.phase, Phase::Serving | Phase::Suspended)
    }

    /// Returns whether the owner may write only with a lease, because the standby could take over.
    #[must_use]
    pub fn needs_lease(&self) -> bool {
        self.standby.is_some() && self.phase != Phase::Suspended
    }

    /// Returns whether the owner gets no more leases.
    #[must_use]
    pub fn is_revoked(&self) -> bool {
        matches!(self.phase, Phase::Revoked { .. })
    }
}
