//! Records the events that concern a volume's backups but leave its generation as it is. Each is a label
//! with a time in milliseconds.

use std::sync::Arc;

use cluster_state::View;
use cluster_types::backup::BackupRecord;
use cluster_types::{Change, Named, NamedKind, NodeId, NodeLossPolicy, Object, Timestamp};

use crate::queries::backups::targets;
use crate::queries::file_copies;
use crate::queries::users::loss_policies;
use crate::queries::volumes::node_of;

/// When the last import began. The leader does not learn whether it has succeeded.
const IMPORTED_LABEL: &str = "cluster.volume.imported";
/// When the volume's host last left the cluster, followed by `@` and the ID that it had.
const LEFT_LABEL: &str = "cluster.volume.host-left";

/// Returns the change that must precede an import, if any.
///
/// # Errors
/// Returns the changed copy of a file that tasks follow instead. They would never see the imported data.
pub fn before_import<'v>(view: &'v View, now: Timestamp, volume: &Named) -> Result<Option<Change>, &'v Arc<Named>> {
    let mut marked = file_copies::for_import(view, volume)?;
    if targets(view).next().is_some() {
        marked = with_label(&marked, IMPORTED_LABEL, now.0.to_string());
    }
    Ok(relabel(volume, marked))
}

/// Returns the record of a volume that takes over the data of `source`, which may have been imported.
pub(crate) fn with_data_of(volume: &Named, source: &Named, now: Timestamp) -> Named {
    let marked = file_copies::with_data(volume);
    if source.labels.contains_key(IMPORTED_LABEL) { with_label(&marked, IMPORTED_LABEL, now.0.to_string()) } else { marked }
}

/// Returns whether an import has begun since a backup of the volume. Nodes make no backup during one.
pub(crate) fn predates_import(backup: &BackupRecord, volume: &Named) -> bool {
    volume.labels.get(IMPORTED_LABEL).and_then(|text| parse_time(text)) > Some(backup.at)
}

/// Returns whether a clock that was ahead has dated the last import, so that every backup seems to predate it.
pub(crate) fn is_import_misdated(volume: &Named, now: Timestamp) -> bool {
    volume.labels.get(IMPORTED_LABEL).and_then(|text| parse_time(text)).is_some_and(|at| at.is_ahead_of(now))
}

/// Returns the changes that start the delays of automatic restores when a host leaves. It may join again.
#[must_use]
pub fn before_leave(view: &View, now: Timestamp, node: NodeId) -> Vec<Change> {
    let is_restored = |name: &str| loss_policies(view, name).iter().any(|policy| matches!(policy, NodeLossPolicy::Restore { .. }));
    let volumes = view.named_of(NamedKind::Volume, "").filter(|named| node_of(named) == Some(node) && is_restored(&named.name));
    volumes.filter_map(|named| relabel(named, with_label(named, LEFT_LABEL, format!("{}@{node}", now.0)))).collect()
}

/// Returns when the volume's current node left the cluster, if it did.
pub(crate) fn leave_time(volume: &Named) -> Option<Timestamp> {
    parse_time(volume.labels.get(LEFT_LABEL)?.strip_suffix(&format!("@{}", node_of(volume)?))?)
}

fn parse_time(text: &str) -> Option<Timestamp> {
    text.parse().ok().map(Timestamp)
}

fn with_label(volume: &Named, label: &str, value: String) -> Named {
    let mut marked = volume.clone();
    marked.labels.insert(label.to_owned(), value);
    marked
}

/// Returns the change that stores `marked`, unless the volume already has its labels.
pub(crate) fn relabel(volume: &Named, marked: Named) -> Option<Change> {
    (marked.labels != volume.labels).then(|| Change::Update { expect: volume.meta.version, object: Object::Named(Arc::new(marked)) })
}
