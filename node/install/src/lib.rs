//! Installs, upgrades and removes `cluster` on this host. All code in this crate runs as root.
//!
//! During an installation, the client sends this host the requests defined in
//! [`cluster_client::setup`] over SSH. During an upgrade, the daemon starts a supervisor process,
//! which rolls back to the old version if the new one fails.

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
pub use uninstall::{describe, halt, remove as uninstall};
pub use upgrade_supervisor::UpgradeSupervisor;

/// Receives the result of each check and step.
pub type Reporter<'a> = &'a (dyn Fn(ReportLine) + Send + Sync);
