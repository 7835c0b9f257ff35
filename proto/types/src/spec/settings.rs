//! The settings of a service that older clients do not know. An update sends the whole spec, so the leader
//! keeps each of these unless the request mentions it. Changing one replaces no task.

use serde::{Deserialize, Serialize};

use crate::FormatVersion;

/// The settings that survive an update by an older client.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Settings {}

impl Settings {
    /// Returns whether nothing is set.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Returns the format that a node must support to read the settings.
    #[must_use]
    pub fn format(&self) -> FormatVersion {
        FormatVersion::FIRST
    }
}
