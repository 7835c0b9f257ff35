//! Where a volume is, and the changes that apply to one.

use std::sync::Arc;

use cluster_state::View;
use cluster_types::{Change, Named, NamedId, NamedStep, NodeId, Object, VolumeStep};

/// Returns the change that applies a step to a volume.
#[must_use]
pub fn step(volume: NamedId, step: VolumeStep) -> Change {
    Change::Named(volume, NamedStep::Move(step))
}

/// Returns a change without an effect, which makes an atomic entry fail if the volume has changed.
#[must_use]
pub fn require_unchanged(volume: &Arc<Named>) -> Change {
    Change::Update { object: Object::Named(Arc::clone(volume)), expect: volume.meta.version }
}

/// Returns the node that has a volume's data.
#[must_use]
pub fn node_of(volume: &Named) -> Option<NodeId> {
    volume.content.volume()?.node
}

/// Returns the name of a node for messages.
pub(crate) fn hostname(view: &View, id: NodeId) -> String {
    view.node(id).map(|node| node.description.hostname.clone()).filter(|name| !name.is_empty()).unwrap_or_else(|| id.short())
}
