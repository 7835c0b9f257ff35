//! What a container uses of its host, so that it would not work on another one.

use crate::constraint::ConstraintKey;
use crate::volume::{VolumeOptions, is_node_local};
use crate::{Mount, MountKind, NetworkMode, ServiceSpec};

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
