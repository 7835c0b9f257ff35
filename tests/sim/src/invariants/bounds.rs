//! Invariant: task history and queues stay within their limits.

use std::collections::BTreeMap;

use cluster_state::View;
use cluster_types::{NodeId, ServiceId, limits};

use super::CheckResult;

/// The number of finished tasks by which a slot may exceed its limit until the next pass.
const SLACK: usize = 12;
/// The maximum number of queued items in one process.
pub(crate) const MAX_QUEUE_LENGTH: usize = 20_000;

pub(super) fn check(view: &View, rests: bool) -> CheckResult {
    let mut ended: BTreeMap<(ServiceId, u64, Option<NodeId>), usize> = BTreeMap::new();
    for task in view.tasks().filter(|task| !task.should_run() && task.status.state.is_terminal()) {
        *ended.entry((task.service, task.slot, task.node.filter(|_| task.slot == 0))).or_default() += 1;
    }
    for ((service, slot, _), count) in ended {
        let known = view.service(service);
        let attempts = known.map_or(0, |service| service.spec.task.restart.max_attempts);
        let attempts = usize::try_from(attempts).unwrap_or(usize::MAX).saturating_add(1);
        // A removed service may have been a job. The next pass deletes its tasks.
        let of_job = if known.is_none_or(|service| service.spec.mode.is_job()) { limits::JOB_TASK_HISTORY } else { 0 };
        let history = limits::TASK_HISTORY + of_job;
        let most = history.max(attempts) + if rests { 1 } else { SLACK };
        if count > most {
            return Err(format!("slot {slot} of service {} keeps {count} finished tasks, but the limit is {most}", service.short()));
        }
    }
    Ok(())
}
