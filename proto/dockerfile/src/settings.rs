//! What an image says of how to run it, with the names that its configuration has for that.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The part `config` of an image's configuration.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Settings {
    /// `80/tcp` each.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub exposed_ports: BTreeMap<String, Nothing>,
    /// `NAME=value` each.
    pub env: Vec<String>,
    /// Fixed front of the command line.
    #[serde(skip_serializing_if = "Vec::is_empty", deserialize_with = "maybe")]
    pub entrypoint: Vec<String>,
    /// Command, or the default arguments of the entrypoint.
    #[serde(skip_serializing_if = "Vec::is_empty", deserialize_with = "maybe")]
    pub cmd: Vec<String>,
    /// Paths that want a volume.
    #[serde(skip_serializing_if = "BTreeMap::is_empty", deserialize_with = "maybe")]
    pub volumes: BTreeMap<String, Nothing>,
    /// Working directory.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub working_dir: String,
    /// `user:group`; empty is root.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub user: String,
    /// The author's labels.
    #[serde(skip_serializing_if = "BTreeMap::is_empty", deserialize_with = "maybe")]
    pub labels: BTreeMap<String, String>,
    /// Signal that asks it to stop.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stop_signal: Option<String>,
    /// How its health is asked for.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub healthcheck: Option<Healthcheck>,
    /// What runs commands that are one text.
    #[serde(skip_serializing_if = "Vec::is_empty", deserialize_with = "maybe")]
    pub shell: Vec<String>,
    /// Instructions for images that are made from this one.
    #[serde(skip_serializing_if = "Vec::is_empty", deserialize_with = "maybe")]
    pub on_build: Vec<String>,
}

/// An object without anything in it: sets are written so.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Nothing {}

/// A health check. Times in nanoseconds; 0 is the usual one.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Healthcheck {
    /// `CMD` or `CMD-SHELL` and what it runs, or `NONE`.
    pub test: Vec<String>,
    /// From one check to the next.
    #[serde(skip_serializing_if = "is_usual")]
    pub interval: i64,
    /// How long one may take.
    #[serde(skip_serializing_if = "is_usual")]
    pub timeout: i64,
    /// How long failures do not count.
    #[serde(skip_serializing_if = "is_usual")]
    pub start_period: i64,
    /// From one check to the next in that time.
    #[serde(skip_serializing_if = "is_usual")]
    pub start_interval: i64,
    /// So many failures in a row make it unhealthy.
    #[serde(skip_serializing_if = "is_usual")]
    pub retries: i64,
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde gives references")]
fn is_usual(number: &i64) -> bool {
    *number == 0
}

/// Some builders write `null` for what is not there.
fn maybe<'de, D: serde::Deserializer<'de>, T: Deserialize<'de> + Default>(deserializer: D) -> Result<T, D::Error> {
    Ok(Option::deserialize(deserializer)?.unwrap_or_default())
}
