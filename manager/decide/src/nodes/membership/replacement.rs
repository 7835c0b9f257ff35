//! Replaces managers that stay down with eligible workers, one at a time.
//!
//! This module changes only roles, and must run before [`super::next_change`]. It demotes the lost
//! manager when the candidate has caught up as a learner. The lost voter therefore leaves before the
//! new one is added, so that a failure of the candidate never costs the majority.

use std::sync::Arc;
use std::time::Duration;

use cluster_state::View;
use cluster_types::{Change, Cluster, ManagerPolicy, Node, NodeId, NodeSpec, NodeState, Object, Role, Timestamp};

use super::RaftGroup;

/// How long a candidate may take to catch up before another one is tried.
const PROMOTION_TIMEOUT: Duration = Duration::from_secs(120);

/// One step of a replacement.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReplacementStep {
    /// Promotes an eligible worker, which becomes the candidate.
    Begin(NodeId),
    /// Demotes this node, which is the lost manager or a candidate that is no longer needed.
    Demote(NodeId),
    /// Demotes a candidate that did not catch up.
    Abandon(NodeId),
    /// Ends a promotion that leaves nothing to demote.
    Finish,
}

/// Returns the workers that could be promoted now. Other managers cannot connect to a node behind NAT.
pub fn eligible(view: &View) -> impl Iterator<Item = &Arc<Node>> {
    let (key, value) = ManagerPolicy::ELIGIBLE_LABEL;
    let marked = view.nodes().filter(move |node| node.spec.labels.get(key).is_some_and(|has| has == value));
    marked.filter(|node| node.role() == Role::Worker && node.status.state == NodeState::Ready && node.nat_address().is_none())
}

/// Returns the next step, if the cluster replaces its managers and one is due.
#[must_use]
pub fn next_step(view: &View, group: &RaftGroup, now: Timestamp) -> Option<ReplacementStep> {
    let policy = view.cluster()?.manager_policy?;
    let is_lost = |node: &&Arc<Node>| {
        let responds = raft_id(node).is_some_and(|id| group.is_reachable(id));
        node.status.state == NodeState::Down && now.since(node.status.since) >= policy.replace_after && !responds
    };
    let (lost, others): (Vec<_>, Vec<_>) = view.nodes().filter(|node| node.is_manager()).partition(is_lost);
    let count = policy.count as usize;
    let Some((candidate, since)) = policy.candidate else {
        return if others.len() < count && is_settled(view, group) { choose(view, &policy).map(ReplacementStep::Begin) } else { None };
    };
    let Some(node) = view.node(candidate).filter(|node| node.is_manager()) else { return Some(ReplacementStep::Finish) };
    if !raft_id(node).is_some_and(|id| id == group.own || group.caught_up.contains(&id) && group.is_reachable(id)) {
        let has_failed = node.status.state == NodeState::Down || now.since(since) >= PROMOTION_TIMEOUT;
        return has_failed.then_some(ReplacementStep::Abandon(candidate));
    }
    Some(match lost.first() {
        _ if lost.len() + others.len() <= count => ReplacementStep::Finish,
        Some(lost) => ReplacementStep::Demote(lost.id),
        None => ReplacementStep::Demote(candidate),
    })
}

fn raft_id(node: &Node) -> Option<u64> {
    node.manager.as_ref().map(|member| member.raft_id)
}

/// Returns whether no other change of the membership and no upgrade of the managers is in progress.
fn is_settled(view: &View, group: &RaftGroup) -> bool {
    let mut versions = view
        .nodes()
        .filter(|node| node.is_manager() && node.status.state != NodeState::Down)
        .map(|node| (node.description.format, &node.description.version));
    let first = versions.next();
    super::next_change(view, group).is_none() && versions.all(|version| Some(version) == first)
}

/// Prefers a node near the managers. After a failure, the nodes are tried in turn instead.
fn choose(view: &View, policy: &ManagerPolicy) -> Option<NodeId> {
    let is_last_resort = |node: &Node| match policy.failed {
        Some(failed) => node.id <= failed,
        None => node.network.tunnel.as_ref().is_some_and(|tunnel| tunnel.is_distant),
    };
    eligible(view).min_by_key(|node| (is_last_resort(node), node.id)).map(|node| node.id)
}

impl ReplacementStep {
    /// Returns the changes that perform the step. They must be applied atomically.
    #[must_use]
    pub fn changes(self, view: &View, now: Timestamp) -> Vec<Change> {
        let Some((cluster, policy)) = view.cluster().and_then(|cluster| Some((cluster, cluster.manager_policy?))) else {
            return Vec::new();
        };
        let (role, candidate, failed) = match self {
            Self::Begin(node) => (Some((node, Role::Manager)), Some((node, now)), policy.failed),
            Self::Demote(node) => (Some((node, Role::Worker)), None, None),
            Self::Abandon(node) => (Some((node, Role::Worker)), None, Some(node)),
            Self::Finish => (None, None, None),
        };
        let node = role.and_then(|(node, role)| {
            let node = view.node(node)?;
            let updated = Node { spec: NodeSpec { role, ..node.spec.clone() }, ..Node::clone(node) };
            Some(Change::Update { object: Object::Node(Arc::new(updated)), expect: node.meta.version })
        });
        let updated = Cluster { manager_policy: Some(ManagerPolicy { candidate, failed, ..policy }), ..Cluster::clone(cluster) };
        node.into_iter().chain([Change::Update { object: Object::Cluster(Arc::new(updated)), expect: cluster.meta.version }]).collect()
    }
}

#[cfg(test)]
mod tests;
