//! Backs up, restores and copies volumes. Backups are stored in restic's repository format.
//!
//! ```text
//! leader ── relay ── daemon ── backup process (one per job) ── pause guard (one per pause)
//! ```
//!
//! The daemon starts a *backup process* for each job (`cluster-backup-host`). That process has a memory
//! limit and a low priority, and exits as soon as the leader disconnects. It gets its job and its access
//! to the repository from the leader (`leader`), and asks the daemon about containers (`host`). The
//! *pause guard* freezes the containers and thaws them in time, whatever happens to the other two.

mod capture;
mod host;
mod job;
mod leader;
mod limits;
mod repository;
mod tree;

use std::ffi::OsStr;
use std::process::ExitCode;

use cluster_backup_host::protocol::PROCESS_COMMAND;

/// The hidden subcommand with which this binary is started as a pause guard.
const GUARD_COMMAND: &str = "backup-pause";

/// Runs the helper process that `command` names, if it names one of this crate's.
#[must_use]
pub fn run_helper(command: &OsStr) -> Option<ExitCode> {
    let outcome = match command.to_str()? {
        PROCESS_COMMAND => job::main(),
        GUARD_COMMAND => capture::guard_main(),
        _ => return None,
    };
    Some(if outcome.is_ok() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Returns a function that adds what failed to an error.
fn context<E: std::fmt::Display>(what: impl std::fmt::Display) -> impl FnOnce(E) -> std::io::Error {
    move |error| std::io::Error::other(format!("{what}: {error}"))
}

/// Locks a mutex. A panic ends the process, so a poisoned lock needs no handling.
fn lock<T>(mutex: &std::sync::Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
}
