//! Recognizes the mounts that store data, and the services that are databases.

use std::collections::BTreeMap;
use std::sync::Arc;

use cluster_state::View;
use cluster_types::host_use::is_system_path;
use cluster_types::{ImageRef, Mount, MountKind, ServiceSpec, stack_of};

use super::images::tags;

/// Returns whether a container can leave data in a mount that its successor finds.
pub(crate) fn stores_data(mount: &Mount) -> bool {
    match &mount.kind {
        _ if mount.read_only => false,
        MountKind::Volume(volume) => !volume.name.is_empty() && !volume.is_copy(),
        MountKind::Bind { source } => !is_system_path(source),
        MountKind::Tmpfs { .. } => false,
    }
}

/// Returns whether a service looks like a database, whose earlier version may be unable to read the data of a later
/// one. It stores data, and neither has a route nor shares its image with a service that has one. If a deploy has
/// built its image, another service must also depend on it. A label overrides all of this.
pub(crate) fn is_database(view: &View, spec: &ServiceSpec, stack: &BTreeMap<String, Arc<ServiceSpec>>) -> bool {
    let has_data = |spec: &ServiceSpec| spec.task.container.mounts.iter().any(stores_data);
    if let Ok(Some(is_declared)) = spec.declared_database() {
        return is_declared && has_data(spec);
    }
    let image = |spec: &ServiceSpec| spec.task.container.image.parse::<ImageRef>().ok();
    let Some(own) = image(spec).filter(|_| has_data(spec) && spec.routes.is_empty() && !spec.mode.is_job()) else { return false };
    let is_same = |other: ImageRef| other.repository == own.repository || other.digest.is_some() && other.digest == own.digest;
    let is_site = |other: &Arc<ServiceSpec>| !other.routes.is_empty() && image(other).is_some_and(is_same);
    let is_built = tags(view, &own.cluster_repository()).any(|tag| stack_of(&tag.labels).is_some());
    !stack.values().any(is_site) && (!is_built || stack.values().any(|other| other.dependencies().any(|name| name == spec.name)))
}

/// Like [`is_database`], among the services that exist now.
pub(crate) fn is_deployed_database(view: &View, spec: &ServiceSpec) -> bool {
    let stack = view.services().filter(|service| stack_of(&service.spec.labels) == stack_of(&spec.labels));
    is_database(view, spec, &stack.map(|service| (service.spec.name.clone(), Arc::clone(&service.spec))).collect())
}
