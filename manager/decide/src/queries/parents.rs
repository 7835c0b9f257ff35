//! Finds the task whose network or other namespaces a sidecar shares.

use std::sync::Arc;

use cluster_types::{Cause, NetworkMode, Service, ServiceMode, ServiceSpec, Task, TaskId, TaskState};

use crate::base::draft::Draft;
use crate::base::node_loss::is_lost;
use crate::queries::replacements::must_move;
use cluster_types::Obstacle;

pub(crate) fn has_ended(task: &Task) -> bool {
    !task.should_run() || task.status.state.is_terminal()
}

/// Returns the task whose network a sidecar task should share, or the reason why there is none. If
/// the parent's slot has two running tasks, prefers the task that is not being moved, then the
/// newer task.
pub(crate) fn parent_task(draft: &Draft<'_>, name: &str, spec: &ServiceSpec, task: &Task) -> Result<Arc<Task>, Obstacle> {
    let shares_network = spec.task.sidecar_of().is_some();
    let shared = if shares_network { "network" } else { "namespace" };
    let service = draft.view.service_by_name(name).and_then(|service| draft.service(service.id));
    let service = service.ok_or_else(|| format!("shares the {shared} of service {name}, which does not exist"))?;
    let found: Vec<TaskId> = match task.node.filter(|_| task.slot == 0) {
        Some(node) => draft.view.tasks_on_node(node).filter(|other| other.service == service.id).map(|other| other.id).collect(),
        None => draft.view.tasks_of_slot(service.id, task.slot).map(|other| other.id).collect(),
    };
    let runs = |other: &Arc<Task>| {
        let is_lost = is_lost(other.node.and_then(|node| draft.node(node)));
        !has_ended(other) && other.status.state == TaskState::Running && !is_lost
    };
    let companions = found.into_iter().filter_map(|id| draft.task(id)).filter(runs);
    let chosen = companions.max_by_key(|other| (!must_move(draft, other), other.meta.created, other.id));
    match sharing_error(&service).filter(|_| shares_network) {
        Some(reason) => Err(reason.into()),
        None => chosen.ok_or_else(|| missing_parent_reason(&service, task.slot, shared)),
    }
}

/// Returns the reason if a service's network cannot be shared. Host networking cannot be shared,
/// because that would give the sidecar access to the host.
pub(crate) fn sharing_error(service: &Service) -> Option<String> {
    let name = &service.spec.name;
    match &service.spec.task.network {
        NetworkMode::Default => None,
        NetworkMode::Host => Some(format!("service {name} uses host networking: use --network host for this service too")),
        NetworkMode::None => Some(format!("service {name} has no network to share")),
        NetworkMode::Service(other) => {
            Some(format!("service {name} itself shares the network of {other}: share the network of {other} instead"))
        }
    }
}

fn missing_parent_reason(service: &Service, slot: u64, shared: &str) -> Obstacle {
    let name = &service.spec.name;
    match service.spec.mode {
        ServiceMode::Global | ServiceMode::GlobalJob if slot > 0 => {
            format!("shares the {shared} of the global service {name}: make this service global too").into()
        }
        ServiceMode::Replicated { replicas } if slot > replicas => {
            format!("service {name} has no replica {slot} to share a {shared} with: scale it to {slot}").into()
        }
        _ if slot == 0 => {
            Obstacle::new(Cause::Parent, format!("waiting for a task of service {name} on the same node, to share its {shared}"))
        }
        _ => Obstacle::new(Cause::Parent, format!("waiting for {name}.{slot} to start, to share its {shared}")),
    }
}
