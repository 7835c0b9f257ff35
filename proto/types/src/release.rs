//! Releases: the numbered record of each change to a stack as a whole. A release has the specs of all
//! services, so that the stack can return to it, and the result, which only the leader decides.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::route::words;
use crate::{ContainerSpec, Lifecycle, NamedId, NetworkId, NetworkSpec, Payload, ServiceSpec, Timestamp, Version};

/// The number of releases that each stack keeps, unless the cluster has another setting.
pub const DEFAULT_KEPT_RELEASES: u32 = 10;
/// The largest value of that setting.
pub const MAX_KEPT_RELEASES: u32 = 100;

/// One release of a stack. The state machine fills in its specs, so a log entry does not repeat them.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Release {
    /// The stack's name.
    pub stack: String,
    /// The number within the stack, starting at 1.
    pub number: u64,
    /// What created the release.
    pub origin: Origin,
    /// The commit of the deployed files, or empty if it is unknown.
    pub commit: String,
    /// What the Compose files say beyond the specs.
    pub traits: Traits,
    /// Whether the managers undo the release if it fails.
    pub may_undo: bool,
    /// The background jobs that were running before the release, and that its undoing starts again.
    pub interrupted: BTreeSet<String>,
    /// The changed services that are no jobs, but whose earlier specs had run to completion.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub completed: BTreeSet<String>,
    /// The specs of all services of the stack, by name.
    pub services: BTreeMap<String, Arc<ServiceSpec>>,
    /// The services that the release created, changed or removed.
    pub changed: BTreeMap<String, ChangedService>,
    /// The networks that the specs refer to.
    pub networks: Vec<(NetworkId, NetworkSpec)>,
    /// The contents of the configs that the specs refer to, and that have been removed since.
    pub configs: Vec<KeptConfig>,
    /// The result so far.
    pub result: ReleaseResult,
    /// The log index at which the result last changed.
    pub decided: Version,
    /// The log index at which the stack's newest deploy was applied or began to wait. An older one that still waits has lost.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub newest_deploy: Option<Version>,
}

/// The command that created a release.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub enum Origin {
    /// A deploy of Compose files.
    #[default]
    Deploy,
    /// A rollback to the release with this number. Number 0 is the state before the first release.
    Rollback(u64),
    /// A promotion of the images of another stack's release.
    Promotion(String, u64),
    /// A change of these stored variables.
    Variables(Vec<String>),
}

/// The properties of a stack's services that their specs do not show.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Traits {
    /// The lifecycles of the jobs whose specs would suggest another one.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub lifecycles: BTreeMap<String, Lifecycle>,
    /// The environment variables whose values a plan may show.
    pub public_variables: BTreeSet<String>,
    /// What the last deploy of this release took from files that another machine may lack, if that is known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub inputs: Option<LocalInputs>,
}

impl Traits {
    /// Returns the names of the jobs that nothing waits for, and that may never exit.
    pub fn background_jobs(&self) -> impl Iterator<Item = &String> {
        self.lifecycles.iter().filter(|(_, lifecycle)| **lifecycle == Lifecycle::Background).map(|(name, _)| name)
    }

    /// Returns whether a service is one of those.
    #[must_use]
    pub fn is_background(&self, name: &str) -> bool {
        self.lifecycles.get(name) == Some(&Lifecycle::Background)
    }
}

/// The settings that a deploy took from environment files, without their values. Paths are relative to the project.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LocalInputs {
    /// The Compose files, if `COMPOSE_FILE` selected them for this release or an earlier one.
    pub compose_files: BTreeSet<String>,
    /// The variables that each file, such as `.env`, supplied for interpolation.
    pub interpolated: BTreeMap<String, BTreeSet<String>>,
    /// The variables that each `env_file` gave to services.
    pub env_files: BTreeMap<String, BTreeSet<String>>,
}

/// A service that a release has changed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ChangedService {
    /// The spec to which an undoing returns, or `None` if the release created the service.
    pub before: Option<Arc<ServiceSpec>>,
    /// The log index of the change.
    pub since: Version,
}

/// One version of a removed config.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct KeptConfig {
    /// The ID that the config had.
    pub object: NamedId,
    /// The version number.
    pub number: u64,
    /// Whether the content is a template.
    pub is_template: bool,
    /// The content.
    pub data: Payload,
}

/// The state of a release, with its explanation.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ReleaseResult {
    /// The state.
    pub state: ReleaseState,
    /// The service that failed, if any.
    pub service: String,
    /// Why the release has not succeeded.
    pub reason: String,
    /// What was not undone, in complete sentences.
    pub notes: Vec<String>,
    /// The services that the undoing changed, and the log index after which it did so.
    pub returned: (BTreeSet<String>, Version),
    /// The last output of the container that showed the failure.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub output: String,
    /// Whether the release had succeeded before it failed, so that no command has reported the failure.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub had_succeeded: bool,
    /// While the release is in progress for the second time, the log index after which its services got its specs again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retried: Option<Version>,
}

/// The state of a release.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub enum ReleaseState {
    /// Its services are starting or being updated.
    #[default]
    InProgress,
    /// All services that it changed serve. Their probation can still undo it.
    Succeeded,
    /// It failed and is still in effect. It succeeds if its services recover.
    Failed,
    /// It failed, and its services are returning to their earlier specs.
    Undoing,
    /// It failed, and its services have returned.
    Undone,
    /// It failed, and some of its services could not return.
    UndoFailed,
    /// Another change replaced it before it had a result.
    Superseded,
}

/// The result of a release as users see it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReleaseOutcome {
    /// The managers are still starting it, or are returning from it.
    InProgress,
    /// It serves, or has served until the next release.
    Succeeded,
    /// It is not in effect, because it failed or was replaced before it served.
    Undone,
    /// It does not work, and a user must act.
    Failed,
}

words!(ReleaseOutcome, "state": InProgress = "in progress", Succeeded = "succeeded", Undone = "undone", Failed = "failed");

impl ReleaseState {
    /// Returns what users see.
    #[must_use]
    pub fn outcome(self) -> ReleaseOutcome {
        match self {
            Self::InProgress | Self::Undoing => ReleaseOutcome::InProgress,
            Self::Succeeded => ReleaseOutcome::Succeeded,
            Self::Undone | Self::Superseded => ReleaseOutcome::Undone,
            Self::Failed | Self::UndoFailed => ReleaseOutcome::Failed,
        }
    }

    /// Returns whether the managers are still working on the release.
    #[must_use]
    pub fn is_open(self) -> bool {
        matches!(self, Self::InProgress | Self::Undoing)
    }

    /// Returns whether the services have been given their earlier specs again.
    #[must_use]
    pub fn is_reverted(self) -> bool {
        matches!(self, Self::Undoing | Self::Undone)
    }

    /// Returns whether the services have been given their earlier specs again, whether or not those work.
    #[must_use]
    pub fn has_returned(self) -> bool {
        self.is_reverted() || self == Self::UndoFailed
    }

    /// Returns the position of the release that a stack runs, given the states of all of its releases.
    #[must_use]
    pub fn position_in_effect(states: &[Self]) -> Option<usize> {
        (0..states.len()).rfind(|&position| match states[position] {
            Self::Superseded => position + 1 == states.len(),
            state => !state.has_returned(),
        })
    }
}

/// A change to a release.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub enum ReleaseStep {
    /// Remembers the stack's specs, before the same log entry changes them.
    Begin,
    /// Records the stack's specs after those changes. For the named services, the earlier spec is taken
    /// from the release `previous`, because they never became healthy in that release.
    Record {
        /// The previous release and those services.
        previous: Option<(NamedId, BTreeSet<String>)>,
    },
    /// Sets the result. Rejected if the result has changed since the log index `decided`.
    Decide {
        /// The value of [`Release::decided`] on which the result is based.
        decided: Version,
        /// The new result.
        result: ReleaseResult,
    },
    /// Copies the versions of a config that the release refers to, before that config is removed.
    Keep(NamedId),
    /// Replaces [`Traits::inputs`], after a deploy that has changed no service.
    Inputs(LocalInputs),
    /// Sets [`Release::newest_deploy`] to the index of the log entry.
    Queue,
}

impl Release {
    /// Returns the object name, by which the releases of a stack sort in the order of their numbers.
    #[must_use]
    pub fn object_name(stack: &str, number: u64) -> String {
        format!("{stack}#{number:010}")
    }

    /// Returns whether the release is a rollback or has been undone, so that a plain rollback has nothing to do.
    #[must_use]
    pub fn is_rolled_back(&self) -> bool {
        self.result.state.is_reverted() || matches!(self.origin, Origin::Rollback(_))
    }

    /// Returns all specs that the release holds.
    pub fn specs(&self) -> impl Iterator<Item = &Arc<ServiceSpec>> {
        self.services.values().chain(self.changed.values().filter_map(|changed| changed.before.as_ref()))
    }

    /// Returns the specs that the stack had before the release.
    #[must_use]
    pub fn earlier_services(&self) -> BTreeMap<String, Arc<ServiceSpec>> {
        let unchanged = self.services.iter().filter(|(name, _)| !self.changed.contains_key(*name));
        let changed = self.changed.iter().filter_map(|(name, changed)| Some((name, changed.before.as_ref()?)));
        unchanged.chain(changed).map(|(name, spec)| (name.clone(), Arc::clone(spec))).collect()
    }
}

impl std::fmt::Display for Origin {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Deploy => f.write_str("deploy"),
            Self::Rollback(0) => f.write_str("rollback to the state before release 1"),
            Self::Rollback(number) => write!(f, "rollback to {number}"),
            Self::Promotion(stack, number) => write!(f, "promotion of {stack} {number}"),
            Self::Variables(names) if names.len() > 3 => write!(f, "change of {} variables", names.len()),
            Self::Variables(names) => write!(f, "change of {}", names.join(", ")),
        }
    }
}

impl ServiceSpec {
    /// Returns whether two specs belong to different releases. Scaling, a restart and a new version of a
    /// secret or config leave the release as it is.
    #[must_use]
    pub fn is_other_release(&self, other: &Self) -> bool {
        let container = ContainerSpec { values: self.task.container.values.clone(), ..other.task.container.clone() };
        (&container, &other.routes, &other.ports) != (&self.task.container, &self.routes, &self.ports)
    }
}

/// The record of a preview: a temporary stack that the leader removes with its data when it expires. The
/// object has the stack's name.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Preview {
    /// The project of which the stack is a preview.
    pub project: String,
    /// The time at which the stack is removed.
    pub expires: Timestamp,
    /// Whether the removal has begun. It cannot be stopped, because some of the data may be gone.
    pub is_closing: bool,
}

impl Preview {
    /// Returns the stack name under which the variables for all previews of a project are stored.
    #[must_use]
    pub fn variables_of(project: &str) -> String {
        format!("{project}-previews")
    }

    /// Returns whether a stack name is reserved for the variables of a project's previews.
    #[must_use]
    pub fn is_for_variables(stack: &str) -> bool {
        stack.ends_with(&Self::variables_of(""))
    }
}
