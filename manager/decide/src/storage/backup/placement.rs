//! Chooses the node that receives a restored volume.

use std::collections::BTreeMap;
use std::sync::Arc;

use cluster_state::View;
use cluster_types::{Named, NamedKind, Node, NodeId, NodeState, Timestamp};

use crate::base::constraint;
use crate::queries::users::services_using;
use crate::queries::volumes::node_of;
use crate::schedule::{FilterFailure, failure_after_volume_move};
use crate::storage::volume::moves::tasks_using;

fn can_run_backups(node: &Node) -> bool {
    node.status.state == NodeState::Ready
}

/// The number of bytes that a restore may write on each node that has reported it.
pub type SpareBytes = BTreeMap<NodeId, u64>;

/// What a node that gets restored data must offer.
#[derive(Default)]
pub(crate) struct Placement<'a> {
    /// The volumes whose users must be able to run there.
    pub(crate) volumes: &'a [Arc<Named>],
    /// A node that is chosen only if no other one with enough space qualifies.
    pub(crate) avoid: Option<NodeId>,
    /// The one candidate, if there is no choice.
    pub(crate) only: Option<NodeId>,
    /// The size of the data, and the space of the nodes.
    pub(crate) space: Option<(u64, &'a SpareBytes)>,
    /// Whether the data is restored for a test, which mounts no host paths.
    pub(crate) is_test: bool,
}

impl Placement<'_> {
    /// Returns the least loaded node that qualifies and has enough space. If none has, it returns the one
    /// with the most, because sparse files need less than their size.
    ///
    /// # Errors
    /// Describes why no node qualifies.
    pub(crate) fn choose(&self, view: &View, now: Timestamp) -> Result<NodeId, String> {
        let mut load: BTreeMap<NodeId, u64> = view.node_usage().map(|(node, usage)| (node, u64::from(usage.tasks))).collect();
        for node in view.named_of(NamedKind::Volume, "").filter_map(|named| named.content.volume()?.node) {
            *load.entry(node).or_default() += 1;
        }
        let mut candidates: Vec<&Arc<Node>> = view.nodes().filter(|node| self.only.is_none_or(|only| only == node.id)).collect();
        candidates
            .sort_by_key(|it| (!can_run_backups(it), self.shortfall(it.id), self.avoid == Some(it.id), load.get(&it.id).copied(), it.id));
        let mut first_objection = None;
        for node in candidates {
            let Some(objection) = objection(view, now, self, node) else { return Ok(node.id) };
            first_objection.get_or_insert(objection);
        }
        Err(first_objection.unwrap_or_else(|| "the cluster has no such node".to_owned()))
    }

    /// Returns the number of bytes that a node is known to lack.
    pub(crate) fn shortfall(&self, node: NodeId) -> u64 {
        self.space.and_then(|(size, spare)| Some(size.saturating_sub(*spare.get(&node)?))).unwrap_or(0)
    }
}

/// Returns the reason why the volumes cannot be placed on a node.
fn objection(view: &View, now: Timestamp, placement: &Placement<'_>, node: &Node) -> Option<String> {
    let (host, volumes) = (&node.description.hostname, placement.volumes);
    if !can_run_backups(node) {
        return Some(format!("{host} is not ready"));
    }
    let states = || volumes.iter().filter_map(|named| named.content.volume());
    if !volumes.is_empty() && states().all(|volume| volume.node == Some(node.id)) {
        return None;
    }
    if !node.is_schedulable() {
        return Some(format!("{host} does not accept new tasks"));
    }
    if states().any(|volume| volume.remains.contains(&node.id)) {
        return Some(format!("{host} is still deleting a stale copy of the volume"));
    }
    let mut namesakes = volumes.iter().flat_map(|named| view.volumes_named(&named.name).filter(|other| other.id != named.id));
    if let Some(copy) = namesakes.find(|other| node_of(other) == Some(node.id) && view.volume_user(other.id).is_some()) {
        return Some(format!("a task on {host} uses its own copy of volume {}", copy.name));
    }
    let names: Vec<&str> = volumes.iter().map(|named| named.name.as_str()).collect();
    let mut users = names.iter().flat_map(|name| services_using(view, name));
    if let Some(user) = users.find(|service| !constraint::is_eligible(node, &service.spec.task.placement)) {
        return Some(format!("{host} does not satisfy the placement constraints of service {}", user.spec.name));
    }
    tasks_using(view, volumes).find_map(|task| {
        let refusal = failure_after_volume_move(view, now, task, &names, node.id)?;
        if placement.is_test && matches!(refusal, FilterFailure::HostPath { .. }) {
            return None;
        }
        Some(format!("{} cannot run there: {host} {refusal}", task.name(&view.spec_of(task)?.name)))
    })
}
