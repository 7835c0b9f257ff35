//! Volume events: creation, placement, moves and removal. Deleting stale copies produces no event.

use cluster_types::{NodeId, Volume};

use super::{EventDetails, NameCache};

pub(super) fn describe(volume: &Volume, before: Option<&Volume>, is_gone: bool, names: &NameCache) -> Option<EventDetails> {
    let on = |action, words: &str, node: NodeId| {
        EventDetails::new(action, format!("{words} {}", names.node(node))).with("node", names.node(node)).with("node.id", node)
    };
    if is_gone {
        return Some(EventDetails::new("remove", "removed"));
    }
    let Some(before) = before else {
        return Some(volume.node.map_or_else(|| EventDetails::new("create", "created"), |node| on("create", "created on", node)));
    };
    if volume == before {
        return None;
    }
    // A volume that goes back to a backup has a directory.
    let is_emptied = volume.reverted > before.reverted && volume.generation.is_none() && volume.pending.is_none();
    match (&volume.moving, volume.node) {
        (None, Some(node)) if volume.is_missing && !before.is_missing => Some(on("update", "is missing on", node)),
        (None, Some(node)) if is_emptied => Some(on("update", "starts empty on", node)),
        (None, Some(node)) if before.is_missing && !volume.is_missing && before.moving.is_none() && before.node == Some(node) => {
            Some(on("update", "is available again on", node))
        }
        (Some(moving), _) if moving.is_restore => Some(on("update", "is being restored on", moving.to)),
        (None, Some(node)) if volume.pending.is_some() && volume.pending != before.pending => Some(on("update", "was restored on", node)),
        (Some(moving), _) => Some(on("update", "is moving to", moving.to)),
        (None, Some(node)) if before.node == Some(node) => before.moving.as_ref().map(|_| on("update", "stays on", node)),
        (None, Some(node)) => Some(on("update", "is now on", node)),
        (None, None) => None,
    }
}
