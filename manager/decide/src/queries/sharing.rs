//! Recognizes the mounts that store data, and the services whose containers tolerate each other on it.

use std::path::Path;

use cluster_state::View;
use cluster_types::host_use::is_system_path;
use cluster_types::{Mount, MountKind, ServiceSpec};

use super::host_ties::own_node;

/// The directories in which the images of PostgreSQL, MySQL, MariaDB and MongoDB keep their data.
const ENGINE_DIRECTORIES: [&str; 7] =
    ["/var/lib/postgresql", "/var/lib/mysql", "/data/db", "/bitnami/postgresql", "/bitnami/mysql", "/bitnami/mariadb", "/bitnami/mongodb"];

/// Returns whether a container can leave data in a mount that its successor finds.
pub(crate) fn stores_data(mount: &Mount) -> bool {
    match &mount.kind {
        _ if mount.read_only => false,
        MountKind::Volume(volume) => !volume.name.is_empty() && !volume.is_copy(),
        MountKind::Bind { source } => !is_system_path(source),
        MountKind::Tmpfs { .. } => false,
    }
}

/// Returns whether a mount is at the place where a database server keeps its files.
pub(crate) fn is_engine_directory(mount: &Mount) -> bool {
    ENGINE_DIRECTORIES.iter().any(|directory| Path::new(&mount.target).starts_with(directory))
}

/// Returns the mounts in which a service stores data.
pub(crate) fn data_mounts(spec: &ServiceSpec) -> impl Iterator<Item = &Mount> {
    spec.task.container.mounts.iter().filter(|mount| stores_data(mount))
}

/// Returns whether several containers of a service may write to all of its data at once. They may if its replicas
/// already do, or if a user has declared that it is no database. A service that is updated as in Swarm never does.
pub(crate) fn shares_data(view: &View, spec: &ServiceSpec) -> bool {
    if spec.release_policy().is_none() {
        return false;
    }
    if let Ok(Some(is_database)) = spec.declared_database() {
        return !is_database;
    }
    let replicas = spec.autoscale().map_or(spec.mode.tasks().unwrap_or(0), |policy| policy.max.into());
    replicas > 1 && data_mounts(spec).all(|mount| !is_engine_directory(mount) && is_common(view, spec, mount))
}

/// Returns whether all replicas find the same files in a mount.
fn is_common(view: &View, spec: &ServiceSpec, mount: &Mount) -> bool {
    match &mount.kind {
        MountKind::Volume(volume) => {
            let is_per_node = view.volumes_named(&volume.name).any(|named| named.content.volume().is_some_and(|it| it.each_node));
            !is_per_node && !volume.name.contains("{{.Task.") && !volume.name.contains("{{.Node.")
        }
        MountKind::Bind { .. } => own_node(view, spec, 1).is_some_and(|node| own_node(view, spec, 2) == Some(node)),
        MountKind::Tmpfs { .. } => false,
    }
}

/// Returns whether an automatic return may start an older image on data that the service's image has written.
#[must_use]
pub(crate) fn allows_older_image(view: &View, spec: &ServiceSpec) -> bool {
    spec.release_policy().and_then(|policy| policy.allows_older_image).unwrap_or_else(|| shares_data(view, spec))
}
