//! Overlapping probations. Once the first new task of a deploy is ready, the others start in growing batches
//! beside the old tasks. They get no traffic during their probation, so all of them can be observed at once.

use std::time::Duration;

use cluster_types::{Service, UpdateConfig, UpdateOrder};

use super::probation::Probation;
use super::replace::why_stop_first;
use super::slot_states::UpdateSlotStates;
use crate::base::draft::Draft;
use crate::schedule::{self, ExtraTasks};

/// How soon a lack of spare capacity is checked again. A new measurement causes no event.
const RECHECK_INTERVAL: Duration = Duration::from_millis(100);
/// The most tasks that one pass adds, which bounds the cost of checking their addresses.
const MAX_BATCH: usize = 16;

/// Returns whether an update may overlap its probations. That takes a service from a Compose file that sets neither
/// the size of the batches nor a delay between them. A sidecar would lose all its parents at once.
pub(super) fn applies(draft: &Draft<'_>, service: &Service, config: UpdateConfig) -> bool {
    let (spec, name) = (&service.spec, service.spec.name.as_str());
    let has_default_batches = spec.release_policy().is_some_and(|policy| !policy.has_own_parallelism) && config.delay.is_zero();
    let shares_namespaces = || spec.task.parent().is_some() || draft.services().any(|other| other.spec.task.parent() == Some(name));
    spec.compose().is_some()
        && service.update.as_ref().is_some_and(|update| !update.state.is_completed())
        && has_default_batches
        && (config.order, config.parallelism) == (UpdateOrder::StartFirst, 1)
        && !shares_namespaces()
        && why_stop_first(draft, service, config).is_none()
}

/// Returns how many slots may start updating now. Each new task that has become ready allows two more.
pub(super) fn batch(draft: &mut Draft<'_>, service: &Service, survey: &UpdateSlotStates<'_>) -> usize {
    let Some(memory) = draft.measurements.memory.clone().filter(|_| !survey.stale.is_empty() && survey.lost.is_empty()) else { return 0 };
    draft.wants_memory = true;
    let monitored = survey.probations.values().filter(|probation| matches!(probation, Probation::Monitored)).count();
    let (ready, starting) = (survey.serving + monitored, survey.waiting.len().saturating_sub(monitored));
    let wanted = (ready + 1).saturating_sub(starting).min(survey.stale.len()).min(MAX_BATCH);
    if ready == 0 || wanted == 0 {
        return 0;
    }
    let (slots, extra) = (draft.slots(service.id), ExtraTasks { wanted: wanted as u64, starting: starting as u64 });
    let spare = schedule::spare_tasks(draft, service, slots.tasks(), &memory, extra);
    if spare == 0 {
        draft.wake(draft.now.plus(RECHECK_INTERVAL), service.id);
    }
    usize::try_from(spare).unwrap_or(wanted)
}
