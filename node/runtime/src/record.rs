//! The on-disk state of a container. Each container has a directory with enough information to
//! start it and to recover it after an agent crash. The agent writes `container.json`; the shim
//! writes `state.json` and `exit.json`.
//!
//! Nothing is synced to disk during a task's normal lifecycle. This is safe because no container
//! survives a power loss. A container whose exit had not been reported yet then counts as lost,
//! just as if the power had failed before it exited.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use cluster_types::{Checks, PublishedPort};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::ContainerConfig;
use crate::base_layer;
use crate::cgroup::Layout;
use crate::confinement::{Confinement, Label};
use crate::devices::DeviceEdits;
use crate::log::LogLimits;
use crate::process_id::ProcessId;
use crate::spec::{ImageSettings, wanted_mounts};

/// Everything needed to start a container.
///
/// Later versions of the agent read this record to recover containers, so new fields need a serde
/// default and fields must never be renamed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record {
    /// The configuration that the agent requested.
    pub config: ContainerConfig,
    /// The image's ID in the node's store.
    pub image_id: String,
    /// The image's own settings.
    pub image: ImageSettings,
    /// The unpacked layer directories, lowest first.
    pub layers: Vec<PathBuf>,
    /// The network namespace to join. If `None`, the spec's network mode selects the host's
    /// namespace or a new one.
    pub netns: Option<PathBuf>,
    /// The container's first IP address.
    pub address: Option<String>,
    /// The cgroup path, relative to the root of each hierarchy.
    pub cgroup: String,
    /// The host's cgroup layout.
    pub layout: Layout,
    /// The container's hostname.
    pub hostname: String,
    /// The log rotation limits.
    pub log: LogLimits,
    /// The host-mode ports, with the port numbers actually assigned.
    pub ports: Vec<PublishedPort>,
    /// The ID of the boot in which the container was prepared.
    pub boot: String,
    /// The health and readiness checks, merged with the image's.
    #[serde(default)]
    pub checks: Checks,
    /// The devices, mounts and environment variables added for generic resources and host devices.
    #[serde(default)]
    pub edits: DeviceEdits,
    /// The node's volumes directory.
    #[serde(default)]
    pub volumes: PathBuf,
    /// The image layers that provide the contents of anonymous volumes, keyed by mount target.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub trees: BTreeMap<String, LayerSubtree>,
    /// The directory of the Docker API socket that is mounted into the container.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub docker_socket: Option<PathBuf>,
    /// The IDs of the images that hold uploaded files. Their layers are in `trees`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub upload_images: Vec<String>,
    /// The main process of the container whose PID or IPC namespace this one joins.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) parent: Option<ProcessId>,
    /// The profile and the label. This is `None` if the container is older than that feature.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub confinement: Option<Confinement>,
    /// The container's ID for Docker clients. It is empty if the container is older than this field.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub docker_id: String,
}

impl Record {
    /// Returns the SELinux contexts, if the container has any.
    pub(crate) fn label(&self) -> Option<&Label> {
        self.confinement.as_ref()?.label.as_ref()
    }

    /// Returns the SELinux context of the file systems that are created for the container.
    pub(crate) fn mount_context(&self) -> Option<String> {
        self.label().map(|label| label.file.clone())
    }

    /// Returns the process whose PID namespace the container joins, if any.
    pub(crate) fn pid_parent(&self) -> Option<ProcessId> {
        self.parent.filter(|_| self.config.joins().is_some_and(|joins| joins.pid))
    }

    /// Returns the process whose IPC namespace and `/dev/shm` the container shares, if any.
    pub(crate) fn ipc_parent(&self) -> Option<ProcessId> {
        self.parent.filter(|_| self.config.joins().is_some_and(|joins| joins.ipc))
    }

    /// Returns the container's mount points, other than those that every container has.
    #[must_use]
    pub fn mount_targets(&self) -> Vec<String> {
        let mounts = wanted_mounts(self).into_iter().map(|mount| mount.target);
        let values = self.config.spec.container.values.iter().map(|value| value.target.clone());
        let mark = self.config.standalone.iter().map(|_| crate::standalone::DOCKERENV_PATH.to_owned());
        mounts.chain(mark).chain(values).chain(self.edits.mounts.iter().map(|mount| mount.target.clone())).collect()
    }
}

/// A file or directory from layers other than the container's image. Writes to it are discarded
/// with the container.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LayerSubtree {
    /// The unpacked layer directories, lowest first.
    pub layers: Vec<PathBuf>,
    /// The path of the file or directory within the layers.
    pub source: String,
}

/// The contents of `state.json`, which the shim writes before it reports the start.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StartRecord {
    /// The container monitor, which waits for the container and writes its log.
    #[serde(rename = "keeper")]
    pub(crate) monitor: ProcessId,
    /// PID 1 of the container.
    pub(crate) init: ProcessId,
    /// The start time in milliseconds since the epoch.
    pub(crate) at: u64,
}

/// The contents of `exit.json`, which describes how a container exited.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ExitRecord {
    /// The exit code, from 0 to 255. It is 128 plus the signal number if a signal killed the
    /// container.
    pub(crate) code: i32,
    /// Whether the OOM killer killed one of the container's processes.
    pub(crate) oom: bool,
    /// The exit time in milliseconds since the epoch.
    pub(crate) at: u64,
    /// An explanation in addition to the exit code.
    pub(crate) error: Option<String>,
}

/// A container's state directory and the paths inside it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ContainerDir(pub(crate) PathBuf);

impl ContainerDir {
    pub(crate) fn container(&self) -> PathBuf {
        self.0.join("container.json")
    }
    pub(crate) fn state(&self) -> PathBuf {
        self.0.join("state.json")
    }
    pub(crate) fn exit(&self) -> PathBuf {
        self.0.join("exit.json")
    }
    /// The file that is locked while a start is in progress.
    pub(crate) fn lock(&self) -> PathBuf {
        self.container()
    }
    /// The file that exists once the `post_start` hooks have succeeded.
    pub(crate) fn hooks_done(&self) -> PathBuf {
        self.0.join("hooks-done")
    }
    /// The monitor's socket for attaching clients.
    pub(crate) fn attach_socket(&self) -> PathBuf {
        self.0.join("attach")
    }
    /// The staging directory, where the launcher mounts a private tmpfs.
    pub(crate) fn staging(&self) -> PathBuf {
        self.0.join("stage")
    }
    /// The mount point of the root file system in the staging directory.
    pub(crate) fn root(&self) -> PathBuf {
        self.staging().join("root")
    }
    /// The secrets and configs in the staging directory.
    pub(crate) fn staged_files(&self) -> PathBuf {
        self.staging().join("values")
    }
    /// The staging mount point of the volume with index `place`.
    pub(crate) fn volume(&self, place: usize) -> PathBuf {
        self.staging().join(format!("volume-{place}"))
    }
    /// The symlink to where a plugin has mounted the named volume. It exists until the unmount.
    pub(crate) fn plugin_mount(&self, volume: &str) -> PathBuf {
        self.0.join(format!("plugin-{volume}"))
    }
    /// The symlink to the Docker socket in the staging directory.
    pub(crate) fn socket_link(&self) -> PathBuf {
        self.staging().join("docker.sock")
    }
    /// The data of the volumes that are removed with the container.
    pub(crate) fn own_volumes(&self) -> PathBuf {
        self.0.join("volumes")
    }
    /// The runtime's base layer, which lies below every image.
    pub(crate) fn base_layer(&self) -> PathBuf {
        self.0.ancestors().nth(2).unwrap_or(&self.0).join(base_layer::DIR_NAME)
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
    /// The path from which the host name is mounted. Programs find their container's ID in that path,
    /// which `/proc/self/mountinfo` shows.
    pub(crate) fn mounted_hostname(&self, record: &Record) -> PathBuf {
        if record.docker_id.is_empty() { self.hostname() } else { self.0.join(format!("containers/{}/hostname", record.docker_id)) }
    }

    pub(crate) fn resolv_conf(&self) -> PathBuf {
        self.0.join("resolv.conf")
    }
}

/// Creates a directory that only root can enter. Succeeds if it already exists.
///
/// # Errors
/// The directory cannot be created.
pub fn private_dir(path: &Path) -> io::Result<()> {
    std::fs::DirBuilder::new().recursive(true).mode(0o700).create(path)
}

/// Atomically replaces a JSON file. With `durable`, the change is synced to disk.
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

/// Reads a JSON file. Returns `None` if it does not exist.
pub(crate) fn load<T: DeserializeOwned>(path: &Path) -> io::Result<Option<T>> {
    match std::fs::read(path) {
        Ok(bytes) => Ok(Some(serde_json::from_slice(&bytes).map_err(io::Error::other)?)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

/// Returns the ID of the current boot.
pub(crate) fn boot_id() -> io::Result<String> {
    Ok(std::fs::read_to_string("/proc/sys/kernel/random/boot_id")?.trim().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An agent must be able to recover containers that an earlier version started.
    #[test]
    fn container_records_from_every_earlier_version_are_loaded() {
        fn all<T: DeserializeOwned>(name: &str) -> Vec<T> {
            cluster_golden::golden_paths(name).iter().map(|path| load(path).unwrap().unwrap()).collect()
        }
        assert!(all::<Record>("container.json").iter().all(|record| record.checks.health.is_some()));
        assert!(all::<StartRecord>("state.json").iter().all(|started| started.at > 0));
        assert!(all::<ExitRecord>("exit.json").iter().all(|exit| exit.at > 0));
    }
}
