//! Prunes stacks: removes the networks, secrets and configs that a deploy marked as obsolete, once
//! nothing needs them.
//!
//! The mark is a label in the replicated state, so any leader finishes the work. An object is
//! needed while a service or a task uses it. It is also needed while a rollback to a spec that uses
//! it is still likely: during an update from that spec, and until all services of the object's
//! stack have converged.

use std::sync::Arc;

use cluster_state::View;
use cluster_types::{Change, Network, ObjectKey, Service, ServiceMode, obsolete_in};

use crate::base::draft::Draft;
use crate::base::stack_objects::{belongs_to, candidates, labels, uses};
use crate::queries::releases;

pub(crate) fn step(draft: &mut Draft<'_>) {
    if !draft.is_pruning_due() {
        return;
    }
    let view = draft.view;
    for object in candidates(view) {
        let Some(stack) = labels(&object).and_then(obsolete_in) else { continue };
        let key = object.key();
        // Check the object again in the next pass even if we remove it now, because a rejected
        // removal produces no event.
        draft.recheck_pruning();
        let is_occupied = |network| has_addresses(view, network) || draft.changes_blocks(key);
        if object.network().is_some_and(is_occupied) || is_needed(draft, key, stack) || releases::is_needed_for_undo(view, stack, key) {
            continue;
        }
        draft.note(key, format!("removing the object, because it is no longer part of stack {stack}"));
        object.object().into_iter().flat_map(|named| releases::keep_config(view, named.id)).for_each(|change| draft.push(change));
        // The version check protects an object that a concurrent deploy has added back.
        draft.push(Change::Remove { key, expect: Some(object.meta().version) });
    }
}

/// Returns whether a service, a likely rollback or a task needs an object. The cheapest checks come
/// first.
fn is_needed(draft: &Draft<'_>, key: ObjectKey, stack: &str) -> bool {
    let view = draft.view;
    let used_at = |service, version| view.spec(service, version).is_some_and(|spec| uses(spec, key));
    let is_update_base =
        |service: &Service| service.update.as_ref().is_some_and(|update| !update.state.is_completed() && used_at(service.id, update.base));
    // Check both the view and the draft. The state machine validates the removal against the
    // services in the view, but only the draft has the updates that this pass starts.
    if view.services().chain(draft.services()).any(|service| uses(&service.spec, key) || is_update_base(service)) {
        return true;
    }
    let members: Vec<&Arc<Service>> = draft.services().filter(|service| belongs_to(service, stack)).collect();
    let is_in_history = members.iter().any(|service| service.history.iter().any(|revision| used_at(service.id, revision.spec_version)));
    is_in_history && !members.iter().all(|service| has_converged(view, service))
        || view.tasks().any(|task| !task.status.state.is_terminal() && used_at(task.service, task.spec_version))
}

/// Returns whether a job has completed, or a service has finished its update and all its tasks are
/// serving.
fn has_converged(view: &View, service: &Service) -> bool {
    if service.spec.mode.is_job() {
        let job = service.job.as_ref().filter(|job| job.cause >= service.spec_version.0);
        return service.spec.schedule.is_some()
            || job.is_some_and(|job| job.is_restored || job.ended.is_some() && job.completed >= job.wanted);
    }
    let wanted = || view.tasks_of_service(service.id).filter(|task| task.should_run());
    let replicas = if let ServiceMode::Replicated { replicas } = service.spec.mode { replicas } else { 0 };
    service.update.as_ref().is_none_or(|update| update.state.is_completed())
        && wanted().all(|task| service.spec.is_satisfied_by(task))
        && wanted().count() as u64 >= replicas
}

/// Returns whether a task, a VIP or a standalone container still has an address in the network.
fn has_addresses(view: &View, network: &Network) -> bool {
    network.leases().next().is_some() || view.addresses_within(network.subnet).next().is_some()
}

#[cfg(test)]
mod tests;
