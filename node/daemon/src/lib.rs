//! The daemon: the composition root of a host.
//!
//! It reads the configuration, keeps the node's identity, starts the agent always and the manager when the node's role says so, and serves
//! the unix socket that the command line talks to. What it starts lives in other crates; here is only the wiring and the life cycle:
//! init, join, leave, promotion, demotion, renewal of the certificate, shutdown.

pub mod address;
mod bequest;
mod build;
mod clear;
pub mod config;
mod containers;
mod daemon;
mod data_path;
mod dial;
mod docker;
pub mod docker_access;
pub mod doctor;
mod error;
mod gate;
mod generic;
mod host;
pub mod identity_store;
mod image_volumes;
mod images;
mod init;
mod join;
pub mod keyring;
mod leave;
mod lender;
mod local;
mod lock;
pub mod machine;
mod manager_side;
mod managers;
mod member;
mod metrics;
mod names;
mod pool;
pub mod preflight;
mod prober;
mod readdress;
mod recover;
mod registry;
mod renewal;
mod requirements;
mod sealing;
mod shutdown;
pub mod shutdown_unit;
pub mod socket;
mod solitude;
mod store;
mod successor;
mod tags;

pub use clear::clear;
pub use cluster_router::process as router;
pub use config::{ConfigError, DaemonConfig, Settings};
pub use daemon::run;
pub use error::DaemonError;
pub use identity_store::{IdentityStore, StoredIdentity};
pub use keyring::Keyring;
