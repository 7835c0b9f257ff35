//! Control methods to rebalance tasks and to report the progress of a drain.

use cluster_api::{ApiError, pb};
use cluster_decide::drain_progress;
use cluster_decide::services::rebalance::{self, Move};
use cluster_decide::storage::backup::awaited_copies;
use cluster_state::View;
use cluster_types::{Change, NodeState};

use super::explain::hostname;
use super::reference;
use crate::core::{Core, Freshness};
use crate::request::IdempotencyKey;

/// Plans the task moves that balance one service or all services, and applies them unless this is a
/// dry run.
pub(super) async fn rebalance(core: &Core, key: IdempotencyKey, request: pb::RebalanceRequest) -> Result<pb::RebalanceResponse, ApiError> {
    let view = core.read_current().await?;
    let only = if request.service.is_empty() { None } else { Some(reference::service(&view, &request.service)?.id) };
    let moves = rebalance::plan(&view, core.clock.now(), only);
    let answer = pb::RebalanceResponse { moves: moves.iter().map(|step| move_message(&view, step)).collect() };
    if !request.dry_run && !moves.is_empty() {
        core.propose(key, moves.iter().map(Move::change).collect::<Vec<Change>>()).await?;
    }
    Ok(answer)
}

fn move_message(view: &View, step: &Move) -> pb::Move {
    let name = view.service(step.service).map(|service| service.spec.name.clone()).unwrap_or_default();
    pb::Move {
        task: step.task.to_string(),
        task_name: view.task(step.task).map(|task| task.name(&name)).unwrap_or_default(),
        from_hostname: hostname(view, step.from),
        to_hostname: hostname(view, step.to),
    }
}

/// Reports the tasks and the backups that remain on a node that is being drained.
pub(super) async fn drain(core: &Core, request: pb::GetDrainRequest) -> Result<(pb::GetDrainResponse, Freshness), ApiError> {
    let (view, freshness) = core.read().await;
    let node = reference::node(&view, &request.reference)?;
    let progress = drain_progress(&view, node.id);
    let stuck = progress.cannot_move.into_iter().map(|(task_name, reason)| pb::Stuck { task_name, reason });
    let copies = awaited_copies(&view, core.clock.now(), node.id).filter(|_| node.status.state == NodeState::Ready);
    let answer = pb::GetDrainResponse {
        copy_obstacle: copies.as_ref().and_then(|copies| copies.obstacle.clone()).unwrap_or_default(),
        awaited_copies: copies.map(|copies| copies.description).unwrap_or_default(),
        left: progress.left as u64,
        moving: progress.moving as u64,
        cannot_move: stuck.collect(),
        availability: pb::Availability::from(node.spec.availability).into(),
    };
    Ok((answer, freshness))
}
