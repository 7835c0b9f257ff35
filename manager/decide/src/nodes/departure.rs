//! Decides whether a node that asks to leave may go.
//!
//! ```text
//! asks ── has something that cannot be passed on ──► refused
//!   │
//!   └──► drained ── jobs have ended, volumes and backups are elsewhere ──► removed
//! ```
//!
//! The drain does all the work, so a departure stores nothing of its own. The node repeats its request until it may go.

use std::sync::Arc;

use cluster_state::View;
use cluster_types::backup::SCRATCH_LABEL;
use cluster_types::standby::{Phase, Stage, StandbySet};
use cluster_types::{Availability, Change, DrainSpec, Named, NamedKind, Node, NodeId, Object, Timestamp};

use crate::queries::job_work::is_working;
use crate::queries::standbys::set_of;
use crate::queries::users::{is_dispensable, services_using};
use crate::storage::backup::{awaited_copies, without_successor};
use crate::storage::standby::{Facts, handover_obstacle, takeover_obstacle};

/// The answer to a node that asks to leave.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Departure {
    /// Its removal loses nothing.
    Ready,
    /// A drain must first finish the work that this describes.
    Waiting(String),
    /// A drain would not be enough.
    Refused {
        /// The reason.
        why: String,
        /// The remedy.
        fix: String,
    },
}

/// Decides whether a node may leave now.
#[must_use]
pub fn assess(view: &View, now: Timestamp, node: &Node) -> Departure {
    let host = &node.description.hostname;
    let stranded = Vec::from_iter(needed_volumes(view, node.id).filter(|named| !will_be_handed_over(view, named)).map(|it| &*it.name));
    if !stranded.is_empty() {
        return Departure::Refused {
            why: format!("services need these volumes, which are on {host}: {}", stranded.join(", ")),
            fix: format!("move them first, from a manager: cluster node drain --move-volumes {host}"),
        };
    }
    if let Some(subject) = without_successor(view, node.id) {
        return Departure::Refused {
            why: format!("{host} stores the backups of {subject}, and no other node can take them"),
            fix: "add or start another node first".to_owned(),
        };
    }
    let copies = awaited_copies(view, now, node.id);
    if let Some(obstacle) = copies.as_ref().and_then(|copies| copies.obstacle.as_ref()) {
        return Departure::Refused {
            why: format!("the backups on {host} cannot be copied to another node: {obstacle}"),
            fix: "remove the cause, and run the command again".to_owned(),
        };
    }
    let copying = copies.map(|copies| format!("{} are being copied to another node", copies.description));
    let work = awaited_job(view, node.id).or_else(|| awaited_handover(view, now, node.id)).or(copying);
    work.map_or(Departure::Ready, Departure::Waiting)
}

/// Returns the change that drains a node without a deadline, unless it is drained already.
#[must_use]
pub fn begin_drain(node: &Node) -> Option<Change> {
    if node.spec.availability == Availability::Drain {
        return None;
    }
    let mut drained = node.clone();
    (drained.spec.availability, drained.spec.drain) = (Availability::Drain, DrainSpec::default());
    Some(Change::Update { object: Object::Node(Arc::new(drained)), expect: node.meta.version })
}

/// Returns the volumes on a node without whose data a service could not run elsewhere.
fn needed_volumes(view: &View, node: NodeId) -> impl Iterator<Item = &Arc<Named>> {
    let has_data = move |named: &&Arc<Named>| {
        let volume = named.content.volume().filter(|_| !named.labels.contains_key(SCRATCH_LABEL));
        volume.is_some_and(|it| it.node == Some(node) && it.options.is_empty() && !it.each_node && !it.is_missing)
    };
    let is_needed = |named: &&Arc<Named>| services_using(view, &named.name).next().is_some() && !is_dispensable(view, &named.name);
    view.named_of(NamedKind::Volume, "").filter(has_data).filter(is_needed)
}

/// Returns whether a drain of a volume's node hands it over to its standby.
fn will_be_handed_over(view: &View, named: &Named) -> bool {
    let Some((_, set)) = set_of(view, named.id) else { return false };
    let Some(standby) = set.pair.standby.and_then(|node| view.node(node)) else { return false };
    let is_replicated = set.stage == Stage::Ready && set.pair.phase != Phase::Suspended;
    is_replicated && takeover_obstacle(view, set, standby).is_none()
}

fn awaited_job(view: &View, node: NodeId) -> Option<String> {
    let task = view.tasks_on_node(node).find(|task| is_working(view, task))?;
    Some(format!("the job {} is running", task.name(&view.spec_of(task)?.name)))
}

/// Describes a set that the node owns, or whose next owner has yet to make its copy available.
fn awaited_handover(view: &View, now: Timestamp, node: NodeId) -> Option<String> {
    let is_awaited = |set: &StandbySet| {
        let is_owner = set.pair.owner == node && needed_volumes(view, node).any(|named| set.contains(named.id));
        let is_predecessor = set.stage == Stage::Promoting && set.succession.is_some_and(|it| it.from == node);
        !set.has_ended() && (is_owner || is_predecessor)
    };
    let (_, set) = view.standby_sets().find(|(_, set)| is_awaited(set))?;
    let standby = set.pair.standby.and_then(|standby| view.node(standby)).filter(|_| set.pair.owner == node);
    let obstacle = standby.and_then(|to| handover_obstacle(view, now, set, &Facts::default(), to)).or_else(|| set.error.clone());
    let reason = obstacle.map(|obstacle| format!(" ({obstacle})")).unwrap_or_default();
    Some(format!("volume {} is being handed over to its standby{reason}", set.volumes.keys().next()?))
}

#[cfg(test)]
mod tests;
