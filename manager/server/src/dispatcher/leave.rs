//! Handles a node that leaves the cluster. Its object is removed, which invalidates its
//! certificate, and its tasks are replaced.

use cluster_api::status::code;
use cluster_api::{ApiError, ApiErrorKind};
use cluster_decide::nodes::departure::{Departure, assess, begin_drain};
use cluster_decide::storage::volume::marks::before_leave;
use cluster_state::View;
use cluster_types::{Node, NodeId, Role};

use crate::core::Core;
use crate::membership;
use crate::request::IdempotencyKey;

/// Removes the calling node. Succeeds if the node has already been removed.
pub(super) async fn leave(core: &Core, id: NodeId, force: bool) -> Result<(), ApiError> {
    let _turn = core.departures.lock().await;
    let view = core.read_current().await?;
    let Some(own) = view.node(id) else { return Ok(()) };
    // A manager is refused below, and must not be drained for nothing.
    if !force && own.role() == Role::Worker {
        require_idle(core, &view, own).await?;
    }
    let marks = before_leave(&view, core.clock.now(), id);
    if !marks.is_empty() {
        core.propose(IdempotencyKey::random(), marks).await?;
    }
    membership::remove_node(core, IdempotencyKey::random(), &view, own, force).await
}

/// Fails while a node has work to finish or to pass on, and drains it if that helps.
async fn require_idle(core: &Core, view: &View, node: &Node) -> Result<(), ApiError> {
    match assess(view, core.clock.now(), node) {
        Departure::Ready => Ok(()),
        Departure::Refused { why, fix } => Err(ApiError::precondition(why).hint(format!("{fix}; --force leaves the data on this host"))),
        Departure::Waiting(work) => {
            if let Some(drain) = begin_drain(node) {
                match core.propose(IdempotencyKey::random(), vec![drain]).await {
                    Err(error) if error.code != code::CHANGED => return Err(error),
                    // If the node has just reported its status, its next request drains it.
                    Ok(_) | Err(_) => {}
                }
            }
            Err(ApiError::new(ApiErrorKind::Precondition, code::LEAVING, work))
        }
    }
}
