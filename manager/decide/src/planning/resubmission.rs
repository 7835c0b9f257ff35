//! Decides what happens when a Docker client submits a service's spec again without changes. In
//! Swarm, that advances the service's version, clears the status of the last update and resumes a
//! paused one. No revision is added here, so repeated deploys do not displace the history.

use std::time::Duration;

use cluster_state::View;
use cluster_types::{RolloutAction, Service, ServiceStep, UpdateState, UpdateStatus};

/// Returns the step that records a resubmission, or `None` for a job or while an update is under
/// way. A completed update is marked as cleared by a progress time after its completion time.
#[must_use]
pub fn step(view: &View, service: &Service) -> Option<ServiceStep> {
    let (target, created) = (service.spec_version, service.meta.created);
    let initial = || UpdateStatus { started: created, completed: Some(created), base: target, ..UpdateStatus::default() };
    let last = match &service.update {
        _ if service.spec.mode.is_job() => return None,
        Some(update) if update.state == UpdateState::Paused && update.target == target => {
            return Some(ServiceStep::Control(target, RolloutAction::Resume));
        }
        Some(update) if !update.state.is_completed() => return None,
        update => update.clone().unwrap_or_else(initial),
    };
    // If an update is about to start, a completed status would make it lose its rollback target.
    let mut wanted = view.tasks_of_service(service.id).filter(|task| task.should_run() && !task.status.state.is_terminal());
    if wanted.any(|task| view.spec_of(task).is_none_or(|spec| spec.task != service.spec.task || spec.ports != service.spec.ports)) {
        return None;
    }
    let progressed = last.progressed.max(last.completed?).plus(Duration::from_millis(1));
    let mut status = UpdateStatus { state: UpdateState::Completed, target, progressed, ..last };
    status.describe("", "the spec was submitted again without changes");
    Some(ServiceStep::Update(status))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testbed::{Testbed, spec};

    #[test]
    fn each_resubmission_changes_the_status_and_a_paused_update_is_resumed() {
        let mut bed = Testbed::new(1);
        let web = bed.create(1, spec("web", 1));
        let view = bed.view();
        let mut service = Service::clone(view.service(web).unwrap());
        for _ in 0..2 {
            let before = service.update.clone();
            step(&view, &service).unwrap().apply_to(&mut service);
            assert_ne!(service.update, before);
            assert!(service.update.as_ref().is_some_and(|update| Some(update.progressed) > update.completed));
        }
        let with = |state| Service { update: service.update.clone().map(|update| UpdateStatus { state, ..update }), ..service.clone() };
        assert_eq!(step(&view, &with(UpdateState::Updating)), None);
        assert_eq!(step(&view, &with(UpdateState::Paused)), Some(ServiceStep::Control(service.spec_version, RolloutAction::Resume)));
    }
}
