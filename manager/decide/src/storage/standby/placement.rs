//! Chooses the node of a standby.

use std::sync::Arc;
use std::time::Duration;

use cluster_state::View;
use cluster_types::standby::{StandbySet, Step};
use cluster_types::{Availability, Change, Node, NodeState, Task, Timestamp};

use super::Case;
use crate::base::constraint::is_eligible;
use crate::queries::backups::{has_survived, recovery_time};
use crate::queries::standbys::{active_sets, services_of, tasks_of};
use crate::schedule::failure_after_volume_move;
use crate::storage::volume::generations::has_inventory;

/// How long a standby's node may be down before another one gets a full copy.
const REPLACEMENT_DELAY: Duration = Duration::from_secs(30);
/// The node label that names a failure domain.
const ZONE_LABEL: &str = "zone";

/// Returns whether the placement constraints of all services of a set allow a node.
pub(super) fn is_allowed(view: &View, set: &StandbySet, node: &Node) -> bool {
    has_inventory(node) && services_of(view, set).iter().all(|service| is_eligible(node, &service.spec.task.placement))
}

impl Case<'_> {
    /// Gives the set a standby, or a better one. A standby stays while there is no other, because it may return.
    pub(super) fn place(&self) -> Option<Vec<Change>> {
        let (standby, owner) = (self.set.pair.standby, self.set.pair.owner);
        let next = match (self.facts.destination.filter(|node| *node != owner), standby.and_then(|node| self.view.node(node))) {
            (Some(destination), _) => Some(destination),
            (None, Some(node)) if self.may_stay(node) => standby,
            (None, node) => self.best_node().or(node.filter(|node| !self.facts.unfit.contains_key(&node.id))).map(|node| node.id),
        };
        self.after(Step::Assign(next)).filter(|_| next != standby).map(|set| self.update(set))
    }

    fn may_stay(&self, node: &Node) -> bool {
        let is_gone = node.status.state == NodeState::Down && self.now.since(node.status.since) >= REPLACEMENT_DELAY;
        let is_usable = node.spec.availability != Availability::Drain && !self.facts.unfit.contains_key(&node.id);
        is_usable && is_allowed(self.view, self.set, node) && !(is_gone && self.facts.is_standby_silent)
    }

    fn best_node(&self) -> Option<&Arc<Node>> {
        let (view, set) = (self.view, self.set);
        let (owner, tasks) = (view.node(set.pair.owner)?, tasks_of(view, set));
        let names = Vec::from_iter(set.volumes.keys().map(String::as_str));
        let has_one_manager = view.nodes().filter(|node| node.is_manager()).count() == 1;
        let rank = |node: &&Arc<Node>| {
            let lacks_room = |task: &&Arc<Task>| failure_after_volume_move(view, self.now, task, &names, node.id).is_some();
            let is_same_zone = owner.spec.labels.get(ZONE_LABEL).is_some_and(|zone| node.spec.labels.get(ZONE_LABEL) == Some(zone));
            let load = active_sets(view).filter(|(_, set)| set.pair.owner == node.id || set.pair.standby == Some(node.id)).count();
            // The loss of a host with both the standby and the only manager would end both leases.
            let has_both_leases = has_one_manager && node.is_manager();
            (tasks.iter().any(lacks_room), is_same_zone, has_both_leases, !set.former.contains(&node.id), load, node.id)
        };
        let has_joined = |node: &Node| recovery_time(view) == Timestamp::default() || has_survived(node);
        let is_ready = |node: &Node| node.is_schedulable() && node.status.state == NodeState::Ready && has_joined(node);
        let others = view.nodes().filter(|node| node.id != owner.id && is_ready(node) && !self.facts.unfit.contains_key(&node.id));
        others.filter(|node| is_allowed(view, set, node)).min_by_key(rank)
    }
}
