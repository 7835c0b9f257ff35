//! The volumes that hold the data that a node sets aside by renaming a directory.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cluster_state::View;
use cluster_types::backup::REPLACED_LABEL;
use cluster_types::{Author, Meta, Named, NamedContent, NamedId, NodeId, PendingRename, Timestamp, Volume};

/// The author of the volumes that a restore creates.
pub(crate) const RESTORE_AUTHOR: &str = "restore";

/// Returns whether the directory with a volume's name holds other data than the volume's, until its node
/// has finished a restore. The volume must not be read, written or deleted in that time.
#[must_use]
pub fn awaits_rename(view: &View, named: &Named) -> bool {
    let node = named.content.volume().and_then(|volume| Some((volume, view.node(volume.node?)?)));
    node.is_some_and(|(volume, node)| volume.pending.is_some() || view.has_replaced_data(&named.name, node.id))
}

/// Returns a new volume that takes over the directory of the volume `name` on a node. Its name is
/// not in `taken`.
pub(crate) fn set_aside(view: &View, now: Timestamp, id: NamedId, (name, node): (&str, NodeId), taken: &BTreeSet<String>) -> Arc<Named> {
    let volume = Volume { node: Some(node), pending: Some(PendingRename::SetAside(name.to_owned())), ..Volume::default() };
    new_volume(id, replaced_name(view, name, now, taken), BTreeMap::from([(REPLACED_LABEL.to_owned(), name.to_owned())]), volume)
}

/// Returns an unused name that ends with the time, in UTC.
fn replaced_name(view: &View, name: &str, now: Timestamp, taken: &BTreeSet<String>) -> String {
    let at = |second: u64| {
        let time = i64::try_from(second).ok().and_then(|second| jiff::Timestamp::from_second(second).ok()).unwrap_or_default();
        format!("{}{}", Volume::replaced_prefix(name), time.strftime("%Y%m%d-%H%M%S"))
    };
    let is_free = |name: &String| !taken.contains(name) && view.volumes_named(name).next().is_none();
    (now.0 / 1_000..u64::MAX).map(at).find(is_free).unwrap_or_default()
}

pub(crate) fn new_volume(id: NamedId, name: String, labels: BTreeMap<String, String>, volume: Volume) -> Arc<Named> {
    let author = Author { by: RESTORE_AUTHOR.to_owned(), message: String::new() };
    Arc::new(Named { meta: Meta::default(), id, name, labels, author, content: NamedContent::Volume(volume) })
}
