//! Builds a container's full runtime spec from the task spec and the image's settings. This module
//! performs no I/O: anything read from the host or the root file system is passed in. The launcher
//! applies the spec, and `oci` exports it for other runtimes.
//!
//! The defaults for capabilities, masked and read-only paths, devices and mounts follow Docker's.

pub mod capabilities;
mod devices;
mod init;
mod mounts;
pub(crate) mod oci;
mod process;
mod resources;
mod user;

use std::collections::BTreeMap;
use std::path::Path;

use cluster_types::{Cause, HealthSpec, HostNamespace, NetworkMode};
use serde::{Deserialize, Serialize};

use crate::devices::Device;
use crate::record::{ContainerDir, Record};

pub(crate) use devices::{Rule, rules as device_rules};
pub(crate) use init::{Init, init};
pub(crate) use mounts::{Mount, MountSource, is_volume_name, isolated_bind, requested_mounts as wanted_mounts};
pub(crate) use process::{Process, process};
pub(crate) use resources::{cpu_period, cpu_quota, max_processes, memory_and_swap};
pub use user::Accounts;

/// An image's defaults for running a container (the `config` object of an OCI image configuration).
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct ImageSettings {
    /// The program and its leading arguments.
    pub entrypoint: Vec<String>,
    /// The default arguments, which the spec's arguments replace.
    pub cmd: Vec<String>,
    /// Environment variables as `KEY=VALUE`.
    pub env: Vec<String>,
    /// The working directory. Empty means `/`.
    pub workdir: String,
    /// The user as `user[:group]`. Empty means root.
    pub user: String,
    /// The stop signal, such as `SIGQUIT` or `3`. Empty means SIGTERM.
    pub stop_signal: String,
    /// The image's health check.
    #[serde(default)]
    pub health: Option<HealthSpec>,
    /// The paths that the image declares as volumes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub volumes: Vec<String>,
}

/// An error in building the spec. Retrying would not help, so the task is rejected with this
/// cause and this message.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{1}")]
pub struct SpecError(pub Cause, pub String);

/// The full description of a container except its cgroup. The fields are in the order of setup.
#[derive(Debug)]
pub(crate) struct Spec {
    /// The hostname and domain name. `None` if the container shares the host's UTS namespace.
    pub(crate) hostname: Option<String>,
    pub(crate) domain: Option<String>,
    /// The mount for `/dev`.
    pub(crate) dev: Mount,
    pub(crate) devices: Vec<Device>,
    /// The device that replaces `/dev/null` once the real one has masked the sensitive paths.
    pub(crate) null_replacement: Option<Device>,
    /// The kernel file systems, such as `/proc` and `/sys`.
    pub(crate) system: Vec<Mount>,
    /// The symlinks in `/sys/fs/cgroup` and their targets.
    pub(crate) cgroup_links: Vec<(String, String)>,
    pub(crate) sysctls: BTreeMap<String, String>,
    /// Sysctls that are set by default. The container starts even if the kernel rejects them.
    pub(crate) default_sysctls: BTreeMap<String, String>,
    /// The paths that are made read-only.
    pub(crate) read_only: &'static [&'static str],
    /// The paths that are masked with an empty file or directory.
    pub(crate) masked: &'static [&'static str],
    /// The generated files in `/etc`, followed by the requested mounts.
    pub(crate) mounts: Vec<Mount>,
    pub(crate) is_read_only: bool,
    /// The SELinux context of the new file systems.
    pub(crate) mount_context: Option<String>,
    pub(crate) process: Process,
}

/// The network namespace of a container.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum NetworkNamespace<'a> {
    Host,
    /// The existing namespace that is mounted at this path.
    Existing(&'a Path),
    /// A new namespace with only a loopback interface.
    Empty,
}

/// Builds the spec of a container.
///
/// # Errors
/// Fails on an unknown user, group, capability, ulimit or sysctl, or if there is no command.
pub(crate) fn build(record: &Record, directory: &ContainerDir, accounts: &Accounts) -> Result<Spec, SpecError> {
    let container = &record.config.spec.container;
    let is_named = !container.isolation.shares_namespace(HostNamespace::Uts);
    let (masked, read_only) = mounts::protected_paths(&container.isolation);
    Ok(Spec {
        hostname: is_named.then(|| record.hostname.clone()),
        domain: container.domain.clone().filter(|_| is_named),
        dev: mounts::dev(),
        devices: devices::nodes(&record.edits.devices),
        null_replacement: devices::null_replacement(&record.edits.devices),
        system: mounts::system(record),
        cgroup_links: mounts::cgroup_links(&record.layout),
        sysctls: resources::sysctls(&record.config.spec)?,
        default_sysctls: resources::default_sysctls(&record.config.spec),
        read_only,
        masked,
        mounts: mounts::container_mounts(record, directory)?,
        is_read_only: container.read_only,
        mount_context: record.mount_context(),
        process: process(record, accounts, container.tty)?,
    })
}

/// Returns the network namespace that a container uses.
pub(crate) fn network(record: &Record) -> NetworkNamespace<'_> {
    match (&record.config.spec.network, &record.netns) {
        (NetworkMode::Host, _) => NetworkNamespace::Host,
        (NetworkMode::Default | NetworkMode::Service(_), Some(path)) => NetworkNamespace::Existing(path),
        (NetworkMode::Default | NetworkMode::Service(_) | NetworkMode::None, _) => NetworkNamespace::Empty,
    }
}

#[cfg(test)]
mod tests;
