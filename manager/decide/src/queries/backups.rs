//! The backup targets, their repositories, and a recovery from them.

use std::collections::BTreeSet;
use std::sync::Arc;

use cluster_state::View;
use cluster_types::backup::{BackupTarget, Recovery, Repository, Subject};
use cluster_types::{Named, NamedId, NamedKind, Node, Timestamp};

/// Returns the targets, by name.
pub fn targets(view: &View) -> impl Iterator<Item = (&Arc<Named>, &BackupTarget)> {
    view.named_of(NamedKind::BackupTarget, "").filter_map(|named| Some((named, named.content.backup_target()?)))
}

/// Returns the repositories of all targets.
pub fn repositories(view: &View) -> impl Iterator<Item = (&Arc<Named>, &Repository)> {
    view.named_of(NamedKind::BackupRepository, "").filter_map(|named| Some((named, named.content.repository()?)))
}

/// Returns the repository of a subject in a target.
#[must_use]
pub fn repository<'v>(view: &'v View, target: NamedId, subject: &Subject) -> Option<&'v Repository> {
    view.named_by_name(NamedKind::BackupRepository, &subject.record_name(target))?.content.repository()
}

/// Returns the repositories of a subject in all targets.
pub fn repositories_of<'v>(view: &'v View, subject: &Subject) -> impl Iterator<Item = &'v Repository> {
    targets(view).filter_map(|(target, _)| repository(view, target.id, subject))
}

/// Returns the subjects of the per-node volumes that have had this name, on any node.
#[must_use]
pub fn per_node_subjects(view: &View, name: &str) -> BTreeSet<Subject> {
    let is_named = |subject: &&Subject| matches!(subject, Subject::Volume(key) if key.split_once('@').is_some_and(|(own, _)| own == name));
    repositories(view).map(|(_, stored)| &stored.subject).filter(is_named).cloned().collect()
}

/// Returns the progress of a recovery from a target that no user has confirmed yet. The old cluster
/// may be alive until then, so nothing may happen that would conflict with it.
#[must_use]
pub fn recovery(view: &View) -> Option<Recovery> {
    targets(view).find_map(|(_, target)| target.recovery)
}

/// Returns whether a recovery is in progress, and the record of a volume has not changed since it began.
pub(crate) fn predates_recovery(view: &View, named: &Named) -> bool {
    (named.meta.updated < recovery_time(view) && recovery_time(view) <= view.time()) && recovery(view).is_some()
}

/// Returns the time of the last recovery, which is also the incarnation. It is long ago if there was none.
pub(crate) fn recovery_time(view: &View) -> Timestamp {
    Timestamp(view.cluster().map_or(0, |cluster| cluster.incarnation))
}

/// Returns whether a node has connected since the last recovery. A recovery from a backup, or of a state with standbys,
/// clears the addresses of the other nodes, and makes them workers.
#[must_use]
pub fn has_survived(node: &Node) -> bool {
    !node.status.address.is_empty() || node.is_manager()
}
