//! Relates volumes to the earlier revisions of services, which a rollback brings back.

use std::sync::Arc;

use cluster_state::View;
use cluster_types::volume::is_node_local;
use cluster_types::{NamedKind, Revision, Service, ServiceSpec, VolumeMount};

use super::users::{may_expand_to, may_use_volume};

/// The number of earlier revisions of each service whose volumes are kept by a prune.
const PROTECTED_REVISIONS: usize = 2;

/// Returns the revisions before the current one, the newest first.
fn earlier<'v>(view: &'v View, service: &'v Service) -> impl Iterator<Item = (&'v Revision, &'v ServiceSpec)> {
    service.history.iter().rev().skip(1).filter_map(|revision| Some((revision, &**view.spec(service.id, revision.spec_version)?)))
}

/// Returns the services that would mount the volume `name` after a rollback to a recent revision.
pub fn former_services<'v>(view: &'v View, name: &str) -> impl Iterator<Item = &'v Arc<Service>> {
    view.services().filter(move |service| {
        let mut recent = earlier(view, service).take(PROTECTED_REVISIONS);
        recent.any(|(_, spec)| may_use_volume(view, spec, name)) && !may_use_volume(view, &service.spec, name)
    })
}

/// Returns a warning for each volume that `new` mounts again, like an earlier revision of the
/// service, but that no longer exists.
#[must_use]
pub fn removal_warnings(view: &View, service: &Service, new: &ServiceSpec) -> Vec<String> {
    let mounts = |spec: &ServiceSpec, name: &str| spec.task.container.volumes().any(|mount| mount.name == name);
    let stores_data = |mount: &&VolumeMount| !mount.name.is_empty() && !mount.is_copy() && is_node_local(&mount.options);
    let warning = |VolumeMount { name, .. }: &VolumeMount| {
        let (revision, _) = earlier(view, service).find(|(_, spec)| mounts(spec, name))?;
        let exists = view.named_of(NamedKind::Volume, "").any(|named| may_expand_to(view, new, name, &named.name));
        (!exists).then(|| {
            format!(
                "service {} starts with an empty volume {name}, because the one of revision {} no longer exists; \
                 to look for its backups: cluster volume backups {name}",
                new.name, revision.number
            )
        })
    };
    new.task.container.volumes().filter(stores_data).filter(|mount| !mounts(&service.spec, &mount.name)).filter_map(warning).collect()
}
