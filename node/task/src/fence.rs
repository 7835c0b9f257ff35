//! Fencing of stale leaders.
//!
//! Each session belongs to one (incarnation, term) pair. A session whose pair is lower than one
//! that the node has already accepted is rejected. A gap in the sequence numbers ends the session,
//! which is safe because the next session starts with the full set of assignments. The agent's
//! session checks every message with these pure functions.

use cluster_types::SessionStamp;

/// The highest (incarnation, term) pair that this node has accepted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct Fence {
    /// The cluster's incarnation, which increases with each recovery from a lost quorum.
    pub incarnation: u64,
    /// The leader's term.
    pub term: u64,
}

/// The reason why a message from a manager is rejected.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum FenceError {
    /// The message comes from a stale leader.
    #[error("message from a stale leader (incarnation {}, term {}): this node has already accepted incarnation {}, term {}", .told.incarnation, .told.term, .obeyed.incarnation, .obeyed.term)]
    Stale {
        /// The incarnation and term of the message.
        told: Fence,
        /// The highest incarnation and term that the node has accepted.
        obeyed: Fence,
    },
    /// The leader changed during the session. A session belongs to a single leader.
    #[error("the leader's term changed to {} during the session", .0.term)]
    Changed(Fence),
    /// A message was lost or duplicated.
    #[error("assignment {told} is out of sequence: the previous one was {last}")]
    Gap {
        /// The sequence number of the last accepted message.
        last: u64,
        /// The sequence number of the rejected message.
        told: u64,
    },
    /// The message has no stamp that identifies its leader.
    #[error("the message has no session stamp")]
    Unstamped,
}

impl Fence {
    fn of(stamp: SessionStamp) -> Self {
        Self { incarnation: stamp.incarnation, term: stamp.term }
    }
}

/// Checks the leader and the order of the messages in one session.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SessionSequence {
    fence: Fence,
    last: u64,
}

impl SessionSequence {
    /// Starts a session with its first stamp and raises the fence to that stamp.
    ///
    /// # Errors
    /// Fails if the stamp belongs to a stale leader.
    pub fn begin(fence: &mut Fence, stamp: SessionStamp) -> Result<Self, FenceError> {
        let told = Fence::of(stamp);
        if told < *fence {
            return Err(FenceError::Stale { told, obeyed: *fence });
        }
        *fence = told;
        Ok(Self { fence: told, last: 0 })
    }

    /// Checks the stamp of a message other than an assignment.
    ///
    /// # Errors
    /// Fails if the stamp's incarnation or term differs from the session's.
    pub fn check(&self, stamp: SessionStamp) -> Result<(), FenceError> {
        let told = Fence::of(stamp);
        match told.cmp(&self.fence) {
            std::cmp::Ordering::Less => Err(FenceError::Stale { told, obeyed: self.fence }),
            std::cmp::Ordering::Equal => Ok(()),
            std::cmp::Ordering::Greater => Err(FenceError::Changed(told)),
        }
    }

    /// Checks the stamp of an assignment chunk and advances the sequence number.
    ///
    /// # Errors
    /// Fails if the stamp belongs to another leader or is not the next in the sequence.
    pub fn advance(&mut self, stamp: SessionStamp) -> Result<(), FenceError> {
        self.check(stamp)?;
        if stamp.sequence != self.last + 1 {
            return Err(FenceError::Gap { last: self.last, told: stamp.sequence });
        }
        self.last = stamp.sequence;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stamp(incarnation: u64, term: u64, sequence: u64) -> SessionStamp {
        SessionStamp { incarnation, term, sequence }
    }

    #[test]
    fn a_stale_leader_is_rejected_and_the_fence_never_decreases() {
        let mut fence = Fence { incarnation: 2, term: 5 };
        assert!(matches!(SessionSequence::begin(&mut fence, stamp(2, 4, 0)), Err(FenceError::Stale { .. })));
        assert!(matches!(SessionSequence::begin(&mut fence, stamp(1, 9, 0)), Err(FenceError::Stale { .. })));
        assert_eq!(fence, Fence { incarnation: 2, term: 5 });
        assert!(SessionSequence::begin(&mut fence, stamp(2, 5, 0)).is_ok());
        // Terms may start over after a recovery.
        assert!(SessionSequence::begin(&mut fence, stamp(3, 1, 0)).is_ok());
        assert_eq!(fence, Fence { incarnation: 3, term: 1 });
    }

    #[test]
    fn gaps_repeats_and_other_terms_end_a_session() {
        let mut session = SessionSequence::begin(&mut Fence::default(), stamp(1, 1, 0)).unwrap();
        assert_eq!(session.advance(stamp(1, 1, 1)), Ok(()));
        assert_eq!(session.advance(stamp(1, 1, 3)), Err(FenceError::Gap { last: 1, told: 3 }));
        assert_eq!(session.advance(stamp(1, 1, 1)), Err(FenceError::Gap { last: 1, told: 1 }));
        assert_eq!(session.advance(stamp(1, 1, 2)), Ok(()));
        assert!(matches!(session.check(stamp(1, 0, 2)), Err(FenceError::Stale { .. })));
        assert!(matches!(session.check(stamp(1, 2, 2)), Err(FenceError::Changed(_))));
    }
}
