//! Volumes created through the Docker API. Their data is stored with that of service volumes, so
//! both kinds share one namespace on a host.

use std::collections::BTreeMap;

use cluster_types::VolumeOptions;
use serde::{Deserialize, Serialize};

/// The label that marks an anonymous volume.
pub const ANONYMOUS_VOLUME_LABEL: &str = "com.docker.volume.anonymous";

/// A volume on this host.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Volume {
    /// The name, which is unique on the host.
    pub name: String,
    /// The creation time in nanoseconds since the epoch.
    pub created_ns: u64,
    /// The volume's labels.
    pub labels: BTreeMap<String, String>,
    /// The driver options, which mount a file system instead of using a directory.
    pub options: VolumeOptions,
    /// Whether the volume belongs to a service, in which case only the managers remove it.
    #[serde(skip)]
    pub is_clusters: bool,
}

impl Volume {
    /// Makes the volume anonymous by giving it a random name and the anonymous label.
    #[must_use]
    pub fn anonymous(mut self) -> Self {
        self.labels.insert(ANONYMOUS_VOLUME_LABEL.to_owned(), String::new());
        Self { name: cluster_runtime::standalone::hex_id(rand::random()), ..self }
    }
}
