//! Collects the input of the diagnosis from the state and the readings.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cluster_diagnosis::{ServiceFacts, Snapshot, VolumeFacts};
use cluster_state::View;
use cluster_types::backup::Subject;
use cluster_types::{Named, NamedKind, Service, ServiceId, ServiceState, Timestamp, stack_of};

use super::readings::Readings;
use super::{routing, thresholds};
use crate::base::stale::needs_restart;
use crate::queries::backups::repositories_of;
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
    let mut observed = thresholds::findings(view, service, readings, now);
    observed.extend(routing::findings(view, service, now));
    let (state, updated) = (ServiceState::of(service, counts), counts::updated_tasks(view, service));
    ServiceFacts { service: Arc::clone(service), tasks, counts, state, updated, outdated, observed }
}

fn unusable_volume(view: &View, named: &Arc<Named>) -> Option<VolumeFacts> {
    let volume = named.content.volume().filter(|volume| volume.moving.is_some() || is_unreachable(view, named))?.clone();
    let subject = Subject::Volume(named.key());
    let last_backup = repositories_of(view, &subject).flat_map(|stored| stored.backups_of(named)).map(|backup| backup.at).max();
    Some(VolumeFacts { named: Arc::clone(named), volume, last_backup, remedy: remedy(view, named) })
}
