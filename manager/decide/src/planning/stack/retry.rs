//! Decides which unchanged services a deploy restarts: those that failed and that nothing else
//! would restart.

use cluster_state::View;
use cluster_types::{RestartCondition, Service, Task, TaskState};

/// Returns whether the service needs new tasks to become healthy.
pub(super) fn is_needed(view: &View, service: &Service) -> bool {
    let tasks = || view.tasks_of_service(service.id).filter(|task| task.should_run());
    let policy = &service.spec.task.restart;
    match &service.job {
        // A scheduled job runs again at its own time.
        Some(_) if service.spec.schedule.is_some() => false,
        Some(_) if service.is_restored_job() => false,
        Some(job) if job.ended.is_some() => job.completed < job.wanted,
        // Restart a run whose unfinished tasks are all in a restart delay, because it could
        // otherwise wait for minutes. A run with an active task is never interrupted.
        Some(_) => tasks().any(|task| is_backing_off(task)) && tasks().all(|task| is_backing_off(task) || task.status.state.is_terminal()),
        None if service.spec.mode.is_job() => false,
        None => tasks().any(|task| match policy.condition {
            _ if !task.status.state.is_terminal() || service.spec.is_satisfied_by(task) => false,
            RestartCondition::None => true,
            RestartCondition::OnFailure if task.status.state == TaskState::Complete => true,
            RestartCondition::OnFailure | RestartCondition::Any => policy.max_attempts > 0,
        }),
    }
}

fn is_backing_off(task: &Task) -> bool {
    task.not_before.is_some() && task.status.state < TaskState::Starting
}

#[cfg(test)]
mod tests {
    use cluster_types::{Author, STACK_LABEL, ServiceMode};

    use super::*;
    use crate::planning::stack::{StackService, StackSpec, plan};
    use crate::testbed::{Testbed, spec};

    const JOB: ServiceMode = ServiceMode::ReplicatedJob { max_concurrent: 1, total: 1 };
    const SERVICE: ServiceMode = ServiceMode::Replicated { replicas: 1 };

    /// Deploys a service, ends its task in the state `end`, and returns the number of changes that
    /// deploying again would make.
    fn changes_after(mode: ServiceMode, condition: RestartCondition, end: Option<TaskState>) -> usize {
        let (mut bed, mut spec) = (Testbed::new(1), spec("app", 1));
        spec.labels.insert(STACK_LABEL.to_owned(), "shop".to_owned());
        (spec.mode, spec.task.restart.condition) = (mode, condition);
        let desired =
            StackSpec { name: "shop".to_owned(), services: vec![StackService { spec, ..StackService::default() }], ..StackSpec::default() };
        let changes = |bed: &Testbed| plan(&bed.view(), &desired, &Author::default(), 7).unwrap().changes;
        bed.apply(changes(&bed));
        bed.settle();
        if let Some(end) = end {
            let task = bed.wanted(bed.view().service_by_name("app").unwrap().id)[0].id;
            bed.end(task, end);
            bed.pass();
        }
        changes(&bed).len()
    }

    #[test]
    fn a_redeploy_restarts_only_permanently_stopped_services_and_failed_jobs() {
        for (mode, condition, end, changes) in [
            (JOB, RestartCondition::None, Some(TaskState::Failed), 1),
            (JOB, RestartCondition::OnFailure, Some(TaskState::Failed), 1),
            (JOB, RestartCondition::None, Some(TaskState::Complete), 0),
            (JOB, RestartCondition::None, None, 0),
            (SERVICE, RestartCondition::None, Some(TaskState::Failed), 1),
            (SERVICE, RestartCondition::OnFailure, Some(TaskState::Complete), 1),
            (SERVICE, RestartCondition::Any, Some(TaskState::Failed), 0),
            (SERVICE, RestartCondition::None, None, 0),
        ] {
            assert_eq!(changes_after(mode, condition, end), changes, "{mode:?} {condition:?} {end:?}");
        }
    }
}
