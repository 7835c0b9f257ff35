//! The managers' Raft group: a segmented log, the state machine that wraps `cluster-state`, a gRPC
//! transport, and a handle that ties them together.
//!
//! This crate replicates and applies entries and reports leadership. The content of entries is
//! decided by `cluster-decide` and proposed by the manager server. Certificates are not handled
//! here: a [`Dial`] provides authenticated connections.
//!
//! - [`raft`]: the handle for proposals, views, barriers, subscriptions, membership and status.
//! - [`machine`]: applies entries, publishes views and events, and stores snapshots.
//! - [`network`]: the client and server for messages between managers.
//! - [`log`]: stores entries and votes on disk.
//! - [`disk`]: the storage interface used by the log and snapshots.
//! - [`encryption`]: encryption at rest for the log and snapshots.
//! - [`platform`]: the execution environment, either real threads and time or a simulation.

pub mod disk;
pub mod encryption;
pub mod log;
pub mod machine;
pub mod network;
pub mod platform;
pub mod raft;
pub mod types;

pub use encryption::{EncryptionKey, KeySet};
pub use machine::subscription::{StateUpdate, Subscription};
pub use network::dial::{Dial, PlaintextDial};
pub use network::service::MembershipHandler;
pub use raft::Raft;
pub use raft::config::{RaftConfig, Timing};
pub use raft::error::{MembershipError, ProposeError, StartError};
pub use raft::force_new_cluster::{RecoveredState, force_new_cluster};
pub use raft::leadership::Leadership;
pub use raft::membership::{Member, Membership};
pub use raft::propose::Committed;
pub use raft::status::RaftStatus;
pub use raft::upgrade::previous_dir;
