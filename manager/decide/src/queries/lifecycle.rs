//! What is expected of a service's containers.

use cluster_state::View;
use cluster_types::{JobRun, Lifecycle, Service, stack_of};

use super::releases;

/// Returns the lifecycle of a service. It is the one that the last deploy has stored, or else follows from the spec.
pub(crate) fn of(view: &View, service: &Service) -> Lifecycle {
    let spec = &service.spec;
    if !spec.mode.is_job() {
        return if spec.may_complete() { Lifecycle::MayComplete } else { Lifecycle::Server };
    }
    if spec.schedule.is_some() {
        return Lifecycle::Scheduled;
    }
    let release = stack_of(&spec.labels).and_then(|stack| releases::latest(view, stack));
    release.and_then(|(_, release)| release.traits.lifecycles.get(&spec.name).copied()).unwrap_or(Lifecycle::Once)
}

/// Returns whether a service does work that must not be stopped halfway. A background job may be a server, so it
/// counts only after one of its runs has completed.
pub(crate) fn must_finish(view: &View, service: &Service) -> bool {
    match of(view, service) {
        Lifecycle::Once => true,
        Lifecycle::Background => service.job.iter().flat_map(|job| &job.runs).any(|run| run.outcome == JobRun::COMPLETED),
        Lifecycle::Server | Lifecycle::MayComplete | Lifecycle::Scheduled => false,
    }
}
