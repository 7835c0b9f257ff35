//! Handles a node that leaves the cluster. Its object is removed, which invalidates its
//! certificate, and its tasks are replaced.

use cluster_api::ApiError;
use cluster_decide::storage::volume::marks::before_leave;
use cluster_types::NodeId;

use crate::core::Core;
use crate::membership;
use crate::request::IdempotencyKey;

/// Removes the calling node. Succeeds if the node has already been removed.
pub(super) async fn leave(core: &Core, id: NodeId, force: bool) -> Result<(), ApiError> {
    let view = core.read_current().await?;
    let Some(own) = view.node(id) else { return Ok(()) };
    let marks = before_leave(&view, core.clock.now(), id);
    if !marks.is_empty() {
        core.propose(IdempotencyKey::random(), marks).await?;
    }
    membership::remove_node(core, IdempotencyKey::random(), &view, own, force).await
}
