//! Decides when the images are restored in a running cluster, which has lost all copies of a layer.
//!
//! The state does not record where layers are, so the sign of a loss is a task that cannot get its image.

use std::time::Duration;

use cluster_state::View;
use cluster_types::backup::Repository;
use cluster_types::{Cause, NamedKind, Task, TaskState, Timestamp};

use crate::storage::images::pinned_digests;

/// The shortest time between two restores, unless a node has come or gone since the first. An image can
/// also be unavailable for a reason that no restore removes.
const REPEAT_INTERVAL: Duration = Duration::from_secs(3_600);

/// Returns when the newest backup in `images` must be restored, if ever.
pub(super) fn restore_time(view: &View, images: &Repository) -> Option<Timestamp> {
    let (backup, restored) = (images.backups.last()?, images.restored.as_ref().map(|(_, at)| *at));
    let is_saved = |digest: &str| {
        let mut manifests = view.named_of(NamedKind::Manifest, "").filter(|named| named.name.ends_with(digest));
        manifests.any(|named| named.meta.created <= backup.at && named.content.manifest().is_some_and(|it| it.origin.is_none()))
    };
    let mut rejected = view.tasks().filter(|task| lacks_image(task) && Some(task.meta.created) > restored);
    let task = rejected.find(|task| view.spec_of(task).is_some_and(|spec| pinned_digests(spec).any(is_saved)))?;
    let quiet_since = restored.filter(|at| view.nodes().all(|node| node.status.since < *at));
    Some(quiet_since.map_or(task.meta.created, |at| at.plus(REPEAT_INTERVAL)))
}

fn lacks_image(task: &Task) -> bool {
    task.status.state == TaskState::Rejected && task.status.cause() == Some(Cause::Image)
}
