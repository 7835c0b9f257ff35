//! What is kept on disk of one container, in a folder of its own below the runtime's: enough to start it, and to find it again after the
//! agent died. The agent writes `container.json`, the shim `state.json` and `exit.json`.
//!
//! The usual life of a task forces nothing to the disk. After a power loss every container has ended; one whose end was not told by then counts as lost, as
//! if the power had gone a moment earlier.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use cluster_types::{Checks, PublishedPort};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::ContainerConfig;
use crate::cgroup::Layout;
use crate::floor;
use crate::grant::Edits;
use crate::log::LogLimits;
use crate::process_id::ProcessId;
use crate::spec::{ImageSettings, wanted_mounts};

/// Everything that a start needs.
///
/// Read again by later versions of the agent, which must find its containers: a new field needs a serde default, and none is ever renamed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record {
    /// What the agent asked for.
    pub config: ContainerConfig,
    /// Names the image in the node's store.
    pub image_id: String,
    /// The image's own settings.
    pub image: ImageSettings,
    /// Unpacked layers, lowest first.
    pub layers: Vec<PathBuf>,
    /// Network namespace to join; the host's, or a new one, when absent (see the spec's network mode).
    pub netns: Option<PathBuf>,
    /// Its first address.
    pub address: Option<String>,
    /// Its control group, from the root of each hierarchy.
    pub cgroup: String,
    /// How control groups are laid out here.
    pub layout: Layout,
    /// Host name in the container.
    pub hostname: String,
    /// How much log is kept.
    pub log: LogLimits,
    /// Host-mode ports, with their real numbers.
    pub ports: Vec<PublishedPort>,
    /// The boot that it was prepared in.
    pub boot: String,
    /// Its checks, the image's part included.
    #[serde(default)]
    pub checks: Checks,
    /// What its generic resources add to it.
    #[serde(default)]
    pub edits: Edits,
    /// Where the node keeps volumes.
    #[serde(default)]
    pub volumes: PathBuf,
    /// What is in its anonymous volumes, by their targets.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub trees: BTreeMap<String, Tree>,
    /// The folder with the socket that it gets for docker's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub docker_socket: Option<PathBuf>,
}

impl Record {
    /// Where something is mounted in it beyond what every container has.
    #[must_use]
    pub fn targets(&self) -> Vec<String> {
        let mounts = wanted_mounts(self).into_iter().map(|mount| mount.target);
        let values = self.config.spec.container.values.iter().map(|value| value.target.clone());
        let mark = self.config.standalone.iter().map(|_| crate::standalone::DOCKER_MARK.to_owned());
        mounts.chain(mark).chain(values).chain(self.edits.mounts.iter().map(|mount| mount.target.clone())).collect()
    }
}

/// Files of other layers than the container's own. What is written there goes with it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tree {
    /// Unpacked layers, lowest first.
    pub layers: Vec<PathBuf>,
    /// What is shown of them: a file or a folder.
    pub source: String,
}

/// A container that was started: written by the shim before the start is reported.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Started {
    /// The process that waits for it and keeps its log.
    pub(crate) keeper: ProcessId,
    /// PID 1 of the container.
    pub(crate) init: ProcessId,
    /// When, in milliseconds since the epoch.
    pub(crate) at: u64,
}

/// How a container ended.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Exit {
    /// 0 to 255; 128 + signal when a signal ended it.
    pub(crate) code: i32,
    /// Whether the kernel killed a process of it for want of memory.
    pub(crate) oom: bool,
    /// When, in milliseconds since the epoch.
    pub(crate) at: u64,
    /// What there is to say beyond the code.
    pub(crate) error: Option<String>,
}

/// The paths inside a container's folder.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Folder(pub(crate) PathBuf);

impl Folder {
    pub(crate) fn container(&self) -> PathBuf {
        self.0.join("container.json")
    }
    pub(crate) fn state(&self) -> PathBuf {
        self.0.join("state.json")
    }
    pub(crate) fn exit(&self) -> PathBuf {
        self.0.join("exit.json")
    }
    /// Locked while a start is under way.
    pub(crate) fn lock(&self) -> PathBuf {
        self.container()
    }
    /// The socket of its keeper, for those who attach to it.
    pub(crate) fn door(&self) -> PathBuf {
        self.0.join("attach")
    }
    /// Where the launcher mounts a file system in memory that only it sees.
    pub(crate) fn stage(&self) -> PathBuf {
        self.0.join("stage")
    }
    /// Mount point of the root file system, on the stage.
    pub(crate) fn root(&self) -> PathBuf {
        self.stage().join("root")
    }
    /// Its secrets and configs, on the stage.
    pub(crate) fn values(&self) -> PathBuf {
        self.stage().join("values")
    }
    /// One of its volumes by its place among them, on the stage.
    pub(crate) fn volume(&self, place: usize) -> PathBuf {
        self.stage().join(format!("volume-{place}"))
    }
    /// What leads to docker's socket, on the stage.
    pub(crate) fn socket_link(&self) -> PathBuf {
        self.stage().join("docker.sock")
    }
    /// The data of those that go with it.
    pub(crate) fn own_volumes(&self) -> PathBuf {
        self.0.join("volumes")
    }
    /// What lies below the image of every container of its runtime.
    pub(crate) fn floor(&self) -> PathBuf {
        self.0.ancestors().nth(2).unwrap_or(&self.0).join(floor::NAME)
    }
    pub(crate) fn upper(&self) -> PathBuf {
        self.0.join("upper")
    }
    pub(crate) fn work(&self) -> PathBuf {
        self.0.join("work")
    }
    pub(crate) fn hosts(&self) -> PathBuf {
        self.0.join("hosts")
    }
    pub(crate) fn hostname(&self) -> PathBuf {
        self.0.join("hostname")
    }
    pub(crate) fn resolv_conf(&self) -> PathBuf {
        self.0.join("resolv.conf")
    }
}

/// Makes a folder that only root may enter; one that is there is fine.
pub(crate) fn private_dir(path: &Path) -> io::Result<()> {
    std::fs::DirBuilder::new().recursive(true).mode(0o700).create(path)
}

/// Replaces a JSON file in one step. With `durable` it also survives a power loss.
pub(crate) fn save<T: Serialize>(path: &Path, value: &T, durable: bool) -> io::Result<()> {
    let next = path.with_extension("next");
    let mut file = File::options().create(true).truncate(true).write(true).mode(0o600).open(&next)?;
    file.write_all(&serde_json::to_vec(value).map_err(io::Error::other)?)?;
    if durable {
        file.sync_data()?;
    }
    std::fs::rename(&next, path)?;
    match path.parent() {
        Some(parent) if durable => File::open(parent)?.sync_all(),
        Some(_) | None => Ok(()),
    }
}

/// Reads a JSON file; none when it is not there.
pub(crate) fn load<T: DeserializeOwned>(path: &Path) -> io::Result<Option<T>> {
    match std::fs::read(path) {
        Ok(bytes) => Ok(Some(serde_json::from_slice(&bytes).map_err(io::Error::other)?)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

/// Names this boot of the host.
pub(crate) fn boot_id() -> io::Result<String> {
    Ok(std::fs::read_to_string("/proc/sys/kernel/random/boot_id")?.trim().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An agent finds the containers that another version started.
    #[test]
    fn the_containers_of_each_earlier_version_are_known() {
        fn all<T: DeserializeOwned>(name: &str) -> Vec<T> {
            cluster_golden::written(name).iter().map(|path| load(path).unwrap().unwrap()).collect()
        }
        assert!(all::<Record>("container.json").iter().all(|record| record.checks.health.is_some()));
        assert!(all::<Started>("state.json").iter().all(|started| started.at > 0));
        assert!(all::<Exit>("exit.json").iter().all(|exit| exit.at > 0));
    }
}
