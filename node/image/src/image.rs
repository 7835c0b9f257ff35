//! An image's metadata and the configuration for running it.

use std::collections::BTreeMap;
use std::path::PathBuf;

use cluster_types::HealthSpec;
use serde::{Deserialize, Serialize};

/// An image that is fully available on this host.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Image {
    /// The image ID, as in Docker: the digest of the configuration, `sha256:…`.
    pub id: String,
    /// The full names, sorted, such as `docker.io/library/web:1.9`. Empty if the last name was
    /// moved to another image.
    pub names: Vec<String>,
    /// The digest of the manifest, `sha256:…`. A Docker archive has no manifest, so one is
    /// generated on import.
    pub digest: String,
    /// The digest of the index (manifest list) that the image was selected from, if any.
    pub index: Option<String>,
    /// The creation time from the image's configuration, in RFC 3339 format.
    pub created: Option<String>,
    /// The size of all unpacked layers in bytes, including layers shared with other images.
    pub size: u64,
    /// The defaults for running the image.
    pub config: ImageConfig,
    /// The unpacked layer directories, lowest first, without duplicates. They are shared with other
    /// images and containers and must not be modified.
    pub layers: Vec<PathBuf>,
}

/// The defaults for running an image. All values come from the image's author, so paths and names
/// must only be resolved inside the container.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct ImageConfig {
    /// The fixed first part of the command line.
    pub entrypoint: Vec<String>,
    /// The command, or the default arguments of the entrypoint.
    pub cmd: Vec<String>,
    /// Environment variables as `NAME=value`.
    pub env: Vec<String>,
    /// The working directory. Empty means `/`.
    pub workdir: String,
    /// `user`, `uid`, `user:group` or `uid:gid`. Empty means root.
    pub user: String,
    /// The stop signal, as a name or a number. Defaults to `SIGTERM`.
    pub stop_signal: Option<String>,
    /// The exposed ports, sorted, such as `80/tcp`.
    pub exposed_ports: Vec<String>,
    /// The paths that are declared as volumes, sorted.
    pub volumes: Vec<String>,
    /// The image's labels.
    pub labels: BTreeMap<String, String>,
    /// The raw `HEALTHCHECK` section in Docker's format (`Test`, `Interval` in nanoseconds, and so
    /// on).
    pub healthcheck: Option<serde_json::Value>,
}

impl ImageConfig {
    /// Returns the image's health check, or `None` if it is missing or invalid.
    #[must_use]
    pub fn health(&self) -> Option<HealthSpec> {
        crate::healthcheck::parse(self.healthcheck.as_ref()?)
    }
}
