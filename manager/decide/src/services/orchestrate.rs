//! The orchestrator: keeps the requested number of tasks for each service by filling empty slots
//! and removing surplus ones. It also removes the tasks of deleted services.
//!
//! Other steps choose nodes (`schedule`), replace outdated tasks (`rollout`) and replace finished
//! tasks (`restart`).

mod global;
mod replicated;

use std::sync::Arc;

use cluster_types::{DesiredState, Service, ServiceMode, Task};

use crate::base::draft::Draft;

/// Reconciles the slots of the replicated services that changed.
pub(crate) fn replicated(draft: &mut Draft<'_>) {
    for id in draft.services_due() {
        match draft.service(id) {
            None => {
                let slots = draft.slots(id);
                remove_all(draft, slots.tasks());
            }
            Some(service) => match service.spec.mode {
                ServiceMode::Replicated { replicas } => replicated::reconcile(draft, &service, replicas),
                ServiceMode::Global | ServiceMode::ReplicatedJob { .. } | ServiceMode::GlobalJob => {}
            },
        }
    }
}

/// Reconciles changed global services on all nodes, and other global services on the nodes that
/// changed.
pub(crate) fn global(draft: &mut Draft<'_>) {
    let due = draft.services_due();
    let nodes = draft.nodes_due();
    let is_global = |service: &Arc<Service>| service.spec.mode == ServiceMode::Global;
    let services: Vec<Arc<Service>> = if nodes.is_empty() {
        due.iter().filter_map(|id| draft.service(*id)).filter(is_global).collect()
    } else {
        draft.services().filter(|service| is_global(service)).cloned().collect()
    };
    for service in services {
        let everywhere = due.contains(&service.id);
        global::reconcile(draft, &service, if everywhere { None } else { Some(&nodes) });
    }
}

/// Marks tasks for removal. Each record is deleted once its task has finished.
fn remove_all(draft: &mut Draft<'_>, tasks: &[Arc<Task>]) {
    for task in tasks {
        draft.desire(task, DesiredState::Remove);
    }
}
