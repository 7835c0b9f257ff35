//! Changes to the replicated state, which are the contents of Raft log entries.
//!
//! `cluster-state` applies them deterministically on every manager. A change whose precondition
//! does not hold is rejected and has no effect; rejection is a normal outcome, not an error. Each
//! writer of a field has its own kind of step, so a node's status report does not conflict with a
//! manager's change to the same task's desired state.

use serde::{Deserialize, Serialize};

use crate::{
    Author, BlockOwner, ContainerStatus, DesiredState, Endpoint, GenericGrant, JobStatus, NamedId, NetworkId, NodeDescription, NodeId,
    NodeNetwork, NodeStatus, Object, ObjectKey, Payload, RaftMember, RequestId, RolloutAction, ServiceId, TaskAddress, TaskId, TaskStatus,
    TaskVolumes, Timestamp, UnschedulableReason, UpdateStatus, Version, VolumeStep,
};

/// One entry of the Raft log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Entry {
    /// The idempotency key. The entry is applied once, even if it is proposed several times.
    pub request: RequestId,
    /// The time on the proposer's clock. Applying the entry uses no other time source.
    pub at: Timestamp,
    /// How a rejected change affects the other changes.
    pub mode: EntryMode,
    /// The changes, in order.
    pub changes: Vec<Change>,
}

/// Determines how a rejected change affects the rest of its entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum EntryMode {
    /// Applies all changes or none. Used for user requests.
    Atomic,
    /// Applies each change independently. Used for the leader's plans and for status reports, where
    /// a rejected change is harmless because it is computed again later.
    Each,
}

/// One change to the replicated state.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub enum Change {
    /// Creates an object. Rejected if its id, or a service's name, is already in use.
    Create(Object),
    /// Replaces an object, provided that it is still at version `expect`. A service may be at a
    /// later version, as long as its spec has not changed since `expect`. For services and nodes,
    /// only the spec is replaced. The cluster object is replaced as a whole. Tasks change only
    /// through steps, and a service's name never changes.
    Update {
        /// The new content.
        object: Object,
        /// The version that the writer read.
        expect: Version,
    },
    /// Removes an object. Removing a service does not remove its tasks; the leader does that
    /// afterwards.
    Remove {
        /// The object to remove.
        key: ObjectKey,
        /// The version that the writer read, or `None` to remove the object unconditionally.
        expect: Option<Version>,
    },
    /// Changes one field of a task.
    Task(TaskId, TaskStep),
    /// Changes one field of a node.
    Node(NodeId, NodeStep),
    /// Changes one field of a service.
    Service(ServiceId, ServiceStep),
    /// Changes one field of a network.
    Network(NetworkId, NetworkStep),
    /// Changes one part of a named object.
    Named(NamedId, NamedStep),
}

/// A change to one field of a task.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[expect(clippy::large_enum_variant, reason = "the largest step, a report, is also the most frequent")]
pub enum TaskStep {
    /// Assigns the task to a node: sets the node, addresses and generic resources, and the state
    /// `Assigned`. Rejected if the task is already assigned or is being shut down, the node no
    /// longer exists, an address is in use or outside the node's blocks, or one of the task's
    /// volumes is on another node. A task of a global service is bound to its node from state `New`
    /// and can be assigned only to that node.
    Assign(NodeId, Vec<TaskAddress>, GenericGrant),
    /// Records why a task that is bound to one node, directly or through its volumes, cannot run
    /// there, and sets the state `Pending`. Rejected if the task is already assigned. For tasks
    /// that are not bound to a node, the reason is recorded on the service instead; see
    /// [`ServiceStep::Unplaced`].
    Explain(crate::Obstacle),
    /// Advances the desired state and clears `not_before`. Rejected if the desired state would move
    /// backward.
    Desire(DesiredState),
    /// Ends the restart delay: clears `not_before` and sets the desired state `Running`. Rejected
    /// if the task is being shut down.
    Due,
    /// Records a status from the task's node, in state `Accepted` or later. Rejected if the task is
    /// not assigned to that node, the state would move backward, or the task has already reached a
    /// different terminal state.
    Report(NodeId, TaskStatus),
    /// Sets the state `Orphaned`, because the task's node has been down for too long.
    Orphan,
    /// Marks the task to be moved to another node by a rebalance, or clears that mark. Marking is
    /// rejected if the task is being shut down.
    Relocate(bool),
    /// Sets the task's volumes before it is assigned. Rejected if the task is already assigned or a
    /// volume does not exist.
    Volumes(TaskVolumes),
    /// Sets the task's network parent, which is the task whose network namespace it will share.
    /// This step precedes the assignment to the parent's node, and is rejected if the task is
    /// already assigned.
    NetworkParent(TaskId),
}

/// A change to one field of a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum NodeStep {
    /// Records the agent's description of its host.
    Describe(NodeDescription),
    /// Records that the node connected, disconnected or is down.
    Status(NodeStatus),
    /// Sets or clears the node's Raft membership.
    Seat(Option<RaftMember>),
    /// Sets the node's overlay number. Rejected if the node already has one or another node has
    /// this number.
    Number(u16),
    /// Records the network status that the agent reported.
    Network(NodeNetwork),
    /// Records the node's volume directories that belong to no volume.
    FoundVolumes(std::collections::BTreeSet<String>),
}

/// A change to one field of a service.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub enum ServiceStep {
    /// Sets the update status. Rejected if the spec version that the update targets is no longer
    /// the service's current one.
    Update(UpdateStatus),
    /// Sets the allocated virtual IPs and ports. Rejected if another service has one of them, or an
    /// address is outside the blocks reserved for services.
    Endpoint(Endpoint),
    /// Restores an earlier spec from the history as a new revision, and starts a rollback. Rejected
    /// if the current spec is no longer `from`, or `to` is not in the history. Only log entries from before
    /// format 28 have it, and it cannot be converted without the state.
    RollBack {
        /// The spec version to roll back from.
        from: Version,
        /// The spec version to restore.
        to: Version,
        /// The author and message of the change.
        author: Author,
    },
    /// Pauses, resumes or promotes the update to the given spec version. Rejected if the current
    /// update has another target or its state does not allow the action.
    Control(Version, RolloutAction),
    /// Sets the job status. Rejected if the run number would decrease.
    Job(JobStatus),
    /// Records why tasks cannot be scheduled, for each spec version that has pending tasks.
    Unplaced(Vec<UnschedulableReason>),
    /// Stores the judge's record. Rejected if a spec that it refers to is no longer kept.
    Judged(Box<crate::verdict::Judgment>),
    /// Switches the service to another version of a secret or config, as a new revision. Rejected
    /// if the service does not use that object or the version no longer exists.
    Renew {
        /// The secret or config.
        object: NamedId,
        /// The version number.
        number: u64,
        /// The author and message of the change.
        author: Author,
    },
    /// Records the result of a canary analysis. Rejected if the canaries of the update to `target`
    /// are no longer waiting for promotion.
    Judge {
        /// The spec version of the update.
        target: Version,
        /// A description of the result, including the measurements.
        verdict: String,
        /// Whether the canaries are promoted.
        promotes: bool,
    },
    /// Marks the spec that the same log entry has written as the return to an earlier one. Rejected if
    /// that entry has not written the spec.
    Restored {
        /// Whether the tasks are replaced with the rollback settings, and without an analysis.
        is_undo: bool,
        /// Whether a job runs. Otherwise it counts as complete.
        runs: bool,
        /// The number of the revision that it returns to, if a user or the judge has chosen one.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        revision: Option<u64>,
    },
}

/// A change to one field of a network.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum NetworkStep {
    /// Assigns an address block to an owner. Rejected if the block already has an owner or does not
    /// exist. If the owner is a node, the step is also rejected if that node no longer exists or
    /// has reached its lease limit.
    Claim(u32, BlockOwner),
    /// Frees an address block. Rejected while one of its addresses is in use or it is leased to an
    /// existing node.
    Release(u32),
    /// Ends a node's lease of an address block. Does nothing if the node has no such lease.
    TakeBack(NodeId, u64),
    /// Replaces all DNS names in the address blocks leased to a node. Names whose addresses are
    /// outside those blocks are ignored.
    Names(NodeId, crate::LeasedNames),
}

/// A change to one part of a named object.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum NamedStep {
    /// Adds a version to a secret or config, and deletes versions that are no longer used. Rejected
    /// if `number` is not the next version number.
    Write {
        /// The latest version number plus one.
        number: u64,
        /// The author and message of the change.
        author: Author,
        /// The content.
        data: Payload,
    },
    /// Records which node stores a volume's data. Rejected if the data is already on another node
    /// that still exists.
    Place(NodeId),
    /// Advances a move or a restore of a volume, or records what its node has. Rejected if the step
    /// is invalid or a task still uses the data that must move.
    Move(VolumeStep),
    /// Changes the record of a backup repository.
    Repository(crate::backup::RepositoryStep),
    /// Changes a release.
    Release(crate::release::ReleaseStep),
    /// Records the image with which the named service has last run on a volume.
    Written(String, crate::verdict::Writer),
}

/// The reason that a change was not applied.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Rejection {
    /// The id is already in use.
    #[error("{0} already exists")]
    Exists(ObjectKey),
    /// The name is already in use.
    #[error("the name `{name}` is taken by {holder}")]
    NameTaken {
        /// The name.
        name: String,
        /// The object that has the name.
        holder: ObjectKey,
    },
    /// There is no such object.
    #[error("{0} does not exist")]
    Missing(ObjectKey),
    /// The object was modified concurrently.
    #[error("{key} is at version {found}, not {expected}: it was modified concurrently", found = found.0, expected = expected.0)]
    Conflict {
        /// The object.
        key: ObjectKey,
        /// The version that the writer read.
        expected: Version,
        /// The current version.
        found: Version,
    },
    /// The step would move a state backward, or its precondition does not hold.
    #[error("{key}: {reason}")]
    Refused {
        /// The object.
        key: ObjectKey,
        /// A description of the problem.
        reason: String,
    },
    /// Another change of an atomic entry was rejected.
    #[error("not applied because another change in the same request was rejected")]
    Aborted,
}

impl Change {
    /// Returns the key of the object that this change affects.
    #[must_use]
    pub fn key(&self) -> ObjectKey {
        match self {
            Self::Create(object) | Self::Update { object, .. } => object.key(),
            Self::Remove { key, .. } => *key,
            Self::Task(id, _) => ObjectKey::Task(*id),
            Self::Node(id, _) => ObjectKey::Node(*id),
            Self::Service(id, _) => ObjectKey::Service(*id),
            Self::Network(id, _) => ObjectKey::Network(*id),
            Self::Named(id, _) => ObjectKey::Named(*id),
        }
    }
}

impl TaskStep {
    /// Creates a status report with the given state and message.
    #[must_use]
    pub fn report(node: NodeId, state: crate::TaskState, at: Timestamp, message: &str, container: Option<ContainerStatus>) -> Self {
        Self::Report(node, TaskStatus { state, at, message: message.to_owned(), container, ..TaskStatus::default() })
    }
}
