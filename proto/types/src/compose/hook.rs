//! Lifecycle hooks: commands that run in a container after it starts and before it is stopped.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::ContainerSpec;

/// The time that the `pre_stop` hooks get even if the stop grace period is shorter.
const MIN_PRE_STOP_TIMEOUT: Duration = Duration::from_secs(30);

/// A command that runs in a container. Settings that are absent are those of the container.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Hook {
    /// The program and its arguments.
    pub command: Vec<String>,
    /// Additional environment variables as `KEY=VALUE`.
    pub env: Vec<String>,
    /// The working directory.
    pub dir: Option<String>,
    /// The user as `user[:group]`.
    pub user: Option<String>,
}

impl ContainerSpec {
    /// Returns how long the `pre_stop` hooks may delay the stop signal.
    #[must_use]
    pub fn pre_stop_timeout(&self) -> Duration {
        let has_hooks = self.compose.as_ref().is_some_and(|options| !options.pre_stop.is_empty());
        if has_hooks { self.stop_grace.max(MIN_PRE_STOP_TIMEOUT) } else { Duration::ZERO }
    }

    /// Returns the longest time from a stop request until the container is killed.
    #[must_use]
    pub fn stop_timeout(&self) -> Duration {
        self.stop_grace.saturating_add(self.pre_stop_timeout())
    }
}
