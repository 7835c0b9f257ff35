//! Collects the input of the diagnosis from the state and the readings.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cluster_diagnosis::{Attention, Finding, FindingKind, Origin, ServiceFacts, Severity, Snapshot, VolumeFacts};
use cluster_state::View;
use cluster_types::backup::Subject;
use cluster_types::{
    Availability, Named, NamedKind, Node, NodeState, Service, ServiceId, ServiceSpec, ServiceState, Task, Timestamp, Version, stack_of,
};

use super::readings::Readings;
use super::{routing, thresholds};
use crate::base::constraint::is_eligible;
use crate::base::stale::needs_restart;
use crate::queries::backups::repositories_of;
use crate::queries::job_order::awaited_job;
use crate::queries::releases::{maker_of, stack_to_roll_back};
use crate::queries::targets::have_moved;
use crate::queries::users::{bound_volumes, is_awaiting_start, may_start_empty};
use crate::services::counts;
use crate::storage::backup::volume_problems::{is_unreachable, remedy};

/// Returns what is needed to diagnose all services, or `only` one.
#[must_use]
pub fn snapshot(view: &View, readings: &Readings, now: Timestamp, only: Option<&Arc<Service>>) -> Snapshot {
    let services = only.map_or_else(|| Vec::from_iter(view.services()), |service| related(view, service).into_values().collect());
    Snapshot {
        now,
        services: services.into_iter().map(|service| service_facts(view, service, readings, now)).collect(),
        nodes: view.nodes().map(|node| (node.id, Arc::clone(node))).collect(),
        volumes: view.named_of(NamedKind::Volume, "").filter_map(|named| unusable_volume(view, named)).collect(),
    }
}

/// Returns a service, the others in its stack, and all that those depend on.
fn related<'v>(view: &'v View, service: &'v Arc<Service>) -> BTreeMap<ServiceId, &'v Arc<Service>> {
    let stack = stack_of(&service.spec.labels);
    let mut queue =
        Vec::from_iter(view.services().filter(|other| stack.is_some() && stack_of(&other.spec.labels) == stack).chain([service]));
    let mut found = BTreeMap::new();
    while let Some(next) = queue.pop() {
        if found.insert(next.id, next).is_none() {
            queue.extend(next.spec.dependencies().filter_map(|name| view.service_by_name(name)));
        }
    }
    found
}

fn service_facts(view: &View, service: &Arc<Service>, readings: &Readings, now: Timestamp) -> ServiceFacts {
    let counts = counts::of(view, service);
    let tasks = Vec::from_iter(view.tasks_of_service(service.id).map(|task| view.with_pending_reason(task)));
    let mut outdated = BTreeSet::from_iter(tasks.iter().map(|task| task.spec_version).filter(|version| *version != service.spec_version));
    outdated.retain(|version| view.spec(service.id, *version).is_none_or(|spec| needs_restart(spec, &service.spec)));
    let has_moved = |version: &Version| view.spec(service.id, *version).is_some_and(|spec| have_moved(spec, &service.spec));
    let (moved, served) = (outdated.iter().copied().filter(has_moved).collect(), readings.served_ports(service.id));
    let mut observed = thresholds::findings(view, service, readings, now);
    observed.extend(routing::findings(view, service, now));
    if is_awaiting_start(service) {
        let obstacle = volume_obstacle(view, &service.spec).or_else(|| placement_obstacle(view, &service.spec));
        observed.extend(obstacle.or_else(|| job_obstacle(view, service).filter(|_| !service.spec.mode.is_job())));
    }
    let (state, updated) = (ServiceState::of(service, counts), counts::updated_tasks(view, service));
    let activities = tasks.iter().filter_map(|task| Some((task.id, readings.activity(task.id)?))).collect();
    let released_with = service.history.last().and_then(|last| stack_to_roll_back(view, service, last.number)).map(str::to_owned);
    let undone = service.update.as_ref().filter(|update| update.state.is_rollback()).map(|update| service.revision_of(update.base));
    let undone_in = undone.and_then(|revision| maker_of(view, service, revision)).map(|release| release.stack.clone());
    ServiceFacts {
        service: Arc::clone(service),
        released_with,
        undone_in,
        tasks,
        counts,
        state,
        updated,
        outdated,
        moved,
        observed,
        activities,
        served,
    }
}

/// Returns the tasks of a service into whose containers the nodes must look, because clients connect to them or
/// they may sleep.
pub fn inspected_tasks<'v>(view: &'v View, service: &Service) -> impl Iterator<Item = &'v Task> {
    let spec = &service.spec;
    let is_inspected =
        !spec.mode.is_job() && (!spec.routes.is_empty() || !spec.ports.is_empty() || spec.task.container.sleep_after().is_some());
    let tasks = is_inspected.then(|| view.tasks_of_service(service.id)).into_iter().flatten();
    tasks.filter(|task| task.should_run() && task.status.is_serving()).map(Arc::as_ref)
}

/// Reports that the next task of a sleeping service or a scheduled job will be unable to start.
fn cannot_start(kind: FindingKind, spec: &ServiceSpec, reason: &str) -> Finding {
    let name = &spec.name;
    let subject = if spec.mode.is_job() { format!("The next run of the job {name}") } else { format!("{name} is asleep and") };
    Finding::new(kind, Severity::Failing, name, format!("{subject} cannot start: {reason}.")).with_attention(Attention::Problem)
}

/// Describes a volume that will keep the next task from starting.
fn volume_obstacle(view: &View, spec: &ServiceSpec) -> Option<Finding> {
    bound_volumes(view, spec).filter(|(_, volume, _)| volume.moving.is_none()).find_map(|(named, _, node)| {
        let (name, host) = (&named.name, &node.description.hostname);
        let report =
            |state: &str| cannot_start(FindingKind::VolumeUnavailable, spec, &format!("its volume {name} is on {host}, which {state}"));
        if node.status.state == NodeState::Down {
            let mut finding = report("is down").with_step(format!("start {host}, or check whether it is back"), "cluster node ls");
            finding.origin = Some(Origin::NodeDown(host.clone()));
            finding.next.splice(0..0, remedy(view, named));
            (!may_start_empty(view, spec, name)).then_some(finding)
        } else if node.spec.availability == Availability::Drain {
            let finding = report("is drained").with_step("move the volumes", format!("cluster node drain --move-volumes {host}"));
            Some(finding.with_step("or end the drain", format!("cluster node update --availability active {host}")))
        } else if node.spec.availability == Availability::Pause {
            Some(
                report("is paused").with_step("let the node take tasks again", format!("cluster node update --availability active {host}")),
            )
        } else {
            let target = usable_node(view, spec).filter(|_| !is_eligible(node, &spec.task.placement))?;
            let command = format!("cluster volume move --to {} {name}", target.description.hostname);
            Some(report("does not satisfy its placement constraints").with_step("move the volume", command))
        }
    })
}

/// Returns an active node that satisfies the constraints of a service.
fn usable_node<'v>(view: &'v View, spec: &ServiceSpec) -> Option<&'v Arc<Node>> {
    let mut active = view.nodes().filter(|node| node.status.state != NodeState::Down && node.spec.availability == Availability::Active);
    active.find(|node| is_eligible(node, &spec.task.placement))
}

/// Describes constraints that leave the next task no node to start on.
fn placement_obstacle(view: &View, spec: &ServiceSpec) -> Option<Finding> {
    usable_node(view, spec).is_none().then(|| {
        cannot_start(FindingKind::Unschedulable, spec, "no active node satisfies its placement constraints")
            .with_step("see which nodes are down or drained", "cluster node ls")
            .with_step("show the constraints", format!("cluster service inspect --pretty {}", spec.name))
    })
}

/// Describes a sleeping service whose version waits for a job that has failed.
fn job_obstacle(view: &View, service: &Service) -> Option<Finding> {
    let has_failed = |job: &&Service| job.job.as_ref().is_some_and(|status| !status.is_running() && status.has_failed());
    let job = &awaited_job(view, service, &service.spec).filter(has_failed)?.spec.name;
    let finding =
        cannot_start(FindingKind::Dependency, &service.spec, &format!("it needs the job {job} to complete, but {job} has failed"));
    Some(finding.with_step("see why the job has failed", format!("cluster why {job}")))
}

fn unusable_volume(view: &View, named: &Arc<Named>) -> Option<VolumeFacts> {
    let volume = named.content.volume().filter(|volume| volume.moving.is_some() || is_unreachable(view, named))?.clone();
    let subject = Subject::Volume(named.key());
    let last_backup = repositories_of(view, &subject).flat_map(|stored| stored.backups_of(named)).map(|backup| backup.at).max();
    Some(VolumeFacts { named: Arc::clone(named), volume, last_backup, remedy: remedy(view, named) })
}
