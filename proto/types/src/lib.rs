//! The data types that all crates share.
//!
//! This crate defines ids, timestamps, specs, objects, task states, state changes, events and
//! assignments, with their parsing and formatting. It is plain data: it has no policy, no clock, no
//! I/O and no async code. `cluster-api` converts these types to and from protobuf messages.

pub mod access;
pub mod ahead;
pub mod assignment;
#[cfg(feature = "bugs")]
pub mod bug;
pub mod bytes;
pub mod certificate;
pub mod change;
pub mod cluster;
pub mod constraint;
pub mod container;
pub mod delivery;
pub mod duration;
pub mod edition;
mod effect;
pub mod event;
pub mod format;
pub mod health;
pub mod id;
pub mod image;
pub mod isolation;
pub mod job;
pub mod limits;
pub mod linux;
pub mod logging;
pub mod manifest;
pub mod named;
pub mod network;
pub mod network_view;
pub mod node;
pub mod object;
pub mod placement;
pub mod reach;
pub mod rollout;
pub mod route;
pub mod service;
pub mod spec;
pub mod stack;
pub mod subnet;
pub mod task;
pub mod task_state;
pub mod time;
pub mod token;
pub mod turnover;
pub mod unlock;
pub mod value;
pub mod volume;

pub use access::{Access, AccessToken, Permit};
pub use ahead::ImageAhead;
pub use assignment::{Assignments, SessionStamp, TaskAssignment};
pub use certificate::{Certificate, Issuer};
pub use change::{Change, Entry, EntryMode, NamedStep, NetworkStep, NodeStep, Rejection, ServiceStep, TaskStep};
pub use cluster::{CaRoot, Cluster, JoinSecret, JoinSecrets, Sealing};
pub use constraint::Constraint;
pub use container::{Check, Checks, ContainerPhase, Observed};
pub use delivery::{Delivered, Delivery, Items};
pub use edition::{Edition, KnownManagers};
pub use event::{Event, EventKind};
pub use format::Format;
pub use health::{HealthCheck, HealthSpec, HealthState, HealthTest, TaskHealth};
pub use id::{ClusterId, Id, IdStream, NamedId, NetworkId, NodeId, RequestId, ServiceId, TaskId};
pub use image::{DEFAULT_REGISTRY, ImageRef, InvalidImageRef, is_digest};
pub use isolation::{DeviceMount, DeviceRule, Guard, Isolation, SecurityOption, Shared};
pub use job::{JobRun, JobStatus, Overlap, Schedule, SlotRanges};
pub use logging::{LogDriver, Logging};
pub use manifest::{Blob, Login, Manifest, REGISTRY_PORT, Tag, copies, homes, is_home};
pub use named::{Content, Named, NamedKind};
pub use network::{
    BlockOwner, DEFAULT_NETWORK, DEFAULT_NETWORK_NAME, Endpoint, EndpointAffinity, EndpointMode, EndpointSpec, LentNames, NamedAttachment,
    Network, NetworkAttachment, NetworkPool, NetworkSpec, NodeNetwork, TaskAddress, tellable_names,
};
pub use network_view::{
    Canary, EndpointView, NetworkView, OwnView, PeerView, Replica, RoutesView, RoutingView, ServiceNetworkView, ServiceView, ViewItem,
    ViewItems, ViewKey,
};
pub use node::{ManagerSeat, Node, NodeDescription, NodeState, NodeStatus, Platform};
pub use object::{Meta, Object, ObjectKey, ObjectKind, Version};
pub use placement::{Affinity, AffinityTarget, GenericGrant, GenericNeeds, GenericPool, GenericPools, NodeLoss, Placement, Ranking};
pub use reach::DOCKER_ACCESS_LABEL;
pub use rollout::{Author, FailureAction, Ratio, Revision, Scaling, Steer, UpdateConfig, UpdateOrder, UpdateState, UpdateStatus};
pub use route::{Route, Routing, Scheme};
pub use service::{Service, Unplaced};
pub use spec::{
    Availability, Condition, ContainerSpec, Dependency, DrainSpec, HOST_GATEWAY, Limits, Mount, MountKind, NetworkMode, NodeSpec, Protocol,
    PublishMode, PublishedPort, Reservation, RestartCondition, RestartPolicy, Role, ServiceMode, ServiceSpec, TaskSpec, Ulimit,
};
pub use stack::{STACK_LABEL, stack_of};
pub use subnet::{InvalidSubnet, Subnet};
pub use task::{ContainerStatus, Lifetime, PortBinding, Task, TaskStatus};
pub use task_state::{DesiredState, TaskState};
pub use time::{Moment, Steady, Timestamp};
pub use token::JoinToken;
pub use turnover::{Misfit, Turnover, ViewDelivery};
pub use unlock::UnlockKey;
pub use value::{NodeValue, Payload, Value, ValueKey, ValueKind, ValueMount, Values};
pub use volume::{TaskVolumes, Volume, VolumeMount, VolumeMove, VolumeOptions, VolumeStep};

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
