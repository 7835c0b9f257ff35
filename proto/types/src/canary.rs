//! The size of an update's canary phase, as users write it.

use std::str::FromStr;

use crate::Ratio;

/// The size of an update's canary phase: `N` or `N%`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CanarySize {
    /// A number of tasks.
    Tasks(u64),
    /// A fraction of the tasks. If the service has routes, the same fraction of their clients is
    /// sent to the canaries.
    Share(Ratio),
}

impl CanarySize {
    /// Returns the number of canaries among `replicas` tasks. A fraction leaves at least one task on
    /// the old version, to serve the clients that are not routed to the canaries.
    #[must_use]
    pub fn tasks(self, replicas: u64) -> u64 {
        match self {
            Self::Tasks(tasks) => tasks,
            Self::Share(share) => replicas.saturating_mul(share.0.into()).div_ceil(1_000).min(replicas.saturating_sub(1)).max(1),
        }
    }

    /// Returns the fraction, if the size is one.
    #[must_use]
    pub fn share(self) -> Option<Ratio> {
        match self {
            Self::Tasks(_) => None,
            Self::Share(share) => Some(share),
        }
    }
}

impl FromStr for CanarySize {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let percent = text.strip_suffix('%').and_then(|percent| percent.parse::<u32>().ok()).filter(|percent| (1..100).contains(percent));
        let size = percent.map(|percent| Self::Share(Ratio(10 * percent))).or_else(|| text.parse().map(Self::Tasks).ok());
        size.ok_or_else(|| format!("invalid canary size `{text}`: use a number of tasks or a percentage from 1% to 99%"))
    }
}
