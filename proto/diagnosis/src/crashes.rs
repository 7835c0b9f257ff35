//! The definition of a crash loop. A service is in one if its containers have crashed three times in ten
//! minutes or in a row, and a restart has not helped. A replica leaves the loop by outlasting its crashes.

use std::time::Duration;

use cluster_types::outcome::CRASH_LOOP_FAILURES;
use cluster_types::{Cause, Task, TaskState};

use crate::snapshot::changed_at;
use crate::{ServiceFacts, Snapshot};

/// How long a crash or a failed update is remembered.
pub(crate) const MEMORY: Duration = Duration::from_secs(600);
/// How long a container must at least run to leave a loop.
pub(crate) const MIN_STABLE_TIME: Duration = Duration::from_secs(10);
/// How long after its return a dependency still explains crashes.
const DEPENDENCY_GRACE: Duration = Duration::from_secs(30);

/// What the recent crashes of a service amount to.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Crashes {
    pub(crate) is_loop: bool,
    /// Whether a dependency that has just returned explains them.
    pub(crate) is_excused: bool,
    /// How long a container must run to leave the loop.
    pub(crate) stable_time: Duration,
}

impl Crashes {
    pub(crate) fn of(snapshot: &Snapshot, service: &ServiceFacts) -> Self {
        let crashes: Vec<&Task> = service.tasks().filter(|task| is_recent_crash(snapshot, service, task)).collect();
        let restarted = || crashes.iter().filter(|task| task.failures > 0);
        let Some(in_a_row) = restarted().map(|task| task.failures as usize + 1).max() else { return Self::default() };
        let longest = restarted().filter_map(|task| Some(changed_at(task).since(task.life.ran?))).max().unwrap_or_default();
        let dependencies = service.spec().dependencies().filter_map(|name| snapshot.service(name));
        let returned = dependencies.filter_map(|other| snapshot.serving(other).map(changed_at).min()).max();
        Self {
            is_loop: crashes.len().max(in_a_row) >= CRASH_LOOP_FAILURES,
            is_excused: returned.is_some_and(|at| crashes.iter().all(|task| changed_at(task) <= at.plus(DEPENDENCY_GRACE))),
            stable_time: longest.saturating_mul(2).max(MIN_STABLE_TIME),
        }
    }
}

/// Returns whether a container with the current template has lately ended by its own fault. A program
/// may exit with 0 in order to be restarted, so that counts only if it happens again at once.
pub(crate) fn is_recent_crash(snapshot: &Snapshot, service: &ServiceFacts, task: &Task) -> bool {
    let has_crashed = match task.status.state {
        TaskState::Failed => task.status.cause() != Some(Cause::HostRestarted),
        TaskState::Complete => task.failures > 1 && !service.may_complete(),
        _ => false,
    };
    has_crashed
        && task.status.container.as_ref().is_some_and(|container| container.exit_code.is_some())
        && snapshot.now.since(changed_at(task)) < MEMORY
        && !service.outdated.contains(&task.spec_version)
}
