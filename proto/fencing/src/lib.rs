//! Decides which of the two copies of a volume may be written, and when the standby takes over.
//!
//! The *owner* writes only while the leader or the standby has renewed its lease. The standby takes over
//! only when both have stopped renewing it for longer than it can last, or when the owner has handed the
//! volume over. The managers replicate a [`Pair`], each of the two nodes has a [`Replica`], and the leader
//! has an [`Arbiter`]. See docs/decisions/0051.

mod arbiter;
mod message;
mod replica;
mod time;

#[cfg(test)]
mod tests;

pub use arbiter::Arbiter;
pub use cluster_types::standby::{DEFAULT_MAX_LOSS, Freshness, MIN_MAX_LOSS, Pair, Phase, Step, StepError};
pub use message::{FromLeader, Grant, LeaseRequest, Snapshot, StandbyReport, ToLeader};
pub use replica::{Permit, Replica};
pub use time::{LEASE, MAX_DRIFT_PERCENT, MAX_FENCE_DELAY, Moment, RENEWAL_INTERVAL, SNAPSHOT_INTERVAL, TAKEOVER_DELAY};
