//! Format 28 records the template of each run of a job. For earlier runs, it is that of the revision
//! which was current when the run began, if the history still has it.

use std::sync::Arc;

use cluster_types::{JobRun, Service, Timestamp};

use crate::State;
use crate::table::Stamp;

pub(super) fn add(state: &mut State, _: Stamp) {
    let view = state.view();
    for service in view.services() {
        let Some(mut job) = service.job.clone() else { continue };
        let template_at = |at: Timestamp| {
            let revision = service.history.iter().rfind(|revision| revision.at <= at)?;
            Some(view.spec(service.id, revision.spec_version)?.template().id())
        };
        for run in job.runs.iter_mut().filter(|run| run.iteration > 0) {
            (run.template, run.has_started) = (template_at(run.started), run.completed > 0 || run.outcome == JobRun::COMPLETED);
        }
        if job.iteration > 0 {
            let mut tasks = view.tasks_of_service(service.id).filter(|task| task.iteration == job.iteration);
            (job.template, job.has_started) = (template_at(job.started), job.completed > 0 || tasks.any(|task| task.has_started()));
        }
        state.services.restore(Arc::new(Service { job: Some(job), ..Service::clone(service) }));
    }
}
