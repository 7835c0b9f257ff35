//! The daemon's side of backups: starts backup processes, serves their requests, and deletes their
//! temporary files when they end. The processes themselves are in `cluster-backup`.

pub mod btrfs;
pub mod protocol;
mod requests;

use std::io;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use cluster_api::pb;
use cluster_backup_store::Process;
use cluster_runtime::{EmbeddedRuntime, Execution, VolumeDirectories};
use futures::FutureExt as _;
use futures::stream::BoxStream;
use tokio::net::UnixStream;

pub use cluster_backup_store::spare_bytes;

use crate::protocol::{COPY_DIRECTORY, MEMORY_LIMIT_BYTES, OWN_BINARY, PROCESS_COMMAND, Setup};

/// How long the files of an interrupted restore are kept for another attempt.
const PARTIAL_RESTORE_LIFETIME: Duration = Duration::from_secs(3_600);

/// Access to the blobs of the cluster's registry. Errors are messages for users.
#[async_trait]
pub trait BlobAccess: Send + Sync {
    /// Returns the content of a blob, which is fetched from another node if necessary.
    async fn read(&self, digest: &str, size: u64) -> Result<BoxStream<'static, Result<Bytes, String>>, String>;

    /// Moves a file into this node's registry as the blob with this digest.
    async fn adopt(&self, digest: &str, path: &Path) -> Result<(), String>;
}

/// Runs the backup processes of a host.
#[derive(Clone)]
pub struct BackupHost {
    runtime: EmbeddedRuntime,
    blobs: Arc<dyn BlobAccess>,
    repositories: PathBuf,
}

impl BackupHost {
    /// Starts deleting what the processes of an earlier daemon have left. `repositories` is where this
    /// host stores its copies of a `hosts` target.
    #[must_use]
    pub fn new(runtime: EmbeddedRuntime, blobs: Arc<dyn BlobAccess>, repositories: PathBuf) -> Self {
        let volumes = runtime.volume_directories();
        volumes.partial_restores(None).into_iter().for_each(remove_later);
        clean_up(&volumes, None);
        Self { runtime, blobs, repositories }
    }

    /// Starts a backup process and returns the connection for its job. The process exits when the
    /// connection is closed.
    ///
    /// # Errors
    /// The process cannot be started.
    pub fn start(&self) -> io::Result<UnixStream> {
        self.spawn(rand::random())
    }

    fn spawn(&self, id: u64) -> io::Result<UnixStream> {
        let ((leader, to_leader), (daemon, to_daemon)) = (socket_pair()?, socket_pair()?);
        let mut command = tokio::process::Command::new(OWN_BINARY);
        // Two arenas keep freed buffers from piling up in one arena for each thread.
        command.arg0("cluster").arg(PROCESS_COMMAND).env("MALLOC_ARENA_MAX", "2").stdin(to_leader).stdout(to_daemon).kill_on_drop(true);
        let (mut child, host) = (command.spawn()?, self.clone());
        let setup = Setup { volumes: self.runtime.volume_directories(), repositories: self.repositories.clone(), id };
        cluster_async::spawn(async move {
            // Dropping the requests ends a command that the process has started.
            let serve = requests::serve(&host, &setup, daemon).then(|_| std::future::pending());
            let status = tokio::select! { status = child.wait() => status, never = serve => never };
            if !status.as_ref().is_ok_and(std::process::ExitStatus::success) {
                tracing::warn!(?status, limit_bytes = MEMORY_LIMIT_BYTES, "a backup process was killed or ran out of memory");
            }
            clean_up(&setup.volumes, Some(id));
        });
        Ok(leader)
    }

    /// Streams a consistent copy of a volume as a tar archive.
    ///
    /// # Errors
    /// Describes why no such copy could be made.
    pub async fn export(&self, name: &str, max_pause_ms: u64) -> Result<Execution, String> {
        let id = rand::random();
        let stream = self.spawn(id).map_err(|error| format!("cannot start the backup process: {error}"))?;
        let what = Some(pb::backup_job::What::Copy(pb::CopyJob { name: name.to_owned(), max_pause_ms }));
        let mut process = Process::start(stream, "the volume's node", pb::BackupJob { what, ..Default::default() }, Vec::new());
        process.finish(|_| {}).await?;
        let copy = self.runtime.volume_directories().work(id).join(COPY_DIRECTORY);
        let execution = cluster_runtime::export_directory(std::fs::canonicalize(copy).map_err(|error| error.to_string())?)
            .map_err(|error| error.to_string())?;
        // The copy is deleted when the process ends.
        Ok(Execution { ended: execution.ended.inspect(move |_| drop(process)).boxed(), ..execution })
    }
}

/// Returns a connection, and its other end as a standard stream for a child process.
fn socket_pair() -> io::Result<(UnixStream, Stdio)> {
    let (ours, theirs) = std::os::unix::net::UnixStream::pair()?;
    ours.set_nonblocking(true)?;
    Ok((UnixStream::from_std(ours)?, OwnedFd::from(theirs).into()))
}

/// Deletes the temporary files of a process that has ended, or of all processes.
fn clean_up(volumes: &VolumeDirectories, id: Option<u64>) {
    let directories = volumes.temporary(id);
    directories.iter().filter_map(|directory| volumes.keep_partial_restore(directory)).for_each(remove_later);
    remove_in_background(directories);
}

fn remove_later(directory: PathBuf) {
    cluster_async::spawn(async move {
        tokio::time::sleep(PARTIAL_RESTORE_LIFETIME).await;
        remove_in_background(vec![directory]);
    });
}

fn remove_in_background(directories: Vec<PathBuf>) {
    drop(cluster_async::spawn_blocking(move || {
        for directory in directories {
            btrfs::delete_snapshot(&directory);
            if let Some(error) = cluster_runtime::remove_tree(&directory).err().filter(|error| error.kind() != io::ErrorKind::NotFound) {
                tracing::warn!(%error, directory = %directory.display(), "failed to delete the temporary files of a backup process");
            }
        }
    }));
}
