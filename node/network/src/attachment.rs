//! The network attachments of containers. Each is stored in one file per task, so that a restarted
//! agent can restore them.

use std::collections::BTreeMap;
use std::fs;
use std::io::Write as _;
use std::net::IpAddr;
use std::path::{Path, PathBuf};

use cluster_types::{PublishedPort, TaskAddress, TaskId};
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
    /// The upstream DNS servers for the container's external names. If empty, the host's DNS
    /// servers are used.
    #[serde(default)]
    pub name_servers: Vec<IpAddr>,
}

/// An attachment and the index from which the names of its interface and namespace are derived.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct AttachmentRecord {
    pub(crate) index: u32,
    pub(crate) attachment: Attachment,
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
