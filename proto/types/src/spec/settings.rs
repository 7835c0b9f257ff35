//! The settings of a service that older clients do not know. An update sends the whole spec, so the leader
//! keeps each of these unless the request mentions it. Changing one replaces no task.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::FormatVersion;

/// The settings that survive an update by an older client.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Settings {
    /// For a job, the time after which a run is stopped and has failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub run_timeout: Option<Duration>,
    /// The mounted volumes that have a standby, each with the longest span of writes that a takeover may lose.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub standbys: BTreeMap<String, Duration>,
}

impl Settings {
    /// Returns whether nothing is set.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Returns the format that a node must support to read the settings.
    #[must_use]
    pub fn format(&self) -> FormatVersion {
        let formats = [(!self.standbys.is_empty(), FormatVersion::STANDBY), (self.run_timeout.is_some(), FormatVersion::RUN_TIMEOUT)];
        formats.into_iter().find_map(|(is_used, format)| is_used.then_some(format)).unwrap_or_default()
    }
}
