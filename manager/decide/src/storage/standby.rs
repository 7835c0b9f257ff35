//! Decides how the sets of volumes with a standby begin, change and end. The leases are in `cluster-fencing`, whose
//! decisions arrive here as [`Facts`]. See docs/decisions/0051.

mod losses;
mod membership;
mod orders;
mod owner_change;
mod placement;
mod plan;
mod recovery;
mod stages;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use cluster_state::View;
use cluster_types::standby::{NodeReport, SnapshotId, Stage, StandbySet, Step};
use cluster_types::{Change, Named, NamedContent, NodeId, Object, Timestamp, VolumeStep};

use crate::queries::standbys::{is_unconfirmed, members};
use crate::queries::volumes::{hostname, require_unchanged, step};

pub use membership::new_sets;
pub use orders::orders_for;
pub(crate) use owner_change::{awaits_change_over, join_advice, takeover_obstacle};
pub use owner_change::{can_take_over, force_takeover, handover_obstacle, predict_takeover, state, suspend};
pub use plan::{describe_plan, hosts_to_check};

/// How long the tasks keep running after a stop that was in vain.
const RETRY_DELAY: Duration = Duration::from_secs(5 * 60);

/// What the leader knows about a set beyond its record.
#[derive(Debug, Clone, Default)]
pub struct Facts {
    /// The step that the leases call for.
    pub step: Option<Step>,
    /// Whether the owner renews its lease, and the standby is silent.
    pub is_standby_silent: bool,
    /// The recent reports of the nodes.
    pub reports: BTreeMap<NodeId, NodeReport>,
    /// The lag that the owner has last reported, and the age of that report.
    pub lag: Option<(Duration, Duration)>,
    /// Whether the standby has a copy, if it has reported recently.
    pub has_copy: Option<bool>,
    /// Whether that copy is older than one that the standby has reported before.
    pub has_older_copy: bool,
    /// The nodes that cannot store a standby, each with the reason.
    pub unfit: BTreeMap<NodeId, String>,
    /// The node to which a user is moving the volumes.
    pub destination: Option<NodeId>,
}

impl Facts {
    /// Describes why a standby with a copy must not take over by itself.
    fn standby_obstacle(&self, view: &View, node: NodeId) -> Option<String> {
        let older = self.has_older_copy.then(|| format!("{} has returned with an older copy than it had", hostname(view, node)));
        older.or_else(|| self.full_disk(view, node))
    }

    /// Describes the disk of a node if no task can start there.
    fn full_disk(&self, view: &View, node: NodeId) -> Option<String> {
        self.reports.get(&node).filter(|report| report.is_full).map(|_| format!("the disk of {} is full", hostname(view, node)))
    }
}

/// Returns the next changes of a set, which must be applied atomically.
#[must_use]
pub fn next(view: &View, now: Timestamp, named: &Arc<Named>, facts: &Facts) -> Vec<Change> {
    let Some(set) = named.content.standby() else { return Vec::new() };
    let case = Case { view, now, named, set, facts };
    let changes = if set.has_ended() {
        case.clean_up()
    } else if is_unconfirmed(view, set) {
        case.confirm()
    } else {
        let end = case.follow_nodes().or_else(|| case.follow_owner()).or_else(|| case.follow_volumes());
        end.or_else(|| case.advance()).or_else(|| case.record_progress())
    };
    changes.unwrap_or_default()
}

/// One decision about a set.
#[derive(Clone, Copy)]
struct Case<'a> {
    view: &'a View,
    now: Timestamp,
    named: &'a Arc<Named>,
    set: &'a StandbySet,
    facts: &'a Facts,
}

impl Case<'_> {
    /// Returns the changes that replace the record, provided that neither it nor its volumes have changed. The volumes
    /// follow the owner, and their tasks may return to it when the set releases them.
    fn update(&self, set: StandbySet) -> Vec<Change> {
        let volumes = if self.set.has_ended() { Vec::new() } else { members(self.view, self.set) };
        let is_released = self.set.holds_tasks() && !set.holds_tasks() && self.set.stage != Stage::Promoting;
        let follows = !set.has_ended() && (is_released || set.pair.owner != self.set.pair.owner);
        let kept = volumes.iter().filter(|volume| follows && set.contains(volume.id));
        let moves = Vec::from_iter(kept.map(|volume| step(volume.id, VolumeStep::Follow(set.pair.owner))));
        let named = Named { content: NamedContent::Standby(Box::new(set)), ..Named::clone(self.named) };
        let record = Change::Update { object: Object::Named(Arc::new(named)), expect: self.named.meta.version };
        volumes.into_iter().map(require_unchanged).chain([record]).chain(moves).collect()
    }

    /// Returns the record after a step of its pair, if the pair allows that step.
    fn after(&self, step: Step) -> Option<StandbySet> {
        let (before, mut set) = (self.set.pair, StandbySet { is_leaving: false, ..self.set.clone() });
        set.pair = before.after(before.epoch, step).ok()?;
        if set.pair.pairing != before.pairing {
            set.former.extend(before.nodes());
            set.former.retain(|node| *node != set.pair.owner && Some(*node) != set.pair.standby);
            set.last_sent.extend(self.last_sent().filter(|_| matches!(step, Step::Assign(_))));
            set.last_sent.retain(|node, _| set.former.contains(node));
            (set.copied, set.error) = (None, None);
        }
        if set.pair.phase != before.phase {
            set.since = self.now;
        }
        Some(set)
    }

    /// Returns the entry of [`StandbySet::last_sent`] for a standby that is being replaced. None is needed while transfers
    /// succeed, because the owner has then compared its data with that standby's.
    fn last_sent(&self) -> Option<(NodeId, SnapshotId)> {
        let (standby, owner) = (self.set.pair.standby?, self.facts.reports.get(&self.set.pair.owner)?);
        Some((standby, owner.latest?)).filter(|_| owner.error.is_some() || !self.facts.reports.contains_key(&standby))
    }

    /// Returns a record at the start of a stage.
    fn begin(&self, stage: Stage, set: StandbySet) -> StandbySet {
        StandbySet { stage, round: set.round + 1, since: self.now, error: None, ..set }
    }

    /// Returns a node's report, if it is about the current stage.
    fn report(&self, node: NodeId) -> Option<&NodeReport> {
        self.facts.reports.get(&node).filter(|report| report.round == self.set.round)
    }

    fn may_stop_tasks_again(&self) -> bool {
        self.set.retry_at.is_none_or(|at| at <= self.now)
    }
}

#[cfg(test)]
mod tests;
