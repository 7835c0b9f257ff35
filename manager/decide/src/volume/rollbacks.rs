//! Relates the volumes of a service to those that it had before: in a revision that a rollback brings back,
//! or until they were removed.

use std::cmp::Reverse;
use std::sync::Arc;

use cluster_state::View;
use cluster_types::backup::Subject;
use cluster_types::volume::is_node_local;
use cluster_types::{NamedKind, Revision, Service, ServiceSpec, VolumeMount};

use super::file_copies::without_node;
use super::users::{may_expand_to, may_use_volume};
use crate::backup::repositories;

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

/// Returns a warning for each volume that `new` begins to mount, and that starts empty because it was removed.
/// `old` is the service, unless it is being created.
#[must_use]
pub fn removal_warnings(view: &View, old: Option<&Service>, new: &ServiceSpec) -> Vec<String> {
    let stores_data = |mount: &&VolumeMount| !mount.name.is_empty() && is_node_local(&mount.options);
    let is_added = |mount: &&VolumeMount| old.is_none_or(|old| !mounts(&old.spec, &mount.name));
    let warnings = |mount @ VolumeMount { name, .. }: &VolumeMount| {
        let restorable = backup_warnings(view, new, name);
        if restorable.is_empty() && !mount.is_copy() {
            Vec::from_iter(old.and_then(|old| revision_warning(view, old, new, name)))
        } else {
            restorable
        }
    };
    new.task.container.volumes().filter(stores_data).filter(is_added).flat_map(warnings).collect()
}

fn mounts(spec: &ServiceSpec, name: &str) -> bool {
    spec.task.container.volumes().any(|mount| mount.name == name)
}

/// Offers the last backup of each removed volume that the mount `name` stands for.
fn backup_warnings(view: &View, new: &ServiceSpec, name: &str) -> Vec<String> {
    let has_data = |key: &str| view.volumes_named(key).next().is_some() || view.nodes().any(|node| node.found_volumes.contains(key));
    let mut last = Vec::from_iter(repositories(view).filter_map(|(_, stored)| match &stored.subject {
        Subject::Volume(key) => Some((without_node(key), stored.backups.last()?)),
        _ => None,
    }));
    last.retain(|(key, _)| may_expand_to(view, new, name, key) && !has_data(key));
    last.sort_by_key(|(key, backup)| (*key, Reverse(backup.at)));
    last.dedup_by_key(|(key, _)| *key);
    let describe = |key: &str, id: &str| {
        format!(
            "service {} starts with a new volume {key}, but a removed volume with that name has backups; \
             to get its data back: cluster volume restore --at {id} {key}",
            new.name
        )
    };
    last.into_iter().map(|(key, backup)| describe(key, backup.short_id())).collect()
}

fn revision_warning(view: &View, old: &Service, new: &ServiceSpec, name: &str) -> Option<String> {
    let (revision, _) = earlier(view, old).find(|(_, spec)| mounts(spec, name))?;
    let exists = view.named_of(NamedKind::Volume, "").any(|named| may_expand_to(view, new, name, &named.name));
    (!exists).then(|| {
        format!(
            "service {} starts with an empty volume {name}, because the one of revision {} no longer exists; \
             to look for its backups: cluster volume backups {name}",
            new.name, revision.number
        )
    })
}
