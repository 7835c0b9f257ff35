//! Keeps the sets in agreement with the volumes and the services: creates them, changes their members and ends them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use cluster_state::View;
use cluster_types::stack::stack_of;
use cluster_types::standby::{Direction, Member, Pair, Phase, Stage, StandbySet, Step};
use cluster_types::{
    Author, Change, IdStream, Meta, Named, NamedContent, NamedId, NamedKind, NodeId, NodeState, Object, ObjectKey, Task, Timestamp,
};

use super::Case;
use crate::queries::companions::replicated_together;
use crate::queries::releases;
use crate::queries::standbys::{members, services_of, set_of, tasks_of, wanted_limit};
use crate::queries::volumes::{node_of, require_unchanged};
use crate::storage::volume::renames::awaits_rename;

/// Returns the changes that create the sets that services ask for, in groups that must each be applied atomically.
#[must_use]
pub fn new_sets(view: &View, now: Timestamp, seed: u128) -> Vec<Vec<Change>> {
    if view.services().all(|service| service.spec.settings.standbys.is_empty()) {
        return Vec::new();
    }
    let (mut ids, mut taken, mut groups) = (IdStream::new(0, seed), BTreeSet::new(), Vec::new());
    for named in view.named_of(NamedKind::Volume, "").filter(|named| set_of(view, named.id).is_none()) {
        let Some((max_loss, owner)) = wanted_limit(view, named).zip(node_of(named)).filter(|(_, node)| view.node(*node).is_some()) else {
            continue;
        };
        let group = replicated_together(view, named);
        let volumes = BTreeMap::from_iter(group.iter().filter_map(|named| as_member(view, named)));
        // If a companion has a set, the volume joins that.
        if !volumes.contains_key(&named.name) || group.iter().any(|it| set_of(view, it.id).is_some() || taken.contains(&it.id)) {
            continue;
        }
        taken.extend(group.iter().map(|named| named.id));
        let (id, set): (NamedId, _) = (ids.next_id(), StandbySet::new(volumes, Pair { max_loss, ..Pair::new(owner) }, now));
        let (content, author) = (NamedContent::Standby(Box::new(set)), Author::default());
        let record = Named { meta: Meta::default(), id, name: id.to_string(), labels: BTreeMap::new(), author, content };
        groups.push(group.iter().map(require_unchanged).chain([Change::Create(Object::Named(Arc::new(record)))]).collect());
    }
    groups
}

/// Describes a volume whose directory can be converted now.
fn as_member(view: &View, named: &Named) -> Option<(String, Member)> {
    let volume = named.content.volume().filter(|volume| volume.moving.is_none() && !volume.is_missing)?;
    // The node of a set that has ended may be about to set the directory aside, because it is outdated.
    let is_unreleased =
        |set: &StandbySet| set.has_ended() && set.contains(named.id) && volume.node.is_some_and(|it| set.former.contains(&it));
    let is_changing = awaits_rename(view, named) || view.is_held(named.id) || view.standby_sets().any(|(_, set)| is_unreleased(set));
    let generation = volume.generation.filter(|_| !is_changing)?;
    Some((named.name.clone(), Member { id: named.id, generation }))
}

impl Case<'_> {
    /// Ends the set if its owner was removed, and its standby cannot take over.
    pub(super) fn follow_owner(&self) -> Option<Vec<Change>> {
        let (view, pair) = (self.view, self.set.pair);
        let cannot_take_over = pair.standby.is_none_or(|node| view.node(node).is_none())
            || pair.phase == Phase::Suspended
            || self.facts.has_copy == Some(false);
        (view.node(pair.owner).is_none() && cannot_take_over).then(|| self.end(true))
    }

    /// Ends the set if it no longer describes the volumes' data, and drops the volumes that were removed.
    pub(super) fn follow_volumes(&self) -> Option<Vec<Change>> {
        let (view, set) = (self.view, self.set);
        let is_intact = |member: &Member| {
            let volume = view.named(member.id).and_then(|named| named.content.volume());
            volume.is_none_or(|volume| (volume.node, volume.generation) == (Some(set.pair.owner), Some(member.generation)))
        };
        let mut volumes = set.volumes.clone();
        volumes.retain(|_, member| view.named(member.id).is_some());
        if volumes.is_empty() || !volumes.values().all(is_intact) {
            let is_ready = view.node(set.pair.owner).is_some_and(|node| node.status.state == NodeState::Ready);
            // The copy of a removed volume would become the data of the next volume with its name.
            let is_in_doubt = !volumes.is_empty() && (set.error.is_some() || set.stage == Stage::Promoting);
            return Some(self.end(!is_ready || is_in_doubt));
        }
        (volumes != set.volumes).then(|| self.update(StandbySet { volumes, ..set.clone() }))
    }

    pub(super) fn end(&self, keeps_copies: bool) -> Vec<Change> {
        self.update(self.begin(Stage::Ended { keeps_copies }, StandbySet { former: self.set.nodes(), ..self.set.clone() }))
    }

    /// Removes an ended set when all nodes have given up their parts.
    pub(super) fn clean_up(&self) -> Option<Vec<Change>> {
        let former = self.remaining_former();
        if former.is_empty() {
            return Some(vec![Change::Remove { key: ObjectKey::Named(self.named.id), expect: Some(self.named.meta.version) }]);
        }
        let error = self.report(self.set.pair.owner).and_then(|report| report.error.clone());
        (former != self.set.former || error.is_some() != self.set.error.is_some())
            .then(|| self.update(StandbySet { former, error, ..self.set.clone() }))
    }

    /// Returns the former members that still exist and have data.
    pub(super) fn remaining_former(&self) -> BTreeSet<NodeId> {
        let is_done = |node: NodeId| self.report(node).is_some_and(|it| it.is_done && (self.set.has_ended() || it.pair == self.set.pair));
        self.set.former.iter().copied().filter(|node| self.view.node(*node).is_some() && !is_done(*node)).collect()
    }

    /// Returns the `max-loss` that the services ask for. A set that no service uses stays as it is.
    pub(super) fn wanted_limit(&self) -> Option<Duration> {
        let limit = members(self.view, self.set).into_iter().filter_map(|named| wanted_limit(self.view, named)).min();
        let is_unused = || services_of(self.view, self.set).is_empty();
        // Of two sets that a service mounts together, one gives way.
        let is_merged = self.companions().iter().filter_map(|it| set_of(self.view, it.id)).any(|(other, _)| other.id < self.named.id);
        limit.or_else(|| is_unused().then_some(self.set.pair.max_loss)).filter(|_| !is_merged)
    }

    /// Returns the volumes that are mounted together with the members, and are none yet.
    fn companions(&self) -> Vec<Arc<Named>> {
        let all = members(self.view, self.set).into_iter().flat_map(|named| replicated_together(self.view, named));
        all.filter(|named| !self.set.contains(named.id)).collect()
    }

    /// Returns whether a release is in progress that can bring the request for a standby back if it fails.
    fn may_be_undone(&self) -> bool {
        let mut stacks = services_of(self.view, self.set).into_iter().filter_map(|service| stack_of(&service.spec.labels));
        stacks.any(|stack| releases::undoable(self.view, stack).is_some())
    }

    /// Starts the conversion that the services' settings and mounts call for.
    pub(super) fn follow_services(&self) -> Option<Vec<Change>> {
        let is_leaving = self.set.stage == Stage::Copying(Direction::OutOfPool);
        let convert = |direction, volumes| {
            // The standby's snapshots lack the new volumes, so they must not count.
            let set = StandbySet { volumes, retry_at: None, ..self.after(Step::Assign(None))? };
            Some(self.update(self.begin(Stage::Copying(direction), set)))
        };
        let Some(limit) = self.wanted_limit() else {
            return if is_leaving || self.may_be_undone() { None } else { convert(Direction::OutOfPool, self.set.volumes.clone()) };
        };
        let free = self.companions().into_iter().filter(|named| set_of(self.view, named.id).is_none());
        let joining = BTreeMap::from_iter(free.filter_map(|named| as_member(self.view, &named)));
        // The conversion has to wait for a job, and the standby must stay usable until then.
        let is_job = |task: &&Arc<Task>| task.holds_resources() && self.view.service(task.service).is_some_and(|it| it.spec.mode.is_job());
        let is_awaited = |member: &Member| self.view.named(member.id).is_some_and(|named| wanted_limit(self.view, named).is_some());
        let must_wait =
            self.set.stage == Stage::Ready && tasks_of(self.view, self.set).iter().any(is_job) && !joining.values().any(is_awaited);
        if is_leaving || !(joining.is_empty() || must_wait) {
            return convert(Direction::IntoPool, self.set.volumes.clone().into_iter().chain(joining).collect());
        }
        self.after(Step::Limit(limit)).filter(|_| limit != self.set.pair.max_loss).map(|set| self.update(set))
    }
}
