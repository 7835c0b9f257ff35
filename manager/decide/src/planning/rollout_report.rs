//! Reports how far a change of a service has come, for those who wait for it.

use std::sync::Arc;

use cluster_state::View;
use cluster_types::{RolloutOutcome, RolloutReport, RolloutScope, Service, Task};

use crate::services::counts;
use crate::storage::standby::awaits_change_over;

/// Returns the report of a change, and the service's tasks as they are shown to users.
#[must_use]
pub fn of(view: &View, service: &Service, scope: &RolloutScope) -> (RolloutReport, Vec<Arc<Task>>) {
    let explained = Vec::from_iter(view.tasks_of_service(service.id).map(|task| view.with_pending_reason(task)));
    let tasks = Vec::from_iter(explained.iter().map(Arc::as_ref));
    let mut report = RolloutReport::of(service, counts::of(view, service), &tasks, scope);
    if report.outcome == RolloutOutcome::Unschedulable && awaits_change_over(view, service) {
        (report.outcome, report.reason) = (RolloutOutcome::InProgress, String::new());
    }
    (report, explained)
}
