//! Tells the failures that a version has caused from those that any version would have had.
//!
//! A version is not to blame for a fault of its host, nor for a failure while something that it needs is down. It
//! needs the services in its `depends_on`, theirs in turn, and the databases of its stack. It may also need the new
//! version of any service of its release.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use cluster_state::View;
use cluster_types::verdict::Judgment;
use cluster_types::{Cause, NodeState, Service, ServiceSpec, Task, TaskState, Timestamp, UpdateState, Version, bug, stack_of};

use crate::base::constraint;
use crate::base::draft::Draft;
use crate::queries::releases;
use crate::storage::writers::is_database;

/// How long after its start a dependency may still refuse its clients, with a health check and without one.
const CHECKED_WARM_UP: Duration = Duration::from_secs(2);
const UNCHECKED_WARM_UP: Duration = Duration::from_secs(10);

/// How long after an outage has ended a container may still fail because of it, such as through a timeout.
pub(crate) const AFTERMATH: Duration = Duration::from_secs(30);

/// How long the report of a dependency's failure may lag behind that of its client.
const REPORT_LAG: Duration = Duration::from_secs(1);

/// How soon a silent node is checked again.
const RECHECK_INTERVAL: Duration = Duration::from_millis(200);

/// What has caused a failure.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Blame {
    /// The version that the task runs.
    Version,
    /// Something else, which the text names.
    Circumstances(String),
    /// It is too early to tell. The service is reconciled again soon.
    Undecided,
}

/// The latest time at which something that a service needs was unavailable.
#[derive(Debug, Clone)]
pub(crate) struct Outage {
    /// The name of that service.
    pub(crate) service: String,
    /// When it began to run again, or `None` if it is still down.
    pub(crate) restarted: Option<Timestamp>,
    /// When it served again at the latest.
    pub(crate) ended: Timestamp,
}

/// Returns what has ended a task.
pub(crate) fn of_exit(draft: &mut Draft<'_>, service: &Service, task: &Task) -> Blame {
    if task.status.cause().is_some_and(|cause| cause.is_host_fault()) && !bug!(HostFaultBlamed) {
        return Blame::Circumstances(format!("its host failed: {}", task.status.reason_without_output()));
    }
    if service.spec.release_policy().is_none() && service.spec.compose().is_none() {
        return Blame::Version;
    }
    if let Some(other) = unfinished_sibling(draft.view, service, task).filter(|_| has_working_predecessor(draft.view, task)) {
        return Blame::Circumstances(format!("{} was being updated", other.spec.name));
    }
    let ended = task.life.ended.unwrap_or(task.meta.updated).or_long_ago(draft.now);
    of_failure(draft, service, task, ended)
}

/// Returns whether an older task serves in the slot of a task.
pub(crate) fn has_working_predecessor(view: &View, task: &Task) -> bool {
    let works = |old: &Task| old.spec_version < task.spec_version && old.should_run() && old.status.is_serving();
    view.tasks_of_slot(task.service, task.slot).any(|old| old.replica() == task.replica() && works(old))
}

/// Returns another service of the same release whose old version still had requests when a task was created. The task may
/// need the new one. A service that fails itself, or that waits for this one, is no excuse.
fn unfinished_sibling<'v>(view: &'v View, service: &Service, task: &Task) -> Option<&'v Arc<Service>> {
    let number = service.judgment.as_ref()?.release?;
    let (_, release) = releases::find(view, stack_of(&service.spec.labels)?, number)?;
    let needs = |one: &Service, other: &Service| dependencies(view, one).iter().any(|it| it.id == other.id);
    let is_unfinished = |other: &&Arc<Service>| {
        let Some(update) = other.update.as_ref().filter(|update| !update.state.is_rollback()) else { return false };
        let new = || view.tasks_of_service(other.id).filter(|task| task.spec_version > update.base);
        let is_advancing =
            new().any(|task| task.holds_resources()) && (needs(service, other) || new().all(|task| task.life.ended.is_none()));
        update.state == UpdateState::Updating && is_advancing || update.completed.is_some_and(|at| at > task.meta.created)
    };
    let others = release.changed.keys().filter_map(|name| view.service_by_name(name));
    others.filter(|other| other.id != service.id && !needs(other, service)).find(is_unfinished)
}

/// Returns what has caused a failure that a task has shown at a time.
pub(crate) fn of_failure(draft: &mut Draft<'_>, service: &Service, task: &Task, at: Timestamp) -> Blame {
    if task.node.and_then(|node| draft.node(node)).is_some_and(|node| node.network_fault().is_some()) {
        return Blame::Circumstances("the network of its host has failed".to_owned());
    }
    let exposed_since = task.life.ran.unwrap_or(task.meta.created).or_long_ago(draft.now).max(at.minus(AFTERMATH));
    // A job may get no second attempt, and one that must not race its database can wait for a health check.
    let end = |outage: &Outage| outage.restarted.filter(|_| service.spec.mode.is_job()).unwrap_or(outage.ended);
    if let Some(outage) = latest_outage(draft, service).filter(|outage| end(outage) > exposed_since) {
        return Blame::Circumstances(format!("{} was unavailable", outage.service));
    }
    if task.has_started() && awaits_dependencies(draft, service, at.plus(REPORT_LAG)) { Blame::Undecided } else { Blame::Version }
}

/// Returns whether the node of a dependency has been silent since a time, and pings it if so. A node that has
/// lost its power stays ready for the node timeout.
fn awaits_dependencies(draft: &mut Draft<'_>, service: &Service, since: Timestamp) -> bool {
    let view = draft.view;
    let tasks = dependencies(view, service).into_iter().flat_map(|other| view.tasks_of_service(other.id));
    let nodes = BTreeSet::from_iter(tasks.filter(|task| is_up(draft, task)).filter_map(|task| task.node));
    let silent = Vec::from_iter(nodes.into_iter().filter(|node| since > draft.now || !draft.measurements.has_heard(*node, since)));
    if silent.is_empty() {
        return false;
    }
    if since <= draft.now {
        draft.pings.extend(silent);
    }
    draft.wake(since.max(draft.now.plus(RECHECK_INTERVAL)), service.id);
    true
}

/// Returns the latest outage among the dependencies of a service. The start of a dependency counts as the end of one.
pub(crate) fn latest_outage(draft: &Draft<'_>, service: &Service) -> Option<Outage> {
    if bug!(OutageBlamed) {
        return None;
    }
    let outages = dependencies(draft.view, service).into_iter().map(|other| outage_of(draft, other));
    outages.max_by_key(|outage| (outage.restarted.is_none(), outage.ended))
}

/// Returns the latest outage of a dependency if a task has run during it. The task may then keep failing in any version,
/// for example with connections that it does not renew.
pub(crate) fn outage_during(draft: &Draft<'_>, service: &Service, task: &Task) -> Option<Outage> {
    latest_outage(draft, service).filter(|outage| task.life.ran.is_some_and(|ran| outage.ended > ran.or_long_ago(draft.now)))
}

fn outage_of(draft: &Draft<'_>, dependency: &Service) -> Outage {
    let up_since = |task: &Arc<Task>| {
        let connected = draft.node(task.node?)?.status.since;
        let since = task.meta.updated.or_long_ago(draft.now).max(connected.or_long_ago(draft.now));
        Some((since, if task.status.health.is_some() { CHECKED_WARM_UP } else { UNCHECKED_WARM_UP }))
    };
    let oldest = draft.view.tasks_of_service(dependency.id).filter(|task| is_up(draft, task)).filter_map(up_since).min();
    let (since, warm_up) = oldest.unwrap_or((draft.now, UNCHECKED_WARM_UP));
    Outage { service: dependency.spec.name.clone(), restarted: oldest.map(|_| since), ended: since.plus(warm_up) }
}

fn is_up(draft: &Draft<'_>, task: &Task) -> bool {
    let is_connected = task.node.and_then(|node| draft.node(node)).is_some_and(|node| node.status.state == NodeState::Ready);
    is_connected && task.should_run() && task.status.is_serving()
}

/// Returns the running services without which a service may fail.
fn dependencies<'v>(view: &'v View, service: &Service) -> Vec<&'v Arc<Service>> {
    let mut names = BTreeSet::from_iter(service.spec.dependencies().map(str::to_owned));
    let stack = stack_of(&service.spec.labels).and_then(|stack| releases::latest(view, stack)).map(|(_, release)| &release.services);
    let is_stacks_database = |spec: &ServiceSpec| stack.is_some_and(|stack| is_database(view, spec, stack));
    // Two broken databases must not excuse each other.
    if !is_stacks_database(&service.spec) {
        names.extend(stack.into_iter().flatten().filter(|(_, spec)| is_stacks_database(spec)).map(|(name, _)| name.clone()));
    }
    let mut pending = Vec::from_iter(names.iter().cloned());
    while let Some(name) = pending.pop() {
        let further = view.service_by_name(&name).into_iter().flat_map(|other| other.spec.dependencies());
        pending.extend(further.map(str::to_owned).filter(|name| names.insert(name.clone())));
    }
    let is_needed = |other: &&Arc<Service>| {
        let has_completed = || view.tasks_of_service(other.id).any(|task| task.should_run() && task.status.state == TaskState::Complete);
        let is_seed = other.spec.may_complete() && !is_stacks_database(&other.spec) && has_completed();
        other.id != service.id && !other.spec.mode.is_job() && !is_switched_off(other, service) && !is_seed
    };
    names.iter().filter_map(|name| view.service_by_name(name)).filter(is_needed).collect()
}

/// Returns whether the release of a judgment has also changed something that the service needs.
pub(crate) fn has_changed_dependency(view: &View, service: &Service, judgment: &Judgment) -> bool {
    let is_changed = |other: &&Arc<Service>| other.judgment.as_ref().is_some_and(|other| other.release == judgment.release);
    judgment.release.is_some() && dependencies(view, service).iter().any(is_changed)
}

/// Returns whether something that a service needs has got another spec at a log index or later.
pub(crate) fn has_dependency_changed_since(view: &View, service: &Service, index: Version) -> bool {
    dependencies(view, service).iter().any(|other| other.spec_version >= index)
}

/// Returns whether a version must work without a dependency that is scaled to zero. It need not if a user has stopped the
/// dependency since the version was deployed.
fn is_switched_off(dependency: &Service, service: &Service) -> bool {
    let was_stopped_later = service.judgment.as_ref().is_some_and(|judgment| dependency.spec_version > judgment.target);
    dependency.spec.mode.tasks() == Some(0) && (!was_stopped_later || dependency.spec.starts_on_request())
}

/// Returns whether a version is to blame for a task that fits on no node. It is if it needs more than `earlier` did,
/// and if no node that could take it is down.
pub(crate) fn lacks_room_by_itself(draft: &Draft<'_>, spec: &ServiceSpec, earlier: Option<&ServiceSpec>, cause: &Cause) -> bool {
    if cause.is_wait() || matches!(cause, Cause::NodeDown | Cause::Volume(_)) && earlier.is_some_and(|it| has_same_mounts(it, spec)) {
        return false;
    }
    let needs = |spec: &ServiceSpec| {
        let task = &spec.task;
        (task.reservation, task.generic.clone(), task.placement.clone(), task.networks.clone(), Vec::from_iter(spec.fixed_host_ports()))
    };
    let needs_no_more = |it: &ServiceSpec| needs(it) == needs(spec) && has_same_mounts(it, spec) && it.mode.tasks() >= spec.mode.tasks();
    let mut down = draft.nodes().filter(|node| node.status.state != NodeState::Ready);
    let reserved = spec.task.reservation;
    let is_awaited = down.any(|node| {
        let capacity = node.description.capacity;
        constraint::is_eligible(node, &spec.task.placement)
            && reserved.memory <= capacity.memory
            && reserved.nano_cpus <= capacity.nano_cpus
    });
    !earlier.is_some_and(needs_no_more) && !is_awaited
}

fn has_same_mounts(one: &ServiceSpec, other: &ServiceSpec) -> bool {
    one.task.container.mounts == other.task.container.mounts
}
