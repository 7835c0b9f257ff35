//! Keeps a service that sleeps available while its update waits for a job, such as a migration. A service that is
//! awake has an old replica for that time.

use std::sync::Arc;

use cluster_types::{Service, Task, UpdateConfig, UpdateOrder, UpdateStatus};

use super::replace::why_stop_first;
use crate::base::draft::{Draft, NewTask};
use crate::base::slots::{Slot, Slots};
use crate::queries::replacements::{awaits_dependency, can_start_old};

/// Starts the old version beside the service's only task, if that is new and waits for a job. The update stops the
/// old version as usual, so both must be able to run at once.
pub(super) fn start_old_version(draft: &mut Draft<'_>, service: &Service, config: UpdateConfig, status: &UpdateStatus, slots: &Slots) {
    if !service.spec.starts_on_request() || status.state.is_rollback() || config.order != UpdateOrder::StartFirst {
        return;
    }
    let mut filled = slots.iter().filter(|slot| slot.is_filled());
    let (Some(slot), None) = (filled.next(), filled.next()) else { return };
    if waits_alone(draft, slot, status) && can_start_old(draft, service, status) && why_stop_first(draft, service, config).is_none() {
        draft.create_with_spec(service, status.base, NewTask { slot: slot.key().slot, ..NewTask::running() });
    }
}

/// Returns whether a slot has only a new task that waits. An old task is tried once, and then left to the restart policy.
fn waits_alone(draft: &Draft<'_>, slot: Slot<'_>, status: &UpdateStatus) -> bool {
    let mut wanted = slot.wanted();
    let (Some(new), None) = (wanted.next(), wanted.next()) else { return false };
    let was_tried = |old: &Arc<Task>| old.spec_version <= status.base && old.meta.created >= new.meta.created;
    new.spec_version > status.base && awaits_dependency(draft, new) && !slot.0.iter().any(was_tried)
}
