//! From what was asked for and what the image says to an OCI runtime spec. Pure: everything that is read from the host or the root file
//! system comes in as a value.
//!
//! Defaults are Docker's (capabilities, masked and read-only paths, devices, mounts); `docs/differences.md` lists where they are not.

pub mod capabilities;
mod devices;
mod mounts;
mod process;
mod resources;
mod user;

use std::path::Path;

use oci_spec::runtime::{Process, Spec};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use cluster_types::{Guard, HealthSpec, NetworkMode, Shared};

use crate::record::Record;

pub(crate) use devices::{Rule, rules as device_rules};
pub(crate) use mounts::{is_volume_name, wanted as wanted_mounts};
pub(crate) use resources::{CPU_PERIOD, cpu_quota, memory_and_swap, most_processes};
pub use user::Accounts;

/// What an image says of how to run it (the `config` object of an OCI image configuration).
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct ImageSettings {
    /// Program and its first arguments.
    pub entrypoint: Vec<String>,
    /// Arguments, replaced by the spec's.
    pub cmd: Vec<String>,
    /// `KEY=VALUE`.
    pub env: Vec<String>,
    /// Working directory; empty is `/`.
    pub workdir: String,
    /// `user[:group]`; empty is root.
    pub user: String,
    /// Such as `SIGQUIT` or `3`; empty is SIGTERM.
    pub stop_signal: String,
    /// The check that its author wants.
    #[serde(default)]
    pub health: Option<HealthSpec>,
    /// Paths that are to be volumes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub volumes: Vec<String>,
}

/// Why no spec could be made: it would fail again, so the task is rejected with this text.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct SpecError(pub String);

/// Paths on the host that are shown inside the container.
#[derive(Debug, Clone, Copy)]
pub struct HostPaths<'a> {
    /// Root file system.
    pub root: &'a Path,
    /// Becomes `/etc/hosts`.
    pub hosts: &'a Path,
    /// Becomes `/etc/hostname`.
    pub hostname: &'a Path,
    /// Becomes `/etc/resolv.conf`.
    pub resolv_conf: &'a Path,
    /// Folder with its secrets and configs, by their place in the spec.
    pub values: &'a Path,
    /// Folder with its volumes, by their place among them.
    pub volumes: &'a Path,
}

/// Builds the runtime spec of a container.
///
/// # Errors
/// An unknown user, group, capability, limit or kernel parameter; nothing to run.
pub fn build(record: &Record, paths: HostPaths<'_>, accounts: &Accounts) -> Result<Spec, SpecError> {
    let container = &record.config.spec.container;
    // Where it has its host's name, there is none to set.
    let name = Some(&record.hostname).filter(|_| !container.isolation.has(Shared::Uts));
    let spec = json!({
        "ociVersion": "1.0.2",
        "root": { "path": paths.root, "readonly": container.read_only },
        "hostname": name,
        "domainname": name.and(container.domain.as_ref()),
        "process": process::process(record, accounts)?,
        "mounts": mounts::mounts(record, paths)?,
        "linux": linux(record)?,
    });
    serde_json::from_value(spec).map_err(|error| SpecError(format!("the container's spec cannot be expressed: {error}")))
}

/// The process alone: what a probe runs as, with another command.
///
/// # Errors
/// As [`build`].
pub fn process_of(record: &Record, accounts: &Accounts) -> Result<Process, SpecError> {
    let process = process::process(record, accounts)?;
    serde_json::from_value(process).map_err(|error| SpecError(format!("the container's process cannot be expressed: {error}")))
}

fn linux(record: &Record) -> Result<Value, SpecError> {
    let capabilities = capabilities::of(&record.config.spec.container)?;
    let isolation = &record.config.spec.container.isolation;
    let filter = isolation.keeps(Guard::Seccomp).then(|| crate::seccomp::oci_section(&capabilities));
    let (masked, read_only) = mounts::guarded(isolation);
    Ok(json!({
        "namespaces": namespaces(record),
        "cgroupsPath": record.cgroup,
        "resources": resources::resources(&record.config.spec.limits, &record.config.standalone.clone().unwrap_or_default(), json!(devices::rules(record))),
        "devices": devices::nodes(&record.edits.devices),
        "sysctl": resources::sysctls(&record.config.spec)?,
        "maskedPaths": masked,
        "readonlyPaths": read_only,
        "seccomp": filter,
        "rootfsPropagation": "private",
    }))
}

fn namespaces(record: &Record) -> Value {
    let isolation = &record.config.spec.container.isolation;
    let kinds = [("pid", Shared::Pid), ("ipc", Shared::Ipc), ("uts", Shared::Uts), ("cgroup", Shared::Cgroup)];
    let own = kinds.into_iter().filter(|(_, shared)| !isolation.has(*shared)).map(|(kind, _)| kind);
    let mut all: Vec<Value> = std::iter::once("mount").chain(own).map(|kind| json!({ "type": kind })).collect();
    match (&record.config.spec.network, &record.netns) {
        (NetworkMode::Host, _) => {}
        (NetworkMode::Default | NetworkMode::Service(_), Some(path)) => all.push(json!({ "type": "network", "path": path })),
        (NetworkMode::Default | NetworkMode::Service(_) | NetworkMode::None, _) => all.push(json!({ "type": "network" })),
    }
    Value::Array(all)
}

#[cfg(test)]
mod tests;
