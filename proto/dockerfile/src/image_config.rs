//! The runtime configuration of an image, serialized with the field names of the OCI and Docker
//! image formats.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::budget::size_of_strings;

/// The `config` object of an image configuration.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ImageConfig {
    /// The exposed ports, such as `80/tcp`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub exposed_ports: BTreeMap<String, EmptyObject>,
    /// The environment, as `NAME=value` entries.
    pub env: Vec<String>,
    /// The fixed first part of the command line.
    #[serde(skip_serializing_if = "Vec::is_empty", deserialize_with = "null_as_default")]
    pub entrypoint: Vec<String>,
    /// The default command, or the default arguments of the entrypoint.
    #[serde(skip_serializing_if = "Vec::is_empty", deserialize_with = "null_as_default")]
    pub cmd: Vec<String>,
    /// The mount points for volumes.
    #[serde(skip_serializing_if = "BTreeMap::is_empty", deserialize_with = "null_as_default")]
    pub volumes: BTreeMap<String, EmptyObject>,
    /// The working directory.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub working_dir: String,
    /// The user, as `user:group`. Empty means root.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub user: String,
    /// The image labels.
    #[serde(skip_serializing_if = "BTreeMap::is_empty", deserialize_with = "null_as_default")]
    pub labels: BTreeMap<String, String>,
    /// The signal that stops the container.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stop_signal: Option<String>,
    /// The health check.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub healthcheck: Option<Healthcheck>,
    /// The shell for commands in shell form.
    #[serde(skip_serializing_if = "Vec::is_empty", deserialize_with = "null_as_default")]
    pub shell: Vec<String>,
    /// The `ONBUILD` triggers for builds that are based on this image.
    #[serde(skip_serializing_if = "Vec::is_empty", deserialize_with = "null_as_default")]
    pub on_build: Vec<String>,
}

impl ImageConfig {
    /// Returns the approximate memory that the configuration occupies.
    pub(crate) fn size(&self) -> usize {
        let lists = [&self.env, &self.entrypoint, &self.cmd, &self.shell, &self.on_build].into_iter().flatten();
        let keys = self.exposed_ports.keys().chain(self.volumes.keys()).chain(self.labels.keys());
        let test = self.healthcheck.iter().flat_map(|check| &check.test);
        let values = self.labels.values().chain([&self.working_dir, &self.user]).chain(&self.stop_signal);
        size_of_strings(lists.chain(keys).chain(test).chain(values))
    }
}

/// An empty JSON object. The image format represents a set as a map whose values are all `{}`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct EmptyObject {}

/// A health check. Durations are in nanoseconds, and 0 selects the default.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Healthcheck {
    /// `CMD` or `CMD-SHELL` followed by the command, or `NONE`.
    pub test: Vec<String>,
    /// The interval between checks.
    #[serde(skip_serializing_if = "is_zero")]
    pub interval: i64,
    /// The timeout of one check.
    #[serde(skip_serializing_if = "is_zero")]
    pub timeout: i64,
    /// The initial period during which failures do not count.
    #[serde(skip_serializing_if = "is_zero")]
    pub start_period: i64,
    /// The interval between checks during the start period.
    #[serde(skip_serializing_if = "is_zero")]
    pub start_interval: i64,
    /// The number of consecutive failures after which the container is unhealthy.
    #[serde(skip_serializing_if = "is_zero")]
    pub retries: i64,
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes the field by reference")]
fn is_zero(number: &i64) -> bool {
    *number == 0
}

/// Deserializes `null` as the default value, because some builders write `null` for absent fields.
fn null_as_default<'de, D: serde::Deserializer<'de>, T: Deserialize<'de> + Default>(deserializer: D) -> Result<T, D::Error> {
    Ok(Option::deserialize(deserializer)?.unwrap_or_default())
}
