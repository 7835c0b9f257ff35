//! Rolling updates: their configuration and status, and the revision history of a service.
//!
//! The defaults are the same as in Swarm. Progress deadlines and canaries are extensions.
//! `cluster-decide` implements the behavior.

use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::{Timestamp, Version};

/// The order in which an update replaces a task.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum UpdateOrder {
    /// The old task stops, then the new one starts.
    #[default]
    StopFirst,
    /// The new task starts, then the old one stops.
    StartFirst,
}

/// The action to take when an update exceeds its allowed failures.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum FailureAction {
    /// Pauses the update.
    #[default]
    Pause,
    /// Continues the update.
    Continue,
    /// Rolls the service back to its previous spec. A failing rollback is paused instead.
    Rollback,
}

/// A ratio in thousandths, from 0 to 1000.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Ratio(pub u32);

impl Ratio {
    /// Returns whether `part / whole` is greater than this ratio.
    #[must_use]
    pub fn is_exceeded(self, part: u64, whole: u64) -> bool {
        u128::from(part) * 1000 > u128::from(whole) * u128::from(self.0)
    }
}

impl fmt::Display for Ratio {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", f64::from(self.0) / 1000.0)
    }
}

/// The configuration of a rolling update or rollback.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct UpdateConfig {
    /// The number of slots to replace at the same time, or 0 for all.
    pub parallelism: u64,
    /// Pause between two batches.
    pub delay: Duration,
    /// Order within a slot.
    pub order: UpdateOrder,
    /// The monitor period. A new task that exits within this time after it starts counts as failed.
    /// Swarm's default is 5 s.
    pub monitor: Duration,
    /// The action to take after too many failures.
    pub failure_action: FailureAction,
    /// The tolerated failures, as a fraction of the slots that the update replaces.
    pub max_failure_ratio: Ratio,
    /// The time without progress after which the update fails. The default in Kubernetes is 10
    /// minutes.
    pub progress_deadline: Duration,
    /// The number of slots to update before waiting for promotion, or 0 to not wait.
    pub canary: u64,
    /// The share of the clients of the service's HTTP routes that is sent to the canaries. If
    /// absent, a canary gets the same share as any other replica.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub canary_share: Option<Ratio>,
    /// The duration of the canary analysis. The analysis compares the responses of the canaries
    /// with the responses of the other replicas, and then promotes the update or rolls it back.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub judge: Option<Duration>,
}

impl UpdateConfig {
    /// Returns this configuration with the canary settings of `other`.
    #[must_use]
    pub fn with_canaries_of(self, other: Self) -> Self {
        Self { canary: other.canary, canary_share: other.canary_share, judge: other.judge, ..self }
    }
}

impl Default for UpdateConfig {
    fn default() -> Self {
        Self {
            parallelism: 1,
            delay: Duration::ZERO,
            order: UpdateOrder::StopFirst,
            monitor: Duration::from_secs(5),
            failure_action: FailureAction::Pause,
            max_failure_ratio: Ratio(0),
            progress_deadline: Duration::from_secs(600),
            canary: 0,
            canary_share: None,
            judge: None,
        }
    }
}

/// The status of an update. Written by the rollout, and by users who pause, resume or promote it.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct UpdateStatus {
    /// The current state.
    pub state: UpdateState,
    /// The spec version that is being rolled out.
    pub target: Version,
    /// The start time.
    pub started: Timestamp,
    /// The completion time.
    pub completed: Option<Timestamp>,
    /// The earliest start of the next batch, which implements the delay between batches.
    pub not_before: Option<Timestamp>,
    /// A human-readable description of the status. Set it with [`Self::describe`].
    pub message: String,
    /// The end of the message that does not merely repeat the state, with its leading punctuation.
    pub addition: String,
    /// Whether the message says why old tasks stop first.
    pub has_order_note: bool,
    /// The number of slots that the update replaces, which is the denominator of the failure ratio.
    #[serde(default)]
    pub places: u64,
    /// The number of new tasks that failed within the monitor period.
    #[serde(default)]
    pub failed: u64,
    /// The time of the last progress, from which the progress deadline is measured.
    #[serde(default)]
    pub progressed: Timestamp,
    /// Whether the canaries were promoted.
    #[serde(default)]
    pub promoted: bool,
    /// The last spec version that was fully rolled out before this update. A rollback returns to
    /// this version. A task belongs to this update if its spec version is newer than `base` and its
    /// task template matches the template of `target`.
    #[serde(default)]
    pub base: Version,
    /// If set, this configuration is used instead of the spec's `update` settings. For a rollback,
    /// it holds the `rollback` settings of the spec that is being rolled back.
    #[serde(default)]
    pub config: Option<UpdateConfig>,
    /// The log index up to which task exits have been counted. It prevents double counting, even
    /// across leader changes.
    #[serde(default)]
    pub counted: Version,
    /// The log index at which the update started or was last resumed. Failures up to this index are
    /// ignored.
    #[serde(default)]
    pub forgiven: Version,
    /// The time at which the update missed its progress deadline but was allowed to continue. The
    /// update no longer waits for tasks that are older than this time and are not running.
    #[serde(default)]
    pub given_up: Timestamp,
    /// The log index at which a user last paused, resumed or promoted the update. The state machine
    /// sets this field, and rejects any status that was computed before that user action.
    #[serde(default)]
    pub last_action: Version,
    /// Whether the new tasks of the first batch have been shown to keep running. Until then, no
    /// other slot is updated.
    #[serde(default)]
    pub proven: bool,
    /// The result of the canary analysis, including the measurements.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub verdict: Option<String>,
    /// Whether a new task has answered its probe. Until then, requests wait even if no old task is left.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_answered: bool,
    /// Why the update cannot continue. The judge then pauses it or returns to an earlier spec.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fault: Option<Box<crate::verdict::Fault>>,
}

impl UpdateStatus {
    /// Sets the message to words that repeat the state, such as `update paused`, and what follows them.
    pub fn describe(&mut self, state: &str, addition: &str) {
        (self.message, self.addition, self.has_order_note) = (format!("{state}{addition}"), addition.to_owned(), false);
    }

    /// Returns the message without the part that repeats the state. For example, `update paused: why` becomes `why`.
    #[must_use]
    pub fn detail(&self) -> &str {
        self.addition.trim_start_matches([':', ',', ';', ' '])
    }
}

/// Why an update is paused or was undone.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum UpdateCause {
    /// A user asked for it.
    User,
    /// Too many new tasks failed, or did not start in time.
    Failure,
    /// The canaries failed their analysis.
    Analysis,
}

crate::route::words!(UpdateCause, "cause": User = "user", Failure = "failure", Analysis = "canary-analysis");

impl crate::Service {
    /// Returns why the last update is paused or was undone. It follows from the stored counters and the history.
    #[must_use]
    pub fn update_cause(&self) -> Option<UpdateCause> {
        let update = self.update.as_ref()?;
        let config = update.config.unwrap_or(self.spec.update);
        let is_exceeded =
            config.failure_action != FailureAction::Continue && config.max_failure_ratio.is_exceeded(update.failed, update.places);
        let has_failed = is_exceeded || update.fault.is_some();
        let rollback = self.history.iter().rfind(|revision| revision.restores.is_some());
        match (update.state, rollback.map(|revision| revision.author.by.as_str())) {
            (UpdateState::Updating | UpdateState::Canary | UpdateState::Completed, _) => None,
            (UpdateState::Paused | UpdateState::RollbackPaused, _) => {
                Some(if has_failed { UpdateCause::Failure } else { UpdateCause::User })
            }
            (_, Some(Author::ROLLOUT)) => Some(UpdateCause::Failure),
            (_, Some(Author::CANARY_ANALYSIS)) => Some(UpdateCause::Analysis),
            (UpdateState::RollbackStarted | UpdateState::RollbackCompleted, _) => Some(UpdateCause::User),
        }
    }
}

/// The state of an update. These are Swarm's states, plus one for canaries.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum UpdateState {
    /// Tasks are being replaced.
    #[default]
    Updating,
    /// The canaries are running, and the update is waiting for promotion.
    Canary,
    /// The update was paused by its failure action or by a user.
    Paused,
    /// All tasks use the new spec.
    Completed,
    /// Tasks are being replaced with tasks of an earlier spec.
    RollbackStarted,
    /// The rollback is paused.
    RollbackPaused,
    /// All tasks use the earlier spec.
    RollbackCompleted,
}

impl UpdateState {
    /// Returns the name shown to users, as in Docker's `UpdateStatus.State`.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Updating => "updating",
            Self::Canary => "canary",
            Self::Paused => "paused",
            Self::Completed => "completed",
            Self::RollbackStarted => "rollback_started",
            Self::RollbackPaused => "rollback_paused",
            Self::RollbackCompleted => "rollback_completed",
        }
    }

    /// Returns whether this is a rollback state.
    #[must_use]
    pub fn is_rollback(self) -> bool {
        matches!(self, Self::RollbackStarted | Self::RollbackPaused | Self::RollbackCompleted)
    }

    /// Returns whether the update or rollback has completed.
    #[must_use]
    pub fn is_completed(self) -> bool {
        matches!(self, Self::Completed | Self::RollbackCompleted)
    }

    /// Returns whether the update is waiting for a user to resume or promote it.
    #[must_use]
    pub fn is_waiting_for_user(self) -> bool {
        matches!(self, Self::Paused | Self::Canary | Self::RollbackPaused)
    }

    /// Returns whether tasks are currently being replaced.
    #[must_use]
    pub fn is_running(self) -> bool {
        matches!(self, Self::Updating | Self::RollbackStarted)
    }
}

/// An action that a user takes on an update in progress.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum RolloutAction {
    /// Pauses the update.
    Pause,
    /// Resumes the update and ignores the failures so far.
    Resume,
    /// Accepts the canaries and updates the remaining slots.
    Promote,
}

/// The author and message of a change, as recorded in the history.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Author {
    /// The author, such as `operator` or `rollout`.
    pub by: String,
    /// The message from `--message`, or empty if none was given.
    pub message: String,
}

/// One entry in a service's spec history. Scaling does not create a revision.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Revision {
    /// The revision number within the service, starting at 1.
    pub number: u64,
    /// The spec version. The state keeps the spec as long as it is in the history.
    pub spec_version: Version,
    /// The time at which the revision was created.
    pub at: Timestamp,
    /// The author and message of the change.
    pub author: Author,
    /// For a rollback, the number of the revision that it restores.
    pub restores: Option<u64>,
    /// The last scaling of this revision, if any.
    #[serde(default)]
    pub scaled: Option<Scaling>,
}

impl Author {
    /// The author of the rollback of a failed update.
    pub const ROLLOUT: &str = "rollout";
    /// The author of the rollback after a failed canary analysis.
    pub const CANARY_ANALYSIS: &str = "judge";
    /// The author of the rollback of a service because another one of its release has failed.
    pub const RELEASE: &str = "release";

    /// Returns whether the cluster made the change in order to undo a failed update.
    #[must_use]
    pub fn is_automatic_rollback(&self) -> bool {
        [Self::ROLLOUT, Self::CANARY_ANALYSIS].contains(&self.by.as_str())
    }
}

/// A change to the number of tasks that leaves the rest of the spec unchanged.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Scaling {
    /// The new number of tasks.
    pub tasks: u64,
    /// The time of the change.
    pub at: Timestamp,
    /// The author and message of the change.
    pub author: Author,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_ratio_is_exceeded_only_by_a_strictly_greater_fraction() {
        assert!(!Ratio(250).is_exceeded(1, 4));
        assert!(Ratio(250).is_exceeded(2, 4));
        assert!(Ratio(0).is_exceeded(1, 100_000));
        assert!(!Ratio(0).is_exceeded(0, 0));
        assert_eq!(Ratio(250).to_string(), "0.25");
    }

    #[test]
    fn the_detail_of_a_message_leaves_the_state_out() {
        let mut status = UpdateStatus::default();
        status.describe("update paused", ": web.1 failed");
        assert_eq!((status.message.as_str(), status.detail()), ("update paused: web.1 failed", "web.1 failed"));
    }
}
