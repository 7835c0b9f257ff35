//! A volume as docker's clients made it. Its data is where that of the services' volumes is, so one name is one volume on a host.

use std::collections::BTreeMap;

use cluster_types::VolumeOptions;
use serde::{Deserialize, Serialize};

/// The label of a volume that was made without a name.
pub const ANONYMOUS: &str = "com.docker.volume.anonymous";

/// See the module.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Volume {
    /// Unique on its host.
    pub name: String,
    /// When it was made, in nanoseconds since the epoch.
    pub created_ns: u64,
    /// Its labels.
    pub labels: BTreeMap<String, String>,
    /// What is mounted in the place of a folder.
    pub options: VolumeOptions,
    /// A service has made it: the managers say when it goes.
    #[serde(skip)]
    pub is_clusters: bool,
}

impl Volume {
    /// A new one with a name that nobody has chosen.
    #[must_use]
    pub fn anonymous(mut self) -> Self {
        self.labels.insert(ANONYMOUS.to_owned(), String::new());
        Self { name: crate::container::digits(rand::random()), ..self }
    }
}
