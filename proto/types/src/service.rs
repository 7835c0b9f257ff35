//! A service: what users want of it, and what the cluster made of that. Who writes which field is said by the steps in `change.rs`.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::{
    Author, Endpoint, JobStatus, Meta, Revision, ServiceId, ServiceSpec, Task, TaskState, Timestamp, UpdateState, UpdateStatus, Version,
};

/// A service.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Service {
    /// Version and times.
    pub meta: Meta,
    /// Its id.
    pub id: ServiceId,
    /// What users want.
    pub spec: Arc<ServiceSpec>,
    /// Log index at which `spec` last became another, in whatever part. Tasks name the one they were made from; a task whose spec has the
    /// same task template and ports as the current one need not be replaced. Set by apply.
    pub spec_version: Version,
    /// The specs that it has had, the current one last; at most `limits::REVISIONS`. Set by apply.
    pub history: Vec<Revision>,
    /// Who wrote the current spec. A writer sets it along with the spec; apply takes it into the history.
    pub author: Author,
    /// How the last update goes. Written by the rollout.
    pub update: Option<UpdateStatus>,
    /// What it was given: addresses and ports. Written by allocate.
    pub endpoint: Endpoint,
    /// How its runs go, when it is a job. Written by the orchestrator.
    pub job: Option<JobStatus>,
    /// Why tasks of it find no node. Written by the scheduler.
    #[serde(default)]
    pub unplaced: Vec<Unplaced>,
}

/// Why the tasks of one spec of a service find no node: said once for all of them, however many they are.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Unplaced {
    /// That spec.
    pub spec_version: Version,
    /// For people.
    pub reason: String,
    /// Since when that is the reason.
    pub since: Timestamp,
}

impl Service {
    /// One that has been asked for and is not in the state yet.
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
        }
    }

    /// The number of the revision that a spec version belongs to; that of the oldest for one that is forgotten.
    #[must_use]
    pub fn revision_of(&self, version: Version) -> u64 {
        // A revision names the last version that it was scaled to.
        self.history.iter().find(|revision| revision.spec_version >= version).map_or(0, |revision| revision.number)
    }

    /// Whether its canaries wait for the leader's verdict.
    #[must_use]
    pub fn awaits_verdict(&self) -> bool {
        let waits =
            |update: &UpdateStatus| update.state == UpdateState::Canary && update.target == self.spec_version && update.verdict.is_none();
        self.spec.update.judge.is_some() && self.update.as_ref().is_some_and(waits)
    }

    /// Whether every host lets the world in to it: through a port, or a route.
    #[must_use]
    pub fn faces_world(&self) -> bool {
        !self.endpoint.ports.is_empty() || !self.spec.routes.is_empty()
    }

    /// Why a task of it finds no node, when that is the reason of all that are like it.
    #[must_use]
    pub fn why_unplaced(&self, task: &Task) -> Option<&Unplaced> {
        let waits = task.node.is_none() && task.is_wanted() && task.status.state < TaskState::Assigned;
        self.unplaced.iter().find(|unplaced| waits && unplaced.spec_version == task.spec_version)
    }

    /// The spec of a successor in the place of a task. While an update waits for a user, nothing else brings its spec further.
    #[must_use]
    pub fn successor_version(&self, of: &Task) -> Version {
        let is_held = self.update.as_ref().is_some_and(|update| update.state.is_held());
        if is_held { of.spec_version } else { self.spec_version }
    }
}
