//! Releases: recording each change to a stack, planning the return from one that has failed, and the changes that
//! start from an earlier release or from another stack. The judge decides their results.
//!
//! A release is recorded in the log entry that changes its services, and is undone in one entry too.

mod compare;
mod jobs;
pub(crate) mod members;
pub mod promotion;
pub mod queue;
mod record;
pub(crate) mod retry;
pub mod rollback;
pub(crate) mod sign_on;
pub(crate) mod undo;
pub mod variables;

use cluster_state::View;
use cluster_types::release::{Origin, Release, ReleaseResult, ReleaseState, ReleaseStep, Traits};
use cluster_types::{Change, NamedStep};

use super::stack::Plan;
use crate::queries::releases::Stored;

pub use self::compare::compare;
pub use self::jobs::{check_no_job_is_stopped, check_no_migration_is_stopped, check_update_stops_no_migration, interrupted_job};
pub(crate) use self::record::removal;
pub use self::record::{id_of, of_deploy, record};

/// The description of a release that is about to be recorded.
#[derive(Debug, Clone, Default)]
pub struct NewRelease {
    /// What creates it.
    pub origin: Origin,
    /// The commit of the deployed files.
    pub commit: String,
    /// What the Compose files say beyond the specs.
    pub traits: Traits,
    /// Whether the user wants it to be undone if it fails.
    pub may_undo: bool,
}

/// The plan of a release, with what its user should know.
#[derive(Debug, Clone, Default)]
pub struct PlannedRelease {
    /// The changes.
    pub plan: Plan,
    /// The release to record.
    pub release: NewRelease,
    /// Explanations.
    pub notes: Vec<String>,
    /// Risks.
    pub warnings: Vec<String>,
}

/// Why a release cannot be planned.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Refusal {
    /// Whether the cause is that a stack or a release does not exist.
    pub is_missing: bool,
    /// What is wrong.
    pub what: String,
    /// What to do.
    pub hint: String,
}

impl Refusal {
    pub(crate) fn new(what: String, hint: String) -> Self {
        Self { is_missing: false, what, hint }
    }

    fn missing(what: String, stack: &str) -> Self {
        Self { is_missing: true, what, hint: format!("list the releases: cluster history -p {stack}") }
    }
}

/// Returns the change that sets the result of a release, unless another one has done so first.
pub(crate) fn decision((named, release): Stored<'_>, result: ReleaseResult) -> Change {
    Change::Named(named.id, NamedStep::Release(ReleaseStep::Decide { decided: release.decided, result }))
}

/// Returns the services whose number of replicas a release has changed.
fn rescaled_by(view: &View, release: &Release) -> Vec<String> {
    release.changed.keys().filter(|name| has_rescaled(view, release, name)).cloned().collect()
}

fn has_rescaled(view: &View, release: &Release, name: &str) -> bool {
    let Some(before) = release.changed.get(name).and_then(|changed| changed.before.as_ref()) else { return false };
    // The earlier spec may stem from an unproven release before this one, and a user may have scaled in between.
    let is_source = |other: &&Release| {
        other.number + 1 == release.number
            && matches!(other.result.state, ReleaseState::Superseded | ReleaseState::Failed)
            && other.changed.get(name).is_some_and(|changed| changed.before.as_ref() == Some(before))
    };
    match view.releases_of(&release.stack).map(|(_, other)| other).find(is_source) {
        Some(source) => has_rescaled(view, source, name),
        None => release.services.get(name).is_some_and(|new| before.mode != new.mode),
    }
}

#[cfg(test)]
pub(crate) mod tests;
