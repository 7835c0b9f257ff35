//! Records the events that concern a volume's backups but leave its generation as it is. Each is a label
//! with a time in milliseconds, which older managers store and ignore.

use std::sync::Arc;

use cluster_state::View;
use cluster_types::backup::BackupRecord;
use cluster_types::{Change, Named, NamedKind, NodeId, NodeLossPolicy, Object, Timestamp};

use super::users::loss_policies;
use super::{file_copies, node_of};
use crate::backup::targets;

/// When the last import began. The leader does not learn whether it has succeeded.
const IMPORTED_LABEL: &str = "cluster.volume.imported";
/// When the volume's host last left the cluster.
const LEFT_LABEL: &str = "cluster.volume.host-left";

/// Returns the change that must precede an import, if any.
///
/// # Errors
/// Returns the changed copy of a file that tasks follow instead. They would never see the imported data.
pub fn before_import<'v>(view: &'v View, now: Timestamp, volume: &Named) -> Result<Option<Change>, &'v Arc<Named>> {
    let mut marked = file_copies::for_import(view, volume)?;
    if node_of(volume).is_some() && targets(view).next().is_some() {
        marked = with_time(&marked, IMPORTED_LABEL, now);
    }
    Ok((marked.labels != volume.labels).then(|| update(marked)))
}

/// Returns whether an import has begun since a backup of the volume. Nodes make no backup during one.
pub(crate) fn predates_import(backup: &BackupRecord, volume: &Named) -> bool {
    time(volume, IMPORTED_LABEL) > Some(backup.at)
}

/// Returns the changes that start the delays of automatic restores when a host leaves. It may join again.
#[must_use]
pub fn before_leave(view: &View, now: Timestamp, node: NodeId) -> Vec<Change> {
    let is_restored = |name: &str| loss_policies(view, name).iter().any(|policy| matches!(policy, NodeLossPolicy::Restore { .. }));
    let volumes = view.named_of(NamedKind::Volume, "").filter(|named| node_of(named) == Some(node) && is_restored(&named.name));
    volumes.map(|named| update(with_time(named, LEFT_LABEL, now))).collect()
}

/// Returns when the volume's host last left the cluster.
pub(crate) fn leave_time(volume: &Named) -> Option<Timestamp> {
    time(volume, LEFT_LABEL)
}

fn time(volume: &Named, label: &str) -> Option<Timestamp> {
    volume.labels.get(label)?.parse().ok().map(Timestamp)
}

fn with_time(volume: &Named, label: &str, at: Timestamp) -> Named {
    let mut marked = volume.clone();
    marked.labels.insert(label.to_owned(), at.0.to_string());
    marked
}

fn update(volume: Named) -> Change {
    Change::Update { expect: volume.meta.version, object: Object::Named(Arc::new(volume)) }
}
