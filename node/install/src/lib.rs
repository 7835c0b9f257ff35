//! Installs, upgrades and removes `cluster` on this host. All of it runs as root.
//!
//! The client's side of an installation sends the requests of [`cluster_client::setup`] over SSH. An
//! upgrade is supervised by a process that the daemon starts, which rolls back a failed version.

mod check;
mod install;
mod remote;
mod service;
mod startup;
mod undo_log;
mod uninstall;
mod upgrade_supervisor;

use cluster_client::setup::ReportLine;

pub use remote::serve;
pub use service::stop_containers;
pub use uninstall::{halt, remove as uninstall};
pub use upgrade_supervisor::UpgradeSupervisor;

/// Receives the result of each check and step.
pub type Reporter<'a> = &'a (dyn Fn(ReportLine) + Send + Sync);
