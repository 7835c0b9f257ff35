//! Services: the user's spec and the state that the cluster derives from it.
//!
//! The steps in `change.rs` define which component writes each field.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::{
    Author, Endpoint, JobStatus, Meta, Revision, ServiceId, ServiceSpec, Task, TaskState, Timestamp, UpdateState, UpdateStatus, Version,
};

/// A service.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Service {
    /// The object's version and timestamps.
    pub meta: Meta,
    /// The service's id.
    pub id: ServiceId,
    /// The desired configuration.
    pub spec: Arc<ServiceSpec>,
    /// The log index at which any part of `spec` last changed. Set by the state machine. Each task
    /// records the spec version from which it was created. A task with an older version need not be
    /// replaced if the task template and ports are the same in both versions.
    pub spec_version: Version,
    /// The revisions, with the current one last, up to `limits::REVISION_HISTORY`. Set by the state
    /// machine.
    pub history: Vec<Revision>,
    /// The author of the current spec. A writer sets it together with the spec, and the state
    /// machine copies it to the history.
    pub author: Author,
    /// The status of the last update. Written by the rollout.
    pub update: Option<UpdateStatus>,
    /// The allocated addresses and ports. Written by the allocator.
    pub endpoint: Endpoint,
    /// The job status, if the service is a job. Written by the orchestrator.
    pub job: Option<JobStatus>,
    /// The reasons that tasks cannot be scheduled. Written by the scheduler.
    #[serde(default)]
    pub unplaced: Vec<UnschedulableReason>,
    /// The verdict on the latest change, unless the service is updated as in Swarm. Written by the judge.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub judgment: Option<Box<crate::verdict::Judgment>>,
}

/// The reason that the tasks of one spec version cannot be scheduled. It is stored once on the
/// service instead of on each task.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct UnschedulableReason {
    /// The spec version.
    pub spec_version: Version,
    /// A human-readable explanation.
    pub reason: String,
    /// The cause that `reason` describes.
    pub cause: crate::Cause,
    /// The time since which this reason has applied.
    pub since: Timestamp,
}

impl Service {
    /// Creates a service that has not been added to the state yet.
    #[must_use]
    pub fn new(id: ServiceId, spec: ServiceSpec, author: Author) -> Self {
        Self {
            meta: Meta::default(),
            id,
            spec: Arc::new(spec),
            spec_version: Version::default(),
            history: Vec::new(),
            author,
            update: None,
            endpoint: Endpoint::default(),
            job: None,
            unplaced: Vec::new(),
            judgment: None,
        }
    }

    /// Returns the number of the revision that a spec version belongs to. For a version that is no
    /// longer in the history, returns the number of the oldest revision.
    #[must_use]
    pub fn revision_of(&self, version: Version) -> u64 {
        // Scaling raises a revision's spec version without creating a new revision, so we look for
        // the first revision at or above `version` instead of an exact match.
        self.history.iter().find(|revision| revision.spec_version >= version).map_or(0, |revision| revision.number)
    }

    /// Returns the judge's record, unless the judge has yet to see the latest change.
    #[must_use]
    pub fn current_judgment(&self) -> Option<&crate::verdict::Judgment> {
        let revision = self.history.last()?.number;
        self.judgment.as_deref().filter(|judgment| judgment.revision == revision)
    }

    /// Returns whether the service is a job whose current spec was restored without a run.
    #[must_use]
    pub fn is_restored_job(&self) -> bool {
        self.job.as_ref().is_some_and(|job| job.is_restored && job.cause >= self.spec_version.0)
    }

    /// Returns whether the canaries are waiting for the result of the leader's analysis.
    #[must_use]
    pub fn awaits_canary_analysis(&self) -> bool {
        let waits =
            |update: &UpdateStatus| update.state == UpdateState::Canary && update.target == self.spec_version && update.verdict.is_none();
        self.spec.update.judge.is_some() && self.update.as_ref().is_some_and(waits)
    }

    /// Returns whether the update cannot continue until a user promotes its canaries or ends a pause of their own.
    #[must_use]
    pub fn awaits_user(&self) -> bool {
        let waits = |update: &UpdateStatus| update.state.is_waiting_for_user() && update.fault.is_none();
        self.update.as_ref().is_some_and(waits) && !self.awaits_canary_analysis()
    }

    /// Returns whether the service accepts external traffic on every host, through an ingress port
    /// or a route.
    #[must_use]
    pub fn is_exposed(&self) -> bool {
        !self.endpoint.ports.is_empty() || !self.spec.routes.is_empty()
    }

    /// Returns why `task` cannot be scheduled, if the reason is shared by all tasks of its spec
    /// version.
    #[must_use]
    pub fn unschedulable_reason(&self, task: &Task) -> Option<&UnschedulableReason> {
        let waits = task.node.is_none() && task.should_run() && task.status.state < TaskState::Assigned;
        self.unplaced.iter().find(|unplaced| waits && unplaced.spec_version == task.spec_version)
    }

    /// Returns the spec version for the task that replaces the task `of`. While an update is
    /// waiting to be resumed or promoted, the replacement keeps the old task's version so that the
    /// rollout does not advance.
    #[must_use]
    pub fn replacement_version(&self, of: &Task) -> Version {
        let is_held = self.update.as_ref().is_some_and(|update| update.state.is_waiting_for_user());
        if is_held { of.spec_version } else { self.spec_version }
    }
}
