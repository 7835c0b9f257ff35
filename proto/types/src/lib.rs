//! The data types that all crates share.
//!
//! This crate defines ids, timestamps, specs, objects, task states, state changes, events and
//! assignments, with their parsing and formatting. It is plain data, with no clock, no I/O and no
//! async code. Its only policy is what managers and clients must agree on: a service's state and a
//! rollout's outcome. `cluster-api` converts these types to and from protobuf messages.

pub mod access;
pub mod activity;
pub mod adoption;
pub mod alert;
pub mod assignment;
pub mod backup;
#[cfg(feature = "bugs")]
pub mod bug;
pub mod bytes;
mod canary;
pub mod cause;
pub mod certificate;
pub mod change;
pub mod cluster;
pub mod compose;
pub mod confinement;
pub mod constraint;
pub mod container;
pub mod duration;
mod effect;
pub mod endpoint_delta;
mod endpoint_groups;
mod endpoint_name;
mod endpoints;
pub mod event;
pub mod evidence;
pub mod format;
pub mod health;
pub mod heartbeat;
pub mod host_access;
pub mod host_use;
pub mod id;
pub mod image;
pub mod job;
pub mod limits;
pub mod linux;
pub mod log_filter;
pub mod logging;
pub mod manifest;
pub mod named;
pub mod network;
pub mod network_view;
pub mod node;
pub mod object;
pub mod outcome;
pub mod overlay;
mod peer_delta;
pub mod placement;
pub mod prefetch;
pub mod privileges;
pub mod release;
pub mod rollout;
pub mod route;
pub mod scaling;
pub mod service;
pub mod service_state;
pub mod spec;
pub mod stack;
pub mod standalone;
pub mod standby;
pub mod state_version;
pub mod subnet;
pub mod sync;
pub mod task;
pub mod task_state;
mod template;
pub mod time;
pub mod token;
pub mod unlock;
pub mod variable;
pub mod verdict;
pub mod versioned_file;
pub mod volume;

pub use access::{AccessLevel, AccessToken, TokenLimits, TokenRecord};
pub use assignment::{Assignments, SessionStamp, TaskAssignment};
pub use canary::CanarySize;
pub use cause::{Cause, NodeFilter, Obstacle};
pub use certificate::{Certificate, Issuer};
pub use change::{Change, Entry, EntryMode, NamedStep, NetworkStep, NodeStep, Rejection, ServiceStep, TaskStep};
pub use cluster::{CaRoot, CaRotation, Cluster, EncryptionConfig, JoinSecret, JoinSecrets, LimitedJoinSecret, ManagerPolicy};
pub use compose::{CgroupOptions, ComposeOptions, DeviceIo, Hook, JoinedNamespaces, MountOptions, Upload, UploadStorage};
pub use confinement::{ConfinementOptions, MountSharing, Propagation, Relabel};
pub use constraint::Constraint;
pub use container::{CheckKind, Checks, ContainerPhase, ObservedContainer};
pub use endpoint_delta::{DeltaMismatch, EndpointDelta, ViewUpdate};
pub use endpoint_groups::{Demand, Demands, EndpointGroups};
pub use endpoint_name::EndpointName;
pub use endpoints::Endpoints;
pub use event::{Event, EventKind};
pub use format::FormatVersion;
pub use health::{HealthCheck, HealthSpec, HealthState, HealthTest, TaskHealth};
pub use host_access::{DeviceMount, DeviceRule, HostNamespace, Isolation, Protection, SecurityOption};
pub use id::{ClusterId, Generation, Id, IdStream, NamedId, NetworkId, NodeId, RequestId, ServiceId, TaskId};
pub use image::{DEFAULT_REGISTRY, ImageRef, InvalidImageRef, is_digest};
pub use job::{JobRun, JobStatus, Lifecycle, OverlapPolicy, Schedule, SlotRanges};
pub use log_filter::LogFilter;
pub use logging::{LogDriver, Logging};
pub use manifest::{Blob, Manifest, REGISTRY_PORT, RegistryCredentials, Tag, is_blob_holder, rank_blob_holders, replication_factor};
pub use named::{Named, NamedContent, NamedKind};
pub use network::{
    BlockOwner, DEFAULT_NETWORK, DEFAULT_NETWORK_NAME, Endpoint, EndpointAffinity, EndpointMode, EndpointSpec, LeasedNames,
    NamedAttachment, Network, NetworkAttachment, NetworkPart, NetworkPool, NetworkProblems, NetworkSpec, NodeNetwork, TaskAddress,
    publishable_names,
};
pub use network_view::{
    Canary, ContainerNames, EndpointView, LocalNodeView, MemberView, NetworkView, PeerView, ReplicaInfo, RoutesView, RoutingView,
    ServiceNetworkView, ServiceView, ViewItem, ViewItems, ViewKey,
};
pub use node::{Node, NodeDescription, NodeState, NodeStatus, Platform, RaftMember};
pub use object::{Meta, Object, ObjectKey, ObjectKind, Version};
pub use outcome::{RolloutOutcome, RolloutReport, RolloutScope};
pub use peer_delta::AddedBlock;
pub use placement::{
    Affinity, AffinityTarget, GenericGrant, GenericPool, GenericPools, GenericRequests, NodeLossPolicy, Placement, Ranking,
};
pub use prefetch::ImagePrefetch;
pub use privileges::DOCKER_ACCESS_LABEL;
pub use rollout::{
    Author, FailureAction, Ratio, Revision, RolloutAction, Scaling, UpdateCause, UpdateConfig, UpdateOrder, UpdateState, UpdateStatus,
};
pub use route::{Route, RoutingConfig, Scheme};
pub use service::{Service, UnschedulableReason};
pub use service_state::{ServiceCounts, ServiceState};
pub use spec::{
    Availability, ContainerSpec, Dependency, DependencyCondition, DrainSpec, HOST_GATEWAY, Limits, Mount, MountKind, NetworkMode, NodeSpec,
    Protocol, PublishMode, PublishedPort, Reservation, RestartCondition, RestartPolicy, Role, ServiceMode, ServiceSpec, TaskSpec, Ulimit,
};
pub use stack::{OBSOLETE_LABEL, ONE_OFF_LABEL, STACK_LABEL, obsolete_in, stack_of};
pub use standalone::{StandalonePort, StandaloneUsage};
pub use state_version::{KnownManagers, StateVersion};
pub use subnet::{InvalidSubnet, Subnet};
pub use sync::{SyncItem, SyncSet, SyncUpdate};
pub use task::{ContainerStatus, Lifetime, PortBinding, Task, TaskStatus};
pub use task_state::{DesiredState, TaskState};
pub use template::{Template, TemplateId};
pub use time::{ClockOffset, ClockReading, MonotonicClock, Timestamp};
pub use token::JoinToken;
pub use unlock::UnlockKey;
pub use versioned_file::{FileContent, FileKey, FileKind, FileMount, FileVersion, Payload, VersionedFile};
pub use volume::{PendingRename, TaskVolumes, Volume, VolumeMount, VolumeMove, VolumeOptions, VolumeStep};

/// Evaluates to whether the named bug is planted in this thread. Only simulators are built with the
/// `bugs` feature; see `bug.rs`.
#[cfg(feature = "bugs")]
#[macro_export]
macro_rules! bug {
    ($name:ident) => {
        $crate::bug::is_planted($crate::bug::Bug::$name)
    };
}

/// Evaluates to `false`, because no bug can be planted without the `bugs` feature.
#[cfg(not(feature = "bugs"))]
#[macro_export]
macro_rules! bug {
    ($name:ident) => {
        false
    };
}
