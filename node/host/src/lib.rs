//! The machine that a daemon runs on: its configuration, addresses, requirements, data directory
//! and socket. The other parts of the daemon build on this crate and share its error type.

pub mod address;
pub mod config;
pub mod error;
pub mod files;
mod generic_resources;
pub mod machine;
pub mod needrestart;
pub mod pool;
pub mod requirements;
pub mod socket;
pub mod tcp;

pub use config::{ConfigError, DaemonConfig, Settings};
pub use error::DaemonError;
