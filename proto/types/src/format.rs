//! The number that identifies what a version of cluster stores and sends.

use std::fmt;

use serde::{Deserialize, Serialize};

/// A format of the stored data and of the API. A release that changes either gets the next number.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct FormatVersion(pub u32);

impl FormatVersion {
    /// The format of this binary.
    pub const CURRENT: Self = Self(28);
    /// The oldest format whose nodes can share a cluster with this binary during an upgrade. Stored data can be older.
    pub const OLDEST_PEER: Self = Self(27);
    /// How to upgrade nodes whose format is older than [`Self::OLDEST_PEER`].
    pub const UPGRADE_OVER_SSH: &str = "install this version on all hosts, the managers last: cluster node add USER@HOST...";
}

impl Default for FormatVersion {
    fn default() -> Self {
        Self::CURRENT
    }
}

impl fmt::Display for FormatVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
