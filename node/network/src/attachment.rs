//! The network attachments of containers. Each is stored in one file per task, so that a restarted
//! agent can restore them.

use std::collections::BTreeMap;
use std::fs;
use std::io::Write as _;
use std::net::{IpAddr, Ipv4Addr};
use std::path::{Path, PathBuf};

use cluster_types::{NetworkId, PublishedPort, ServiceId, TaskAddress, TaskId};
use serde::{Deserialize, Serialize};

use crate::NetworkError;

/// The network resources of one container.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Attachment {
    /// The path of its network namespace file.
    pub netns: PathBuf,
    /// Its address in each of its networks.
    pub addresses: Vec<TaskAddress>,
    /// Its host-mode ports, with the port numbers that were actually allocated.
    pub ports: Vec<PublishedPort>,
    /// Its settings for addresses and names.
    #[serde(flatten)]
    pub options: AttachOptions,
}

/// The settings of a container's addresses and names.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct AttachOptions {
    /// The upstream DNS servers for the container's external names. If empty, the host's DNS
    /// servers are used.
    pub name_servers: Vec<IpAddr>,
    /// The names that only this container resolves, each with the name that it stands for.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub links: BTreeMap<String, String>,
    /// Whether the network looks like one of Docker's bridges from the inside: addresses have their
    /// subnet's prefix, and `name_servers` are queried from the container's own namespace.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub imitates_bridge: bool,
}

/// The addresses of single replicas that a container has looked up, each with its service and
/// network.
pub(crate) type ResolvedReplicas = BTreeMap<Ipv4Addr, (ServiceId, NetworkId)>;

/// An attachment and the index from which the names of its interface and namespace are derived.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct AttachmentRecord {
    pub(crate) index: u32,
    pub(crate) attachment: Attachment,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) resolved: ResolvedReplicas,
}

/// The on-disk store of a host's attachments.
#[derive(Debug)]
pub(crate) struct AttachmentStore {
    dir: PathBuf,
}

impl AttachmentStore {
    pub(crate) fn open(dir: PathBuf) -> Result<Self, NetworkError> {
        fs::create_dir_all(&dir).map_err(NetworkError::file("creating the network attachments directory"))?;
        Ok(Self { dir })
    }

    /// Loads all records. An unreadable record is skipped, so its namespace is later removed as an
    /// orphan.
    pub(crate) fn load(&self) -> Result<BTreeMap<TaskId, AttachmentRecord>, NetworkError> {
        let entries = fs::read_dir(&self.dir).map_err(NetworkError::file("reading the network attachments"))?;
        Ok(entries.flatten().filter_map(|entry| load(&entry.path())).collect())
    }

    pub(crate) fn save(&self, task: TaskId, record: &AttachmentRecord) -> Result<(), NetworkError> {
        let step = "saving a network attachment";
        let text = serde_json::to_vec(record).map_err(NetworkError::kernel(step))?;
        let (path, fresh) = (self.path(task), self.dir.join(format!(".{task}")));
        let write = || -> std::io::Result<()> {
            fs::File::create(&fresh)?.write_all(&text)?;
            fs::rename(&fresh, &path)
        };
        write().map_err(NetworkError::file(step))
    }

    pub(crate) fn remove(&self, task: TaskId) {
        let _ = fs::remove_file(self.path(task));
    }

    fn path(&self, task: TaskId) -> PathBuf {
        self.dir.join(task.to_string())
    }
}

fn load(path: &Path) -> Option<(TaskId, AttachmentRecord)> {
    let task = path.file_name()?.to_str()?.parse().ok()?;
    Some((task, serde_json::from_slice(&fs::read(path).ok()?).ok()?))
}
