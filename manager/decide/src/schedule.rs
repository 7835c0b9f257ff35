//! The scheduler: finds a node for each pending task, or records why there is none.
//!
//! Along with its node, a task gets an address in each of its networks and its generic resources. A
//! task is scheduled once and never moved. Tasks of the same service and spec are scheduled as a
//! group: the filters run once per node, and heaps then hand out the tasks, best node first (see
//! [`rank`]). The scheduler does not create or stop tasks.

mod address;
mod affinity;
mod capacity;
mod dependency;
mod explain;
mod filters;
mod fits;
mod generic;
mod label_index;
mod node_set;
mod place;
mod rank;
mod replace_check;
mod reschedule_check;
mod service_stats;
mod spare;
mod spread;
mod suggestions;
mod volumes;
mod why;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use cluster_state::View;
use cluster_types::backup::Recovery;
use cluster_types::{
    Cause, Change, GenericGrant, NodeId, NodeLossPolicy, ServiceId, ServiceSpec, ServiceStep, Task, TaskId, TaskState, TaskStep, Timestamp,
    UnschedulableReason, Version,
};

use self::address::{AddressSource, GroupAddresses};
use self::affinity::Affinities;
use self::place::TaskPlacement;
use self::volumes::TaskVolumes;
use crate::Dirty;
use crate::base::draft::Draft;
use crate::base::node_loss::replacement_time;
use crate::queries::parents::parent_task;
use cluster_types::Obstacle;

pub use filters::{FilterFailure, TaskRequirements};
pub use fits::never_fits;
pub(crate) use generic::RetainedInstances;
pub use node_set::{NodeCapacity, NodeSet};
pub use place::place;
pub(crate) use replace_check::{eligible_nodes, fits_beside, fits_instead};
pub(crate) use reschedule_check::RescheduleCheck;
pub use service_stats::ServiceStats;
pub(crate) use spare::{ExtraTasks, spare_tasks};
pub use why::{Explanation, NodeExplanation, NodeVerdict, Score, SpreadLevel, Subject, failure_after_volume_move, wait_after_stop, why};

/// The minimum interval between updates of an unschedulable reason. A reason includes free amounts,
/// which change with every task that starts or stops.
const REASON_UPDATE_INTERVAL: Duration = Duration::from_secs(5);

/// The scheduling result for one task.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Decision {
    /// The task.
    pub task: TaskId,
    /// The chosen node, or the reason why there is none.
    pub outcome: Result<NodeId, Arc<Obstacle>>,
    /// The generic resources assigned to the task.
    pub generic: GenericGrant,
    /// The changes that must precede the assignment: placing the task's volumes and recording its
    /// network parent.
    pub before: Vec<Change>,
}

/// Schedules the pending tasks of changed services. If free capacity changed or is about to, also
/// retries the services that had unschedulable tasks.
pub(crate) fn step(draft: &mut Draft<'_>) {
    let mut services = draft.services_due();
    let about_to = services.iter().any(|service| draft.slots(*service).tasks().iter().any(|task| is_pending(task)));
    let is_awaited = dependency::is_awaited(draft, &services);
    services.append(&mut draft.starved_due(about_to || is_awaited));
    draft.with_pools(|draft, pools| {
        let (mut fleet, mut source) = (None, AddressSource::new(draft.view, pools));
        for service in services {
            let slots = draft.slots(service);
            let mut reasons = BTreeMap::new();
            for Decision { task, outcome, generic, before } in decide(draft, &mut fleet, Some(&mut source), slots.tasks()) {
                before.into_iter().for_each(|change| draft.push(change));
                match (outcome, draft.task(task)) {
                    (Ok(node), _) => draft.push(Change::Task(task, TaskStep::Assign(node, source.take_allocated(task), generic))),
                    (Err(reason), Some(task)) if has_own_reason(draft, &task) => record_task_reason(draft, &task, &reason),
                    (Err(reason), Some(task)) => {
                        reasons.entry(task.spec_version).or_insert(reason);
                    }
                    (Err(_), None) => {}
                }
            }
            record_service_reasons(draft, service, reasons);
            if let Some(at) = slots.tasks().iter().any(|task| is_pending(task)).then(|| dependency::next_check(draft, service)).flatten() {
                draft.wake(at, service);
            }
        }
    });
}

/// Chooses nodes for all pending tasks of a view, without allocating addresses. Exposes the core of
/// the step to benchmarks.
#[must_use]
pub fn place_waiting(view: &View, now: Timestamp) -> Vec<Decision> {
    let dirty = Dirty::all();
    let mut draft = Draft::new(view, now, 0, &dirty);
    let mut fleet = None;
    let mut decisions = Vec::new();
    for service in draft.services_due() {
        let slots = draft.slots(service);
        decisions.append(&mut decide(&draft, &mut fleet, None, slots.tasks()));
    }
    decisions
}

/// Schedules the tasks of one service, which are sorted by slot. The node set is built when the
/// first pending task is found.
fn decide(
    draft: &Draft<'_>,
    fleet: &mut Option<NodeSet>,
    mut source: Option<&mut AddressSource<'_>>,
    tasks: &[Arc<Task>],
) -> Vec<Decision> {
    let mut decisions = Vec::new();
    for group in pending_by_spec(tasks).values_mut() {
        if draft.service(group[0].service).is_some_and(|service| crate::queries::replacements::is_updating(&service)) {
            group.sort_by_cached_key(|task| !has_made_room(draft, task));
        }
        let fleet = fleet.get_or_insert_with(|| NodeSet::of(draft));
        decide_group(draft, fleet, source.as_deref_mut(), (tasks, group), &mut decisions);
    }
    decisions
}

/// Returns whether the last task of a slot was on a node that takes tasks. An update may have stopped it to make
/// room, which a slot without a usable node must not take: the update would then wait for the wrong slot.
fn has_made_room(draft: &Draft<'_>, task: &Task) -> bool {
    let placed = || draft.view.tasks_of_slot(task.service, task.slot).filter(|old| old.node.is_some());
    task.slot == 0
        || placed().max_by_key(|old| old.meta.created).and_then(|old| draft.node(old.node?)).is_some_and(|node| node.is_schedulable())
}

fn is_pending(task: &Task) -> bool {
    task.should_run() && task.status.state < TaskState::Assigned
}

/// Groups the pending tasks by spec version.
fn pending_by_spec(tasks: &[Arc<Task>]) -> BTreeMap<Version, Vec<&Task>> {
    let mut groups: BTreeMap<Version, Vec<&Task>> = BTreeMap::new();
    for task in tasks.iter().filter(|task| is_pending(task)) {
        groups.entry(task.spec_version).or_default().push(task);
    }
    groups
}

fn decide_group(
    draft: &Draft<'_>,
    fleet: &mut NodeSet,
    source: Option<&mut AddressSource<'_>>,
    (tasks, group): (&[Arc<Task>], &[&Task]),
    decisions: &mut Vec<Decision>,
) {
    let Some(spec) = draft.spec_of(group[0]) else { return };
    if let Some(reason) = recovery_hold(draft.view, spec) {
        return refuse_all(group, &Arc::new(reason), decisions);
    }
    let unmet = dependency::unmet(draft, group[0].service, spec);
    let (group, blocked): (Vec<&Task>, Vec<&Task>) =
        group.iter().partition(|task| unmet.is_none() || dependency::is_restart(draft, spec, task));
    if let Some(reason) = unmet.filter(|_| !blocked.is_empty()) {
        refuse_all(&blocked, &Arc::new(reason), decisions);
    }
    let group @ [_, ..] = &group[..] else { return };
    let addresses = match GroupAddresses::of(source, &spec.task) {
        Ok(addresses) => addresses,
        Err(lack) => return refuse_all(group, &Arc::new(lack.to_string().into()), decisions),
    };
    let demand = TaskRequirements::of(spec);
    fleet.load_usage(draft, &demand);
    let stats = service_stats(draft, fleet, &demand, tasks, (group[0].service, group[0].spec_version));
    let mut placing = GroupScheduler { draft, spec, fleet, demand, stats, addresses };
    let mut ready = Vec::new();
    for task in group {
        match placing.blocked_by_volume(task) {
            Some(reason) => decisions.push(Decision::of(task, Err(Arc::new(reason)))),
            None => ready.push(*task),
        }
    }
    let is_sidecar = spec.task.parent().is_some();
    let (bound, free): (Vec<&Task>, Vec<&Task>) = ready.into_iter().partition(|task| task.node.is_some() || is_sidecar);
    decisions.extend(bound.into_iter().map(|task| placing.bind(task)));
    // Tasks with volumes are scheduled one at a time, because volumes can bind each task to a
    // different node.
    let alike = if has_volumes(spec) { 1 } else { free.len().max(1) };
    free.chunks(alike).for_each(|alike| placing.spread(alike, decisions));
}

/// Finds nodes for the pending tasks of one spec.
struct GroupScheduler<'a, 'b, 'c> {
    draft: &'a Draft<'a>,
    spec: &'a ServiceSpec,
    fleet: &'a mut NodeSet,
    demand: TaskRequirements,
    stats: ServiceStats,
    addresses: GroupAddresses<'b, 'c>,
}

impl<'a> GroupScheduler<'a, '_, '_> {
    fn volumes<'v>(&'v mut self, task: &'v Task) -> TaskVolumes<'v>
    where
        'a: 'v,
    {
        TaskVolumes { draft: self.draft, placed: &mut self.fleet.volumes, spec: self.spec, task }
    }

    /// Returns the reason if a task must wait until one of its volumes can be used.
    fn blocked_by_volume(&mut self, task: &Task) -> Option<Obstacle> {
        if has_volumes(self.spec) { self.volumes(task).blocker() } else { None }
    }

    /// Schedules a task that is bound to a node, either directly or through its network parent.
    fn bind(&mut self, task: &Task) -> Decision {
        self.demand.ties = self.volumes(task).affinities();
        let companion = self.spec.task.parent().map(|name| parent_task(self.draft, name, self.spec, task)).transpose();
        let outcome = companion.and_then(|companion| {
            let node = companion.as_ref().map_or(task.node, |companion| companion.node);
            let addresses = &mut self.addresses;
            let spot = place::admit(self.fleet, &self.demand, &mut self.stats, node, |node| addresses.allocate(task.id, node))?;
            Ok((spot, companion.map(|companion| companion.id)))
        });
        let (outcome, network_parent) =
            outcome.map_or_else(|reason| (Err(Arc::new(reason)), None), |(spot, network_parent)| (Ok(spot), network_parent));
        let mut decision = Decision::of(task, outcome).with_volumes(self.draft, self.fleet, self.spec, task);
        decision.before.extend(network_parent.map(|other| Change::Task(task.id, TaskStep::NetworkParent(other))));
        decision
    }

    /// Schedules tasks that can run on any suitable node.
    fn spread(&mut self, alike: &[&Task], decisions: &mut Vec<Decision>) {
        self.demand.ties = self.volumes(alike[0]).affinities();
        if let Some(preference) = self.volumes(alike[0]).one_off_preference() {
            self.demand.ties.push(preference);
            if self.fleet.rooms.iter().all(|room| self.demand.first_failure(room, 0).is_some()) {
                self.demand.ties.pop();
            }
        }
        let addresses = &mut self.addresses;
        let agrees = |turn: usize, node| addresses.allocate(alike[turn].id, node).is_none();
        let places = place::place_with(self.fleet, &self.demand, &mut self.stats, alike.len(), agrees);
        let (placed, refused) = alike.split_at(places.len());
        let settle =
            |(task, spot): (&&Task, TaskPlacement)| Decision::of(task, Ok(spot)).with_volumes(self.draft, self.fleet, self.spec, task);
        decisions.extend(placed.iter().zip(places).map(settle));
        if !refused.is_empty() {
            let why = explain::unschedulable_reason(self.fleet, &self.demand, &self.stats, self.addresses.errors());
            refuse_all(refused, &Arc::new(why), decisions);
        }
    }
}

/// Returns why the tasks of a spec must wait during a recovery from a backup target.
fn recovery_hold(view: &View, spec: &ServiceSpec) -> Option<Obstacle> {
    match crate::queries::backups::recovery(view)? {
        Recovery::RestoringImages => Some(Obstacle::new(Cause::Recovery, "waits for the images to be restored from the backup target")),
        Recovery::RestoringVolumes => {
            spec.schedule.is_some().then(|| Obstacle::new(Cause::Other, "scheduled jobs are off until `cluster recover --confirm` is run"))
        }
    }
}

fn has_volumes(spec: &ServiceSpec) -> bool {
    spec.task.container.volumes().next().is_some() || cluster_types::host_use::tying_path(spec).is_some()
}

/// Returns whether a task's unschedulable reason is specific to it, because it is bound to a node,
/// to its volumes or to a network parent.
fn has_own_reason(draft: &Draft<'_>, task: &Task) -> bool {
    task.node.is_some() || draft.spec_of(task).is_some_and(|spec| has_volumes(spec) || spec.task.parent().is_some())
}

/// Computes a service's per-node statistics for the tasks of one spec.
fn service_stats(
    draft: &Draft<'_>,
    fleet: &mut NodeSet,
    demand: &TaskRequirements,
    tasks: &[Arc<Task>],
    (service, version): (ServiceId, Version),
) -> ServiceStats {
    let mut stats = ServiceStats::of(fleet, tasks, version, draft.now);
    stats.load_images(fleet, draft.view, &demand.image);
    let company = |fleet: &NodeSet, name: &str| affinity::find_peers(draft, fleet, service, name);
    stats.affinities = Affinities::of(fleet, &demand.placement.affinities, company);
    stats
}

impl Decision {
    fn of(task: &Task, outcome: Result<TaskPlacement, Arc<Obstacle>>) -> Self {
        match outcome {
            Ok(TaskPlacement { node, generic }) => Self { task: task.id, outcome: Ok(node), generic, before: Vec::new() },
            Err(reason) => Self { task: task.id, outcome: Err(reason), generic: GenericGrant::new(), before: Vec::new() },
        }
    }

    /// Adds the changes that place the task's volumes on its node, if it got one.
    fn with_volumes(mut self, draft: &Draft<'_>, fleet: &mut NodeSet, spec: &ServiceSpec, task: &Task) -> Self {
        if let Ok(node) = self.outcome {
            self.before = TaskVolumes { draft, placed: &mut fleet.volumes, spec, task }.assign(node);
        }
        self
    }
}

fn refuse_all(tasks: &[&Task], reason: &Arc<Obstacle>, decisions: &mut Vec<Decision>) {
    decisions.extend(tasks.iter().map(|task| Decision::of(task, Err(Arc::clone(reason)))));
}

/// Records on a task why it cannot run on its own node or on the node with its volumes, unless that
/// is already recorded.
fn record_task_reason(draft: &mut Draft<'_>, task: &Task, reason: &Obstacle) {
    draft.mark_starved(task.service);
    wake_for_fresh(draft, task);
    let told = task.status.error.as_deref().map(|told| (told, task.status.at));
    if should_update_reason(draft, task.service, told, &reason.text) {
        draft.push(Change::Task(task.id, TaskStep::Explain(reason.clone())));
    }
}

/// Schedules a wake-up for the time when the task may abandon its volumes on a lost node and start
/// with empty volumes.
fn wake_for_fresh(draft: &mut Draft<'_>, task: &Task) {
    let Some(policy) = draft.spec_of(task).map(|spec| spec.task.on_node_lost) else { return };
    let NodeLossPolicy::Fresh { .. } = policy else { return };
    let since: Vec<Timestamp> = draft.view.nodes_down().filter_map(|node| Some(draft.node(node)?.status.since)).collect();
    let times = since.into_iter().filter_map(|since| replacement_time(policy, since));
    if let Some(at) = times.filter(|at| *at > draft.now).min() {
        draft.wake(at, task.service);
    }
}

/// Records on the service why its tasks are unschedulable. This is done once per spec, because
/// there may be thousands of tasks.
fn record_service_reasons(draft: &mut Draft<'_>, id: ServiceId, reasons: BTreeMap<Version, Arc<Obstacle>>) {
    let Some(service) = draft.service(id) else { return };
    if !reasons.is_empty() {
        draft.mark_starved(id);
    }
    let explain = |(spec_version, reason): (Version, Arc<Obstacle>)| {
        let known = service.unplaced.iter().find(|known| known.spec_version == spec_version);
        match known.filter(|known| !should_update_reason(draft, id, Some((&known.reason, known.since)), &reason.text)) {
            Some(known) => known.clone(),
            None => UnschedulableReason { spec_version, reason: reason.text.clone(), cause: reason.cause.clone(), since: draft.now },
        }
    };
    let unplaced: Vec<UnschedulableReason> = reasons.into_iter().map(explain).collect();
    if unplaced != service.unplaced {
        draft.push(Change::Service(id, ServiceStep::Unplaced(unplaced)));
    }
}

/// Returns whether to store a reason. A changed reason is delayed if the previous one was stored
/// recently.
fn should_update_reason(draft: &mut Draft<'_>, service: ServiceId, told: Option<(&str, Timestamp)>, reason: &str) -> bool {
    match told {
        Some((told, _)) if told == reason => false,
        Some((_, at)) if draft.now < at.plus(REASON_UPDATE_INTERVAL) => {
            draft.wake(at.plus(REASON_UPDATE_INTERVAL), service);
            false
        }
        Some(_) | None => true,
    }
}

#[cfg(test)]
mod standalone_tests;
#[cfg(test)]
mod tests;
