//! Collects the input of the diagnosis from the state and the readings.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cluster_diagnosis::{Attention, Finding, FindingKind, Origin, ServiceFacts, Severity, Snapshot, VolumeFacts};
use cluster_state::View;
use cluster_types::backup::Subject;
use cluster_types::{
    Availability, Named, NamedKind, NodeState, Service, ServiceId, ServiceSpec, ServiceState, Task, Timestamp, Version, stack_of,
};

use super::readings::Readings;
use super::{routing, thresholds};
use crate::base::constraint::is_eligible;
use crate::base::stale::needs_restart;
use crate::queries::backups::repositories_of;
use crate::queries::job_order::awaited_job;
use crate::queries::targets::have_moved;
use crate::queries::users::may_start_empty;
use crate::schedule::TaskExplainer;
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
    let (mut explainer, counts) = (TaskExplainer::new(view), counts::of(view, service));
    let tasks = Vec::from_iter(view.tasks_of_service(service.id).map(|task| explainer.explain(task)));
    let mut outdated = BTreeSet::from_iter(tasks.iter().map(|task| task.spec_version).filter(|version| *version != service.spec_version));
    outdated.retain(|version| view.spec(service.id, *version).is_none_or(|spec| needs_restart(spec, &service.spec)));
    let has_moved = |version: &Version| view.spec(service.id, *version).is_some_and(|spec| have_moved(spec, &service.spec));
    let (moved, served) = (outdated.iter().copied().filter(has_moved).collect(), readings.served_ports(service.id));
    let mut observed = thresholds::findings(view, service, readings, now);
    observed.extend(routing::findings(view, service, now));
    if service.spec.mode.tasks() == Some(0) && service.spec.starts_on_request() {
        let obstacle = volume_obstacle(view, &service.spec).or_else(|| placement_obstacle(view, &service.spec));
        observed.extend(obstacle.or_else(|| job_obstacle(view, service)));
    }
    let (state, updated) = (ServiceState::of(service, counts), counts::updated_tasks(view, service));
    let activities = tasks.iter().filter_map(|task| Some((task.id, readings.activity(task.id)?))).collect();
    ServiceFacts { service: Arc::clone(service), tasks, counts, state, updated, outdated, moved, observed, activities, served }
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

/// Describes a volume that will keep a sleeping service from starting. It has no task that could show this.
fn volume_obstacle(view: &View, spec: &ServiceSpec) -> Option<Finding> {
    spec.task.container.volumes().flat_map(|mount| view.volumes_named(&mount.name)).find_map(|named| {
        let volume = named.content.volume().filter(|it| !it.each_node && it.options.is_empty() && it.moving.is_none())?;
        let node = view.node(volume.node?)?;
        let (host, is_down) = (&node.description.hostname, node.status.state == NodeState::Down);
        let report = |state: &str| {
            let summary = format!("{} is asleep and cannot start: its volume {} is on {host}, which is {state}.", spec.name, named.name);
            Finding::new(FindingKind::VolumeUnavailable, Severity::Failing, &spec.name, summary).with_attention(Attention::Problem)
        };
        if is_down {
            let finding =
                Finding { origin: Some(Origin::NodeDown(host.clone())), next: Vec::from_iter(remedy(view, named)), ..report("down") };
            return (!may_start_empty(view, spec, &named.name)).then_some(finding);
        }
        (node.spec.availability == Availability::Drain)
            .then(|| report("drained").with_step("move the volumes", format!("cluster node drain --move-volumes {host}")))
    })
}

/// Describes a sleeping service whose constraints leave it no node to start on.
fn placement_obstacle(view: &View, spec: &ServiceSpec) -> Option<Finding> {
    let mut active = view.nodes().filter(|node| node.status.state != NodeState::Down && node.spec.availability == Availability::Active);
    (!active.any(|node| is_eligible(node, &spec.task.placement))).then(|| {
        let summary = format!("{} is asleep and cannot start: no active node satisfies its placement constraints.", spec.name);
        Finding::new(FindingKind::Unschedulable, Severity::Failing, &spec.name, summary)
            .with_attention(Attention::Problem)
            .with_step("see which nodes are down or drained", "cluster node ls")
            .with_step("show the constraints", format!("cluster service inspect --pretty {}", spec.name))
    })
}

/// Describes a sleeping service whose version waits for a job that has failed.
fn job_obstacle(view: &View, service: &Service) -> Option<Finding> {
    let has_failed = |job: &&Service| job.job.as_ref().is_some_and(|status| !status.is_running() && status.has_failed());
    let (name, job) = (&service.spec.name, &awaited_job(view, service, &service.spec).filter(has_failed)?.spec.name);
    let summary = format!("{name} is asleep and cannot start: it needs the job {job} to complete, but {job} has failed.");
    let finding = Finding::new(FindingKind::Dependency, Severity::Failing, name, summary).with_attention(Attention::Problem);
    Some(finding.with_step("see why the job has failed", format!("cluster why {job}")))
}

fn unusable_volume(view: &View, named: &Arc<Named>) -> Option<VolumeFacts> {
    let volume = named.content.volume().filter(|volume| volume.moving.is_some() || is_unreachable(view, named))?.clone();
    let subject = Subject::Volume(named.key());
    let last_backup = repositories_of(view, &subject).flat_map(|stored| stored.backups_of(named)).map(|backup| backup.at).max();
    Some(VolumeFacts { named: Arc::clone(named), volume, last_backup, remedy: remedy(view, named) })
}
