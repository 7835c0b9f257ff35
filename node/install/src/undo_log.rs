//! Records the changes that setup makes to this host, so that they can be rolled back in reverse
//! order.

use std::fs;
use std::path::{Path, PathBuf};

use cluster_api::pb;
use cluster_client::{Failure, call_with_timeout};
use cluster_host::socket::GROUP;

use crate::{service, uninstall};
use cluster_client::setup::STAGED_BINARY_PATH;

/// The changes made so far, oldest first.
#[derive(Debug, Default)]
pub(crate) struct UndoLog(Vec<Change>);

/// One change.
#[derive(Debug)]
pub(crate) enum Change {
    /// A file was created or replaced. A replaced file is kept as a backup in the same directory.
    File(PathBuf),
    /// A file or directory that the daemon will create. It was missing or empty before setup, so a
    /// rollback may delete it.
    Created(PathBuf),
    /// Debian packages were installed.
    Packages(Vec<String>),
    /// The socket's group was created.
    Group,
    /// The exemption from needrestart was written.
    RestartExemption,
    /// The daemon was started.
    Started,
    /// The daemon is restarted with another binary. This is recorded before the file changes, so
    /// that a rollback restores the files first and then restarts.
    Restarted,
    /// The host created or joined a cluster.
    Joined,
}

impl UndoLog {
    /// Records a change that is about to be made.
    pub(crate) fn record(&mut self, change: Change) {
        self.0.push(change);
    }

    /// Moves a file into place, keeping a backup of the previous one until [`UndoLog::commit`].
    pub(crate) fn install_file(&mut self, from: &Path, to: &Path) -> std::io::Result<()> {
        if to.exists() {
            // A killed setup may have left a backup behind.
            let _ = fs::remove_file(backup_path(to));
            fs::hard_link(to, backup_path(to))?;
        }
        self.record(Change::File(to.to_owned()));
        fs::rename(from, to)
    }

    /// Makes the changes permanent and deletes the backups.
    pub(crate) fn commit(&mut self) {
        for change in self.0.drain(..) {
            if let Change::File(path) = change {
                // A newly created file has no backup.
                let _ = fs::remove_file(backup_path(&path));
            }
        }
    }

    /// Rolls back all changes. It continues after a failure, and the error lists every change that
    /// could not be reverted.
    pub(crate) async fn undo(&mut self) -> Result<(), Failure> {
        // Ignore errors, because the staged binary no longer exists once it has been installed.
        let _ = fs::remove_file(STAGED_BINARY_PATH);
        let mut left = Vec::new();
        while let Some(change) = self.0.pop() {
            if let Err(failure) = change.undo().await {
                left.push(format!("{change:?}: {}", failure.what));
            }
        }
        if left.is_empty() { Ok(()) } else { Err(Failure::new("E0206", left.join("; "))) }
    }
}

impl Change {
    async fn undo(&self) -> Result<(), Failure> {
        match self {
            Self::File(path) if backup_path(path).exists() => Ok(fs::rename(backup_path(path), path)?),
            Self::File(path) => Ok(fs::remove_file(path)?),
            Self::Created(path) if path.is_dir() => uninstall::clear_dir_except(path, &[]).map(drop),
            Self::Created(path) => uninstall::remove_path(path),
            Self::Packages(names) => {
                let words: Vec<&str> = ["purge", "--yes", "--quiet"].into_iter().chain(names.iter().map(String::as_str)).collect();
                service::run("apt-get", &words).await.map(drop)
            }
            Self::Group => service::run("groupdel", &[GROUP]).await.map(drop),
            Self::RestartExemption => Ok(cluster_host::needrestart::remove()?),
            Self::Started => uninstall::halt().await,
            Self::Restarted => service::restart().await.map(drop),
            Self::Joined => {
                let client = service::client().await?;
                // This change is recorded before the join is attempted, so the join may have
                // failed. There is nothing to leave in that case.
                if call_with_timeout(client.local()?.status(pb::StatusRequest {})).await?.node_id.is_empty() {
                    return Ok(());
                }
                call_with_timeout(client.local()?.leave(pb::LeaveRequest { force: true })).await.map(drop)
            }
        }
    }
}

/// Returns the path at which a replaced file is kept.
fn backup_path(path: &Path) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(".old");
    name.into()
}
