//! The settings of a service that Docker's API does not have. Changing one replaces no task.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::alert::AlertPolicy;
use crate::backup::BackupPolicy;
use crate::verdict::ReleasePolicy;

/// The settings that survive an update through Docker's API.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Settings {
    /// For a job, the time after which a run is stopped and has failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub run_timeout: Option<Duration>,
    /// The mounted volumes that have a standby, each with the longest span of writes that a takeover may lose.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub standbys: BTreeMap<String, Duration>,
    /// When the service opens alerts.
    #[serde(skip_serializing_if = "AlertPolicy::is_default")]
    pub alerts: AlertPolicy,
    /// The backup settings of the mounted volumes, by the name in the mount.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub backups: BTreeMap<String, BackupPolicy>,
    /// How changes are proven, or `None` if they are rolled out as in Swarm.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub release: Option<ReleasePolicy>,
}

impl Settings {
    /// Returns whether nothing is set.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}
