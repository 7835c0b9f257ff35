//! What a container uses of its host, so that it would not work on another one.

use std::collections::BTreeSet;
use std::path::Path;

use serde::{Deserialize, Serialize};

use crate::constraint::ConstraintKey;
use crate::volume::{VolumeOptions, is_node_local};
use crate::{Mount, MountKind, NetworkMode, NodeId, NodeLossPolicy, ServiceSpec};

/// The host paths that services often mount without `:ro`, although they store no data there.
const SYSTEM_PATHS: [&str; 5] = ["/dev", "/etc/localtime", "/etc/timezone", "/proc", "/sys"];

/// The node on which a replica has written to paths of its host. The record has the name of the replica, such as
/// `shop-db.1`, and outlives its service, as the data does.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct HostTie {
    /// The node.
    pub node: NodeId,
    /// The service's stack, if it has one.
    pub stack: Option<String>,
    /// The replica's slot.
    pub slot: u64,
    /// The paths.
    pub paths: BTreeSet<String>,
}

/// Returns whether a host path belongs to the system, so that a container stores no data there.
#[must_use]
pub fn is_system_path(source: &str) -> bool {
    is_docker_socket(source) || SYSTEM_PATHS.iter().any(|path| Path::new(source).starts_with(path))
}

/// Returns the sources of the bind mounts in which a service can store data.
pub fn written_paths(spec: &ServiceSpec) -> impl Iterator<Item = &str> {
    spec.task.container.mounts.iter().filter_map(|mount| match &mount.kind {
        MountKind::Bind { source } if !mount.read_only && !is_system_path(source) => Some(source.as_str()),
        MountKind::Bind { .. } | MountKind::Volume(_) | MountKind::Tmpfs { .. } => None,
    })
}

/// Returns whether the replicas of a service must not start without the data in its host paths.
#[must_use]
pub fn needs_host_data(spec: &ServiceSpec) -> bool {
    let may_start_empty = matches!(spec.task.on_node_lost, NodeLossPolicy::Fresh { .. });
    written_paths(spec).next().is_some() && !spec.mode.is_global() && !spec.is_internal() && !may_start_empty
}

/// Returns a path that keeps each replica on the node where it has run. There is none if a constraint selects
/// one host, which is how a user moves such a service.
#[must_use]
pub fn tying_path(spec: &ServiceSpec) -> Option<&str> {
    let selects_host = |it: &crate::Constraint| it.equal && matches!(it.key, ConstraintKey::Hostname | ConstraintKey::Id);
    written_paths(spec).next().filter(|_| needs_host_data(spec) && !spec.task.placement.constraints.iter().any(selects_host))
}

/// Returns the command that lets a service leave the host of its paths.
#[must_use]
pub fn untying_command(service: &str) -> String {
    format!("cluster service update --constraint-add node.hostname==HOST {service}")
}

/// Returns whether a bind mount source refers to the host's Docker socket. The path does not have
/// to exist.
#[must_use]
pub fn is_docker_socket(source: &str) -> bool {
    let parts: Vec<&str> = source.split('/').filter(|part| !["", "."].contains(part)).collect();
    source.starts_with('/')
        && matches!(parts.strip_prefix(&["var"]).unwrap_or(&parts), ["run", "docker.sock"] | ["run", "cluster", "docker.sock"])
}

/// Returns whether a service mounts the Docker socket.
#[must_use]
pub fn mounts_docker_socket(spec: &ServiceSpec) -> bool {
    spec.task.container.mounts.iter().any(|mount| matches!(&mount.kind, MountKind::Bind { source } if is_docker_socket(source)))
}

/// Returns the directory or the device of its host in which a volume with these options has its data.
#[must_use]
pub fn host_path(options: &VolumeOptions) -> Option<&str> {
    options.get("device").map(String::as_str).filter(|device| device.starts_with('/') && is_node_local(options))
}

/// Returns the path of its host at which a mount has data.
#[must_use]
pub fn path_on_host(mount: &Mount) -> Option<&str> {
    match &mount.kind {
        MountKind::Bind { source } => Some(source.as_str()).filter(|source| !is_docker_socket(source)),
        MountKind::Volume(volume) => host_path(&volume.options),
        MountKind::Tmpfs { .. } => None,
    }
}

/// Returns the paths that a service mounts, except those that every host has.
pub fn host_paths(spec: &ServiceSpec) -> impl Iterator<Item = &str> {
    spec.task.container.mounts.iter().filter_map(path_on_host).filter(|path| !["/etc/localtime", "/etc/timezone"].contains(path))
}

/// Returns whether a constraint of the service names hosts.
#[must_use]
pub fn names_hosts(spec: &ServiceSpec) -> bool {
    spec.task.placement.constraints.iter().any(|it| matches!(it.key, ConstraintKey::Hostname | ConstraintKey::Id))
}

/// Says what a service uses of its host, other than ordinary volumes. Those bind it to their node by themselves.
#[must_use]
pub fn host_dependency(spec: &ServiceSpec) -> Option<String> {
    let bind = host_paths(spec).min().map(|path| format!("mounts {path}"));
    bind.or_else(|| spec.host_ports().next().map(|port| format!("publishes port {} on its host", port.published)))
        .or_else(|| spec.task.container.isolation.devices.first().map(|device| format!("uses the device {}", device.source)))
        .or_else(|| (spec.task.network == NetworkMode::Host).then(|| "uses the host's network".to_owned()))
}
