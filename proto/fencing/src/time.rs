//! The durations of the protocol, and the readings of one host's clock. Readings of different hosts are
//! never compared, so the hosts' dates may differ by any amount.

use std::time::Duration;

use cluster_types::bug;
pub use cluster_types::standby::TAKEOVER_DELAY;
use serde::{Deserialize, Serialize};

/// How long the owner may write after it has sent a request that was granted.
pub const LEASE: Duration = Duration::from_secs(10);
/// How often the owner asks the leader and the standby for a lease, and the standby reports to the leader.
pub const RENEWAL_INTERVAL: Duration = Duration::from_secs(1);
/// How often the owner sends a snapshot, unless the previous one is still on its way.
pub const SNAPSHOT_INTERVAL: Duration = Duration::from_secs(5);
/// How much a clock may run too fast or too slowly. By default, chrony changes the rate by up to 8.3%
/// while it corrects the time.
pub const MAX_DRIFT_PERCENT: u32 = 10;
/// How long after the end of a lease the owner's containers may still be running.
pub const MAX_FENCE_DELAY: Duration = Duration::from_secs(2);

// The slowest owner stops before the fastest grantor has finished waiting.
const _: () = assert!(
    LEASE.as_millis() * 100 / (100 - MAX_DRIFT_PERCENT as u128) + MAX_FENCE_DELAY.as_millis()
        < TAKEOVER_DELAY.as_millis() * 100 / (100 + MAX_DRIFT_PERCENT as u128)
);

/// A reading of a host's `CLOCK_BOOTTIME`, which nobody can set and which includes suspensions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Moment {
    /// The kernel's random ID of this boot.
    pub boot: u128,
    /// The time since the boot.
    pub uptime: Duration,
}

impl Moment {
    /// Returns the time that has passed since `earlier`, or `None` if that is a reading of another boot or
    /// lies in the future.
    #[must_use]
    pub fn since(self, earlier: Self) -> Option<Duration> {
        if bug!(LeaseSurvivesReboot) {
            return Some(self.uptime.saturating_sub(earlier.uptime));
        }
        self.uptime.checked_sub(earlier.uptime).filter(|_| self.boot == earlier.boot)
    }

    /// Returns whether every lease that was granted until `last_grant` has ended.
    pub(crate) fn outlasts_leases(self, last_grant: Self) -> bool {
        let delay = if bug!(DriftIgnored) { LEASE + MAX_FENCE_DELAY } else { TAKEOVER_DELAY };
        self.since(last_grant).is_some_and(|silence| silence >= delay)
    }
}
