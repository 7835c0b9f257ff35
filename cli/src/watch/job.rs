//! Decides from a job's status whether the awaited run has finished, or when the next scheduled run
//! starts.

use std::time::Duration;

use cluster_client::{ServiceView, rfc3339};

use super::progress::{ProgressUpdate, WaitGoal, WaitOutcome};
use super::summary;
use crate::render::age;

/// Returns the outcome if the job's status determines it, or `None` if it depends on the tasks.
pub(super) fn verdict(service: &ServiceView, goal: &WaitGoal, step: &ProgressUpdate, elapsed: Duration) -> Option<WaitOutcome> {
    // Until the managers have processed the change, the status describes earlier runs.
    let Some(job) = service.service.job.as_ref().filter(|job| job.cause >= goal.version.0) else { return Some(WaitOutcome::InProgress) };
    if service.spec().schedule.is_some() && goal.run.is_none() {
        let next = job.next.map(|next| format!("{} is next scheduled to run at {}", goal.name, rfc3339(next)));
        return Some(next.map_or(WaitOutcome::InProgress, |next| {
            WaitOutcome::Finished(next, Some(format!("run it now: cluster service restart {}", goal.name)))
        }));
    }
    if job.iteration < goal.run.unwrap_or(1) {
        return Some(WaitOutcome::InProgress);
    }
    job.ended?;
    Some(if step.running < step.goal {
        WaitOutcome::Failed(summary::run_failed(&goal.name, step))
    } else {
        WaitOutcome::Finished(format!("{} has completed {1}/{1} after {2}", goal.name, step.goal, age::format_elapsed(elapsed)), None)
    })
}
