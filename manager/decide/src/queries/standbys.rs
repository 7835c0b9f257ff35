//! Which volumes should have a standby, and which set a volume belongs to.

use std::sync::Arc;
use std::time::Duration;

use cluster_state::View;
use cluster_types::standby::{Direction, Stage, StandbySet};
use cluster_types::{Named, NamedId, NodeId, NodeState, Service, ServiceSpec, Task};

use crate::base::node_loss::is_lost;
use crate::queries::backups::{has_survived, recovery_time};
use crate::queries::users::{may_expand_to, services_using};

/// Returns the sets that have not ended.
pub fn active_sets(view: &View) -> impl Iterator<Item = (&Arc<Named>, &StandbySet)> {
    view.standby_sets().filter(|(_, set)| !set.has_ended())
}

/// Returns the set of a volume.
#[must_use]
pub fn set_of(view: &View, volume: NamedId) -> Option<(&Arc<Named>, &StandbySet)> {
    active_sets(view).find(|(_, set)| set.contains(volume))
}

/// Returns whether a volume's standby takes over by itself if the volume's node fails.
pub(crate) fn is_protected(view: &View, volume: NamedId) -> bool {
    set_of(view, volume).is_some_and(|(_, set)| set.is_current())
}

/// Returns the nodes other than the owner that are up and may have a copy of a volume, which is newer than its backups.
#[must_use]
pub fn copy_holders(view: &View, volume: NamedId) -> Vec<NodeId> {
    let Some((_, set)) = set_of(view, volume) else { return Vec::new() };
    set.nodes().into_iter().filter(|node| *node != set.pair.owner && !is_lost(view.node(*node))).collect()
}

/// Returns whether a record is from before a recovery, and its nodes have yet to confirm it. Another node may have become
/// the standby or the owner since, so the leader must neither grant a lease for it nor start a takeover.
#[must_use]
pub fn is_unconfirmed(view: &View, set: &StandbySet) -> bool {
    !set.has_ended() && set.since < recovery_time(view) && recovery_time(view) <= view.time()
}

/// Returns the nodes that must confirm a recovered record, the latest owner first. A node that was removed cannot tell
/// where the data has gone, so then any node may have it.
pub(crate) fn witnesses(view: &View, set: &StandbySet) -> Vec<NodeId> {
    let (pair, removed): (Vec<_>, Vec<_>) = set.latest_pair().nodes().partition(|node| view.node(*node).is_some());
    pair.into_iter().chain(outsiders(view, set).into_iter().filter(|_| !removed.is_empty())).collect()
}

/// Returns the nodes outside the latest pair that have not joined since the recovery, or that have yet to leave the set.
fn outsiders(view: &View, set: &StandbySet) -> Vec<NodeId> {
    let unknown = view.nodes().filter(|node| node.description.registry.is_some() && (!has_survived(node) || set.former.contains(&node.id)));
    unknown.map(|node| node.id).filter(|node| set.latest_pair().nodes().all(|member| member != *node)).collect()
}

fn is_away(view: &View, node: NodeId) -> bool {
    view.node(node).is_some_and(|node| node.status.state != NodeState::Ready || !has_survived(node))
}

/// Returns the [`witnesses`] that have yet to join the recovered cluster.
#[must_use]
pub fn awaited_nodes(view: &View, set: &StandbySet) -> Vec<NodeId> {
    witnesses(view, set).into_iter().filter(|node| is_unconfirmed(view, set) && is_away(view, *node)).collect()
}

/// Returns the nodes that may be writing to a later copy, if the owner of a recovered record cannot be asked.
pub(crate) fn possible_writers(view: &View, set: &StandbySet) -> Vec<NodeId> {
    outsiders(view, set).into_iter().filter(|node| is_unconfirmed(view, set) && is_away(view, *node)).collect()
}

/// Returns whether a node may have a volume's data in its pool only, until it has given up a set that has ended. A
/// rename would find no directory before that.
pub(crate) fn awaits_release(view: &View, name: &str, node: NodeId) -> bool {
    view.standby_sets().any(|(_, set)| {
        let is_due = set.pair.owner == node && set.former.contains(&node) && set.error.is_none();
        set.stage == Stage::Ended { keeps_copies: true } && is_due && set.volumes.contains_key(name)
    })
}

/// Returns the smallest `max-loss` that a service sets for a volume, if any asks for a standby.
pub(crate) fn wanted_limit(view: &View, named: &Named) -> Option<Duration> {
    named.content.volume().filter(|volume| !volume.each_node && volume.options.is_empty())?;
    let settings = view.services().flat_map(|service| service.spec.settings.standbys.iter().map(move |setting| (&service.spec, setting)));
    let is_mounted = |spec: &ServiceSpec, mount: &str| spec.task.container.volumes().any(|volume| volume.name == mount);
    settings
        .filter(|(spec, (mount, _))| is_mounted(spec, mount) && may_expand_to(view, spec, mount, &named.name))
        .map(|(_, (_, limit))| *limit)
        .min()
}

/// Returns the volumes of a set that still exist.
pub fn members<'v>(view: &'v View, set: &StandbySet) -> Vec<&'v Arc<Named>> {
    set.volumes.values().filter_map(|member| view.named(member.id)).collect()
}

/// Returns the services that can mount a volume of a set. One may occur several times.
pub(crate) fn services_of<'v>(view: &'v View, set: &StandbySet) -> Vec<&'v Arc<Service>> {
    set.volumes.keys().flat_map(|name| services_using(view, name)).collect()
}

/// Returns the tasks that should run on the volumes of a set, and have a node.
pub(crate) fn tasks_of<'v>(view: &'v View, set: &StandbySet) -> Vec<&'v Arc<Task>> {
    let uses = |task: &&Arc<Task>| task.should_run() && task.volumes.iter().any(|id| set.contains(*id));
    view.tasks_on_node(set.pair.owner).filter(uses).collect()
}

/// Returns the names of a task's volumes that have been converted.
pub(crate) fn replicated_volumes(view: &View, task: &Task) -> Vec<String> {
    let is_converted = |id: &&NamedId| set_of(view, **id).is_some_and(|(_, set)| set.stage == Stage::Ready);
    task.volumes.iter().filter(is_converted).filter_map(|id| Some(view.named(*id)?.name.clone())).collect()
}

/// Returns whether the first start on a volume must wait for its conversion. The stop for a later conversion could
/// interrupt a database while it creates its files.
pub(crate) fn awaits_conversion(view: &View, named: &Named) -> bool {
    let is_pending = match set_of(view, named.id) {
        Some((_, set)) => matches!(set.stage, Stage::Copying(Direction::IntoPool) | Stage::Switching(_)) && set.error.is_none(),
        None => wanted_limit(view, named).is_some(),
    };
    let node = named.content.volume().and_then(|volume| volume.node).filter(|_| is_pending);
    node.is_some_and(|node| !view.tasks_on_node(node).any(|task| task.volumes.contains(&named.id) && task.status.container.is_some()))
}
