//! Validates a service's mode and schedule. A job's update and rollback settings are accepted but
//! ignored.

use cluster_types::{ServiceMode, ServiceSpec, limits};

use super::Problems;
use crate::base::cron::{CronSchedule, ScheduleError};

pub(super) fn check(problems: &mut Problems, spec: &ServiceSpec) {
    match spec.mode {
        ServiceMode::Replicated { replicas } => at_most(problems, "mode.replicas", replicas),
        ServiceMode::ReplicatedJob { max_concurrent, total } => {
            for (field, number) in [("mode.max_concurrent", max_concurrent), ("mode.total", total)] {
                if number == 0 {
                    problems.add(field, "must be at least 1");
                }
                at_most(problems, field, number);
            }
        }
        ServiceMode::Global | ServiceMode::GlobalJob if spec.task.placement.max_per_node > 0 => {
            problems.add("task.placement.max_per_node", "does not apply to a global service, which has one task per node: remove it");
        }
        ServiceMode::Global | ServiceMode::GlobalJob => {}
    }
    if spec.settings.run_timeout.is_some() && !spec.mode.is_job() {
        problems.add("settings.run_timeout", "only the runs of a job can have a time limit: remove it, or make the service a job");
    }
    schedule(problems, spec);
}

fn at_most(problems: &mut Problems, field: &str, number: u64) {
    if number > limits::MAX_REPLICAS {
        problems.add(field, format!("{number} exceeds the maximum of {}", limits::MAX_REPLICAS));
    }
}

fn schedule(problems: &mut Problems, spec: &ServiceSpec) {
    let Some(schedule) = &spec.schedule else { return };
    if !spec.mode.is_job() {
        problems.add(
            "schedule",
            format!("only jobs can have a schedule, but this is a {} service: use replicated-job or global-job", spec.mode.as_str()),
        );
    }
    if let Err(error) = CronSchedule::new(schedule) {
        let field = match error {
            ScheduleError::Zone => "schedule.time_zone",
            ScheduleError::Cron(_) | ScheduleError::Long | ScheduleError::Never => "schedule.cron",
        };
        problems.add(field, error.to_string());
    }
}
