//! Installs, upgrades and removes `cluster` on this host. All of it runs as root.
//!
//! The client's side of an installation sends the requests of [`cluster_client::setup`] over SSH. An
//! upgrade is supervised by a process that the daemon starts, which rolls back a failed version.

mod check;
mod install;
mod remote;
mod removal;
mod service;
mod startup;
mod supervisor;
mod undo_log;

use cluster_client::setup::Line;

pub use remote::serve;
pub use removal::{halt, remove as uninstall};
pub use service::stop_containers;
pub use supervisor::Successor;

/// Receives the result of each check and step.
pub type Tell<'a> = &'a (dyn Fn(Line) + Send + Sync);
