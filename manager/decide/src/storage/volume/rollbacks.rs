//! Relates the volumes of a service to those that it had before: in a revision or release that a rollback brings back,
//! or until they were removed.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use cluster_state::View;
use cluster_types::backup::{BackupRecord, Subject};
use cluster_types::release::{Release, ReleaseState};
use cluster_types::volume::is_node_local;
use cluster_types::{Named, NamedKind, Revision, Service, ServiceMode, ServiceSpec, VolumeMount};

use super::generations::is_unused;
use crate::queries::backups::repositories;
use crate::queries::file_copies::without_node;
use crate::queries::users::{may_expand_to, may_use_volume, services_using};

/// The number of earlier revisions of each service whose volumes are kept by a prune.
const PROTECTED_REVISIONS: usize = 2;

/// Returns the revisions before the current one, the newest first.
fn earlier<'v>(view: &'v View, service: &'v Service) -> impl Iterator<Item = (&'v Revision, &'v ServiceSpec)> {
    service.history.iter().rev().skip(1).filter_map(|revision| Some((revision, &**view.spec(service.id, revision.spec_version)?)))
}

/// Returns the names of the services that would mount the volume `name` after a rollback to a recent revision, or
/// to a release that is kept.
#[must_use]
pub fn former_services<'v>(view: &'v View, name: &str) -> BTreeSet<&'v str> {
    let recent = view.services().flat_map(|service| earlier(view, service).take(PROTECTED_REVISIONS)).map(|(_, spec)| spec);
    let is_unused = services_using(view, name).next().is_none();
    let released = view.releases().take_while(|_| is_unused).flat_map(|(_, release)| release.specs()).map(|spec| &**spec);
    let still_mounts = |spec: &ServiceSpec| view.service_by_name(&spec.name).is_some_and(|it| may_use_volume(view, &it.spec, name));
    recent.chain(released).filter(|spec| may_use_volume(view, spec, name) && !still_mounts(spec)).map(|spec| spec.name.as_str()).collect()
}

/// Returns a release that may still fail, and whose undoing would mount the volume `name` again.
#[must_use]
pub fn release_needing<'v>(view: &'v View, name: &str) -> Option<&'v Release> {
    let may_fail = |release: &Release| {
        release.result.state == ReleaseState::InProgress && release.changed.keys().any(|name| release.services.contains_key(name))
    };
    let needs = |release: &Release| release.changed.values().flat_map(|it| &it.before).any(|spec| may_use_volume(view, spec, name));
    view.releases().map(|(_, release)| release).find(|release| release.may_undo && may_fail(release) && needs(release))
}

/// Returns a warning for each volume that `new` begins to use, and that starts empty because it was removed.
/// `old` is the service, unless it is being created.
#[must_use]
pub fn removal_warnings(view: &View, old: Option<&Service>, new: &ServiceSpec) -> Vec<String> {
    let stores_data = |mount: &&VolumeMount| !mount.name.is_empty() && is_node_local(&mount.options);
    let is_added = |mount: &&VolumeMount| old.is_none_or(|old| !mounts(&old.spec, &mount.name));
    let is_stopped = |spec: &ServiceSpec| spec.mode == ServiceMode::Replicated { replicas: 0 };
    let is_resumed = old.is_some_and(|old| is_stopped(&old.spec)) && !is_stopped(new);
    let warnings = |mount @ VolumeMount { name, .. }: &VolumeMount| {
        let restorable = backup_warnings(view, new, name);
        if restorable.is_empty() && !mount.is_copy() && is_added(&mount) {
            Vec::from_iter(old.and_then(|old| revision_warning(view, old, new, name)))
        } else {
            restorable
        }
    };
    new.task.container.volumes().filter(stores_data).filter(|mount| is_resumed || is_added(mount)).flat_map(warnings).collect()
}

fn mounts(spec: &ServiceSpec, name: &str) -> bool {
    spec.task.container.volumes().any(|mount| mount.name == name)
}

/// Offers the last backup of each removed volume that the mount `name` stands for. Empty backups count only
/// if there are no others, because the schedule also backs up a successor that was never used.
fn backup_warnings(view: &View, new: &ServiceSpec, name: &str) -> Vec<String> {
    let is_found = |key: &str| view.nodes().any(|node| node.found_volumes.contains(key));
    let rank = |backup: &BackupRecord| (backup.size > 0, backup.at);
    let mut last = Vec::from_iter(repositories(view).filter_map(|(_, stored)| match &stored.subject {
        Subject::Volume(key) => Some((without_node(key), stored.backups.iter().max_by_key(|backup| rank(backup))?)),
        _ => None,
    }));
    last.retain(|(key, _)| may_expand_to(view, new, name, key) && !is_found(key));
    last.retain(|(key, backup)| view.volumes_named(key).all(|named| backup.at < named.meta.created && has_no_known_data(view, named)));
    last.sort_by_key(|(key, backup)| (*key, Reverse(rank(backup))));
    last.dedup_by_key(|(key, _)| *key);
    let describe = |key: &str, id: &str| {
        // The leader learns of imported or restored data only from the node's next inventory.
        let doubt = if view.volumes_named(key).next().is_some() { " (empty, unless an import or a restore fills it)" } else { "" };
        format!(
            "service {} starts with a new volume {key}{doubt}, but a removed volume with that name has backups; \
             to get its data back: cluster volume restore --at {id} {key}",
            new.name
        )
    };
    last.into_iter().map(|(key, backup)| describe(key, backup.short_id())).collect()
}

/// Returns whether a volume is only a record, such as the one that an interrupted import leaves.
fn has_no_known_data(view: &View, named: &Named) -> bool {
    let is_plain = named.content.volume().is_some_and(|volume| volume.options.is_empty() && volume.moved_from.is_empty());
    is_plain && (crate::queries::volumes::node_of(named).is_none() || is_unused(view, named))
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
