//! Rebalancing: evens out a service's replicas over its eligible nodes. It plans the fewest moves
//! that balance the service. A service is balanced when no node has at least two more replicas than
//! a node with free capacity, and the same holds for the groups of nodes that the spread
//! preferences define.
//!
//! This module only selects the tasks to move. [`crate::services::migration`] replaces them, and `schedule`
//! picks the nodes using the same counts. The control service proposes the moves ([`Move::change`])
//! when a user requests a rebalance. The pass proposes them for services with automatic
//! rebalancing, once the service and the nodes have been stable for a while. Services placed by
//! binpacking or affinities are skipped, and so are services that are being migrated or updated.

mod spread;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use cluster_state::View;
use cluster_types::{Change, NodeId, ObjectKey, Service, ServiceId, TaskId, TaskStep, Timestamp};

use self::spread::Spread;
use crate::Dirty;
use crate::base::draft::Draft;
use crate::schedule::NodeSet;

/// How long a service must be unchanged, and a node available, before automatic rebalancing
/// considers them.
const QUIET_PERIOD: Duration = Duration::from_secs(30);

/// A planned move of one task.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Move {
    /// The task's service.
    pub service: ServiceId,
    /// The task.
    pub task: TaskId,
    /// The task's current node.
    pub from: NodeId,
    /// A node with capacity for the replacement. The scheduler makes the final choice.
    pub to: NodeId,
}

impl Move {
    /// Returns the change that starts the move.
    #[must_use]
    pub fn change(&self) -> Change {
        Change::Task(self.task, TaskStep::Relocate(true))
    }
}

/// Plans the moves for all services, or only one. Each service uses the capacity that earlier
/// services leave.
#[must_use]
pub fn plan(view: &View, now: Timestamp, only: Option<ServiceId>) -> Vec<Move> {
    let dirty = Dirty::default();
    let mut draft = Draft::new(view, now, 0, &dirty);
    let mut fleet = NodeSet::of(&draft);
    let services: Vec<Arc<Service>> = view.services().filter(|service| only.is_none_or(|only| only == service.id)).cloned().collect();
    let mut moves = Vec::new();
    for service in services {
        if let Some(mut spread) = Spread::of(&mut draft, &mut fleet, &service, |_| true) {
            moves.append(&mut spread.even_out(&mut fleet));
        }
    }
    moves
}

/// Rebalances the services with automatic rebalancing, if they or the nodes changed.
pub(crate) fn step(draft: &mut Draft<'_>) {
    let mut fleet = None;
    for service in candidates(draft) {
        if let Some(at) = quiet_at(draft, &service) {
            draft.wake(at, service.id);
            continue;
        }
        let fleet = fleet.get_or_insert_with(|| NodeSet::of(draft));
        let (now, mut young) = (draft.now, Vec::new());
        let settled = |since: Timestamp| {
            let at = since.plus(QUIET_PERIOD);
            young.extend(Some(at).filter(|at| *at > now));
            at <= now
        };
        let Some(mut spread) = Spread::of(draft, fleet, &service, settled) else { continue };
        let moves = spread.even_out(fleet);
        if spread.needs_capacity() {
            draft.mark_starved(service.id);
        }
        young.into_iter().for_each(|at| draft.wake(at, service.id));
        apply_moves(draft, &service, &moves);
    }
}

fn apply_moves(draft: &mut Draft<'_>, service: &Service, moves: &[Move]) {
    moves.iter().for_each(|step| draft.push(step.change()));
    if !moves.is_empty() {
        draft.note(ObjectKey::Service(service.id), format!("rebalancing: moving {} tasks", moves.len()));
    }
}

/// Returns the services with automatic rebalancing that need a check. If a node changed, that is
/// all of them. Otherwise it is only the services that changed or are waiting for capacity.
fn candidates(draft: &Draft<'_>) -> Vec<Arc<Service>> {
    let asks = |service: &Arc<Service>| service.spec.task.placement.auto_rebalance;
    if draft.nodes_due().is_empty() {
        let due: BTreeSet<ServiceId> = draft.services_due().union(draft.starved()).copied().collect();
        return due.into_iter().filter_map(|id| draft.service(id)).filter(asks).collect();
    }
    draft.services().filter(|service| asks(service)).cloned().collect()
}

/// Returns the end of the service's quiet period, if one of its tasks changed recently.
fn quiet_at(draft: &mut Draft<'_>, service: &Service) -> Option<Timestamp> {
    let slots = draft.slots(service.id);
    let changed = slots.tasks().iter().filter(|task| task.should_run()).map(|task| task.meta.updated).max()?;
    Some(changed.plus(QUIET_PERIOD)).filter(|at| *at > draft.now)
}

#[cfg(test)]
mod tests;
