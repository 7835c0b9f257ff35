//! Finds the services that could obtain an operator's token from the published dashboard.

use cluster_state::View;
use cluster_types::privileges::DASHBOARD_STACK;
use cluster_types::{FileKind, FileMount, ServiceSpec};

/// Describes a service's access to the dashboard's secret, or to its requests as a sidecar. The
/// dashboard itself has such access.
#[must_use]
pub fn dashboard_access(view: &View, spec: &ServiceSpec) -> Option<String> {
    let (secret, service) = (format!("{DASHBOARD_STACK}_settings"), format!("{DASHBOARD_STACK}-web"));
    let id = view.named_by_name(FileKind::Secret.into(), &secret).map(|named| named.id);
    let is_secret = |mount: &FileMount| mount.name == secret || Some(mount.object) == id;
    let has_access = spec.task.container.values.iter().any(is_secret) || spec.task.sidecar_of() == Some(&service);
    has_access.then(|| "the credentials of the dashboard".to_owned())
}
