//! Backups, restores and restore tests. They run on the leader, which starts a backup process on a
//! node for each step and serves that process's storage requests.
//!
//! Only outcomes enter the state. An operation ends when its client disconnects or the leader
//! changes, and [`cleanup`] then removes what it left behind
//! (docs/decisions/0039-backups-in-restic-format.md).

mod agenda;
mod capture;
mod catalog;
mod cleanup;
mod cluster_data;
mod copy;
mod failed_holders;
mod hosts;
pub(super) mod list;
mod locks;
mod owner;
mod prune;
pub(super) mod recovery;
mod repair;
mod repository;
pub(super) mod requests;
mod restore;
mod run;
mod scratch;
mod stall;
pub(super) mod target;
mod trial;
mod verify;

use cluster_api::ApiError;

pub(crate) use locks::BackupLocks;
pub(crate) use run::ProgressStream;

use super::ControlService;

impl ControlService {
    /// Performs scheduled backup work and cleans up after operations, until the future is dropped.
    /// Runs on the leader.
    pub(crate) async fn run_backups(&self) {
        tokio::select! {
            () = agenda::run(self) => {}
            () = cleanup::run(self) => {}
        }
    }
}

/// Converts the reason for a failed step to an error. Clients do not retry this kind of error.
fn failed(reason: impl Into<String>) -> ApiError {
    ApiError::precondition(reason.into())
}
