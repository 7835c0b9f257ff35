//! A host's membership in a cluster: init, join, leave and recovery, the node's identity and keys,
//! and the agent and manager that run while it is a member.
//!
//! [`Membership`] is the entry point. The daemon gives it a [`Host`], whose [`Engine`] holds the
//! runtime and the other services that the agent and the manager use.

pub mod autolock;
mod dial;
mod disconnected;
mod encryption;
mod host;
mod identity_store;
mod init;
mod join;
mod keyring;
pub mod leases;
pub mod leave;
mod manager_side;
mod managers;
mod member;
mod membership;
pub mod preflight;
mod prober;
mod raft_directory;
pub mod readdress;
mod recover;
pub mod renewal;
mod service_switch;
mod status;

pub use host::{Engine, Host};
pub use identity_store::{IdentityStore, StoredIdentity};
pub use keyring::{Keyring, UnlockError};
pub use membership::Membership;
pub use service_switch::ServiceSwitch;
pub use status::NodeHandle;
