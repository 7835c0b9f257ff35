//! Validates a service's update and rollback settings: durations, ratios and failure actions.

use std::time::Duration;

use cluster_types::{FailureAction, Ratio, ServiceSpec, UpdateConfig, limits};

use super::{Problems, duration};

/// The minimum progress deadline. A shorter deadline would expire before any task could start.
const MIN_PROGRESS_DEADLINE: Duration = Duration::from_secs(1);

pub(super) fn check(problems: &mut Problems, spec: &ServiceSpec) {
    problems.within("update", |problems| config(problems, &spec.update));
    problems.within("rollback", |problems| {
        config(problems, &spec.rollback);
        rollback(problems, &spec.rollback);
    });
    if spec.routes.is_empty() && (spec.update.judge.is_some() || spec.update.canary_share.is_some()) {
        problems.add(
            "update.judge",
            "canary analysis and traffic shares need a route, and the service has \
         none: add a route, or remove --analyze and the canary share",
        );
    }
    if spec.mode.is_job() && spec.update.canary > 0 {
        problems.add("update.canary", "does not apply to a job, which has no rolling updates: remove it");
    }
}

fn config(problems: &mut Problems, config: &UpdateConfig) {
    duration(problems, "delay", config.delay);
    duration(problems, "monitor", config.monitor);
    duration(problems, "judge", config.judge.unwrap_or_default());
    if config.canary_share > Some(Ratio(1000)) || (config.canary == 0 && (config.judge.is_some() || config.canary_share.is_some())) {
        problems.add("canary", "canary analysis and traffic shares need at least 1 canary, and a share cannot exceed 100%");
    }
    duration(problems, "progress_deadline", config.progress_deadline);
    if config.progress_deadline < MIN_PROGRESS_DEADLINE {
        problems.add("progress_deadline", "must be at least 1 s (the default is 600 s)");
    }
    let Ratio(share) = config.max_failure_ratio;
    if share > 1000 {
        problems.add("max_failure_ratio", format!("{} is not a valid ratio: must be from 0 to 1", config.max_failure_ratio));
    }
    for (field, count) in [("parallelism", config.parallelism), ("canary", config.canary)] {
        if count > limits::MAX_REPLICAS {
            problems.add(field, format!("{count} exceeds the maximum of {} replicas", limits::MAX_REPLICAS));
        }
    }
}

fn rollback(problems: &mut Problems, config: &UpdateConfig) {
    if config.failure_action == FailureAction::Rollback {
        problems.add("failure_action", "cannot be `rollback`, because a rollback is never rolled back: use `pause` or `continue`");
    }
    if config.canary > 0 {
        problems.add("canary", "does not apply to a rollback, which never waits for promotion: remove it");
    }
}
