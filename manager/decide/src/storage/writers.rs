//! Recognizes the services that are databases.

use std::collections::BTreeMap;
use std::sync::Arc;

use cluster_state::View;
use cluster_types::{ImageRef, Mount, ServiceSpec, stack_of};

use super::images::tags;
pub(crate) use crate::queries::sharing::{is_engine_directory, stores_data};

/// The ports on which web servers and frameworks listen by default.
const WEB_PORTS: [u16; 5] = [80, 443, 3000, 8000, 8080];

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
    let is_needed = || stack.values().any(|other| other.dependencies().any(|name| name == spec.name));
    !stack.values().any(is_site) && (!is_built(view, spec) || is_needed())
}

/// Returns whether a deploy has built the image of a service.
pub(crate) fn is_built(view: &View, spec: &ServiceSpec) -> bool {
    let image = spec.task.container.image.parse::<ImageRef>();
    image.is_ok_and(|image| tags(view, &image.cluster_repository()).any(|tag| stack_of(&tag.labels).is_some()))
}

/// Like [`is_database`], among the services that exist now.
pub(crate) fn is_deployed_database(view: &View, spec: &ServiceSpec) -> bool {
    let stack = view.services().filter(|service| stack_of(&service.spec.labels) == stack_of(&spec.labels));
    is_database(view, spec, &stack.map(|service| (service.spec.name.clone(), Arc::clone(&service.spec))).collect())
}

/// Returns whether a mount is known to hold a database's files, by the service's label or by its place in the container.
pub(crate) fn is_engine_data(spec: &ServiceSpec, mount: &Mount) -> bool {
    stores_data(mount) && spec.declared_database().ok().flatten().unwrap_or_else(|| is_engine_directory(mount))
}

/// Returns whether a second instance of a service would damage its data. Unlike [`is_database`], this leaves out web
/// servers and the clients of other services, which may change their data's format but are made to share it.
pub(crate) fn is_sole_writer(view: &View, spec: &ServiceSpec, stack: &BTreeMap<String, Arc<ServiceSpec>>) -> bool {
    if !spec.mode.is_job() && spec.task.container.mounts.iter().any(|mount| is_engine_data(spec, mount)) {
        return true;
    }
    let is_web_server = !spec.ports.is_empty() && spec.ports.iter().all(|port| WEB_PORTS.contains(&port.target));
    // A database depends at most on a job that prepares it, or on its primary.
    let is_client =
        spec.dependencies().filter_map(|name| stack.get(name)).any(|other| !other.mode.is_job() && !has_same_program(spec, other));
    !is_web_server && !is_client && is_database(view, spec, stack)
}

/// Returns whether two services run the same image, in any version.
fn has_same_program(one: &ServiceSpec, other: &ServiceSpec) -> bool {
    let repository = |spec: &ServiceSpec| spec.task.container.image.parse::<ImageRef>().ok().map(|image| image.repository);
    repository(one) == repository(other)
}
