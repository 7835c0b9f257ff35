//! Keeps each repository of a `hosts` target on two nodes, whether or not it gets new backups.
//!
//! A node that has missed a write stays a holder, but its copy no longer counts as complete. Work is due whenever one
//! of the [chosen](choose_holders) nodes has no complete copy.

use std::collections::BTreeSet;
use std::time::Duration;

use cluster_state::View;
use cluster_types::backup::{Operation, Repository, Subject};
use cluster_types::{NamedKind, NodeId, NodeState, Timestamp, rank_blob_holders};

use super::retries::retry_time;
use crate::queries::backups::{recovery, repositories};
use crate::queries::volumes::{hostname, node_of};

/// The number of hosts that store each repository.
const COPIES: usize = 2;
/// How long a holder may be away before another node gets its copy. A reboot should not cause that much work.
const ABSENCE_LIMIT: Duration = Duration::from_secs(10 * 60);

/// The backups that a node must pass on before it can go.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AwaitedCopies {
    /// Says whose backups they are.
    pub description: String,
    /// Why some of them are not being copied.
    pub obstacle: Option<String>,
}

/// Returns the nodes that should store a repository. The node of its volume never does, and an `avoided` or drained
/// one only if there are too few others.
#[must_use]
pub fn choose_holders(view: &View, stored: &Repository, avoided: &BTreeSet<NodeId>) -> BTreeSet<NodeId> {
    let source = match &stored.subject {
        Subject::Volume(key) => view.named_by_name(NamedKind::Volume, key).and_then(|named| node_of(named)),
        Subject::State | Subject::Images => None,
    };
    let candidates = view.nodes().map(|node| node.id).filter(|node| is_ready(view, *node) && Some(*node) != source);
    let mut ranked = rank_blob_holders(&stored.subject.path(), candidates);
    ranked.sort_by_key(|node| {
        (avoided.contains(node), view.is_drained(*node), !stored.complete.contains(node), !stored.holders.contains(node))
    });
    ranked.into_iter().take(COPIES).collect()
}

/// Returns whether the copies on the `reached` nodes together have all backups that any node of the cluster has.
#[must_use]
pub fn have_all_backups(view: &View, stored: &Repository, reached: &BTreeSet<NodeId>) -> bool {
    !stored.complete.is_disjoint(reached) || holders(view, stored).all(|node| reached.contains(&node))
}

/// Returns a node that should have a complete copy of a repository, and may not.
#[must_use]
pub fn node_lacking_copy(view: &View, stored: &Repository) -> Option<NodeId> {
    if stored.holders.is_empty() || stored.backups.is_empty() {
        return None;
    }
    choose_holders(view, stored, &BTreeSet::new()).difference(&stored.complete).next().copied()
}

/// Returns when a repository must be copied, if it must and can be.
pub(super) fn copy_time(view: &View, stored: &Repository) -> Option<Timestamp> {
    node_lacking_copy(view, stored)?;
    let (ready, absent): (BTreeSet<_>, BTreeSet<_>) = holders(view, stored).partition(|node| is_ready(view, *node));
    // Until its list has been read after a recovery, the record may name the wrong holders.
    if stored.key.is_none() || ready.is_empty() || !have_all_backups(view, stored, &ready) {
        return None;
    }
    let is_holder_leaving = ready.iter().any(|node| view.is_drained(*node));
    let absences = absent.iter().filter_map(|node| view.node(*node)).map(|node| node.status.since.or_long_ago(view.time()));
    let grace = absences.max().filter(|_| !is_holder_leaving).map(|since| since.plus(ABSENCE_LIMIT));
    Some(grace.unwrap_or_default().max(retry_time(view, Some(stored), Operation::Copy)))
}

/// Returns the subject of a repository that no other node of the cluster stores.
#[must_use]
pub fn only_stored_on(view: &View, node: NodeId) -> Option<&Subject> {
    held_by(view, node).find(|stored| holders(view, stored).eq([node])).map(|stored| &stored.subject)
}

/// Returns the backups that other nodes must get before `node` can go.
#[must_use]
pub fn awaited_copies(view: &View, now: Timestamp, node: NodeId) -> Option<AwaitedCopies> {
    let lacks_copy = |stored: &&Repository| {
        choose_holders(view, stored, &[node].into()).iter().any(|other| *other != node && !stored.complete.contains(other))
    };
    let awaited = Vec::from_iter(held_by(view, node).filter(lacks_copy));
    let subjects = match awaited[..] {
        [] => return None,
        [only] => only.subject.to_string(),
        [first, ..] => format!("{} and {} more", first.subject, awaited.len() - 1),
    };
    let obstacle = awaited.iter().find_map(|stored| obstacle(view, now, stored));
    Some(AwaitedCopies { description: format!("the backups of {subjects}"), obstacle })
}

/// Returns the subject of a repository on `node` that no other node could store now.
pub(crate) fn without_successor(view: &View, node: NodeId) -> Option<&Subject> {
    let is_alone = |stored: &&Repository| choose_holders(view, stored, &[node].into()).iter().all(|other| *other == node);
    held_by(view, node).find(is_alone).map(|stored| &stored.subject)
}

fn obstacle(view: &View, now: Timestamp, stored: &Repository) -> Option<String> {
    if recovery(view).is_some() {
        return Some("the recovery has not been confirmed".to_owned());
    }
    let (ready, absent): (BTreeSet<_>, BTreeSet<_>) = holders(view, stored).partition(|node| is_ready(view, *node));
    if let Some(node) = absent.first().filter(|_| !have_all_backups(view, stored, &ready)) {
        return Some(format!("{} is not ready, and may have later backups of {}", hostname(view, *node), stored.subject));
    }
    let failure = stored.failure(Operation::Copy).filter(|_| retry_time(view, Some(stored), Operation::Copy) > now)?;
    Some(failure.reason.text.clone())
}

fn held_by(view: &View, node: NodeId) -> impl Iterator<Item = &Repository> {
    repositories(view).map(|(_, stored)| stored).filter(move |stored| stored.holders.contains(&node) && !stored.backups.is_empty())
}

/// Returns the holders that are still nodes of the cluster.
fn holders(view: &View, stored: &Repository) -> impl Iterator<Item = NodeId> {
    stored.holders.iter().copied().filter(|node| view.node(*node).is_some())
}

fn is_ready(view: &View, node: NodeId) -> bool {
    view.node(node).is_some_and(|node| node.status.state == NodeState::Ready)
}
