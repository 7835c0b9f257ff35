//! What the workers of a node share: the runtime, the pool and the files of the sets.
//!
//! | Entry of `volumes/.standby` | Content |
//! |---|---|
//! | `pool.img` or `subvolume`, and `pool` | The pool, and its mount point |
//! | `SET.order` | The last order |
//! | `SET.record` | The replicator's record |
//! | `SET.order.new`, `SET.record.new` | The space for their next versions |
//! | `permits` | A link to the directory in memory with the permits and the leases |

use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::{fs, io};

use cluster_replicator::{Store, durable};
use cluster_runtime::EmbeddedRuntime;
use cluster_runtime::fence::{PermitFile, STANDBY_DIRECTORY};
use cluster_runtime::record::private_dir;
use cluster_snapshots::{Pool, SnapshotError};
use cluster_types::standby::Order;
use cluster_types::{NamedId, NodeId};
use tokio::sync::Notify;

use crate::leader::Leader;

const MIN_FREE_BYTES: u64 = 32 << 20;

pub(crate) struct Host {
    pub(crate) runtime: EmbeddedRuntime,
    pub(crate) leader: Leader,
    /// The directory in memory.
    pub(crate) permits: PathBuf,
    /// Locked while the pool is created or removed.
    pub(crate) pool: tokio::sync::Mutex<Option<Pool>>,
    /// Notified when the leader should hear from this node, or has news for it.
    pub(crate) news: Notify,
}

/// Locks a mutex. No code panics while it holds one of this crate.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Returns the name of a set in the pool and among the files.
pub(crate) fn set_name(id: NamedId) -> String {
    format!("{:032x}", id.bits())
}

impl Host {
    /// Returns this host's node, if it is in a cluster.
    pub(crate) fn node(&self) -> Option<NodeId> {
        self.leader.membership.borrow().as_ref().map(|membership| membership.credentials.identity().node)
    }

    pub(crate) fn volumes(&self) -> &Path {
        self.runtime.volumes_dir()
    }

    pub(crate) fn directory(&self) -> PathBuf {
        self.volumes().join(STANDBY_DIRECTORY)
    }

    /// Returns the pool, which is created and mounted if necessary.
    pub(crate) async fn pool(&self) -> Result<Pool, SnapshotError> {
        let mut pool = self.pool.lock().await;
        match &*pool {
            Some(pool) => Ok(pool.clone()),
            None => Ok(pool.insert(Pool::open(&self.directory()).await?).clone()),
        }
    }

    /// Returns the pool if the node has one.
    pub(crate) async fn existing_pool(&self) -> Result<Option<Pool>, SnapshotError> {
        if Pool::exists_in(&self.directory()) { self.pool().await.map(Some) } else { Ok(None) }
    }

    pub(crate) fn permit(&self, id: NamedId) -> PathBuf {
        self.permits.join(set_name(id))
    }

    pub(crate) fn store(&self, id: NamedId) -> Store {
        Store { record: self.file(id, "record"), leases: self.permit(id).with_extension("leases") }
    }

    fn file(&self, id: NamedId, extension: &str) -> PathBuf {
        self.directory().join(set_name(id)).with_extension(extension)
    }

    /// Creates the directory of the permits, and the link through which the monitors find it.
    pub(crate) fn prepare_permits(&self) -> io::Result<()> {
        private_dir(&self.permits)?;
        private_dir(&self.directory())?;
        let link = PermitFile::directory(self.volumes());
        if fs::read_link(&link).is_ok_and(|target| target == self.permits) { Ok(()) } else { replace_link(&self.permits, &link) }
    }

    /// Returns the stored orders. One that cannot be read is left out, and the leader sends it again.
    pub(crate) fn stored_orders(&self) -> Vec<Order> {
        let paths = fs::read_dir(self.directory()).into_iter().flatten().flatten().map(|entry| entry.path());
        let read = |path: PathBuf| {
            let order = fs::read(&path).and_then(|text| Ok(serde_json::from_slice(&text)?));
            order.inspect_err(|error| tracing::warn!(%error, path = %path.display(), "cannot read the order for a standby volume")).ok()
        };
        paths.filter(|path| path.extension().is_some_and(|it| it == "order")).filter_map(read).collect()
    }

    pub(crate) async fn save(&self, order: &Order) -> io::Result<()> {
        let (path, directory, text) = (self.file(order.id, "order"), self.directory(), serde_json::to_vec(order)?);
        cluster_async::spawn_blocking(move || {
            if fs::read(&path).is_ok_and(|stored| stored.trim_ascii_end() == text) {
                return Ok(());
            }
            private_dir(&directory)?;
            durable::replace(&path, &text)
        })
        .await?
    }

    /// Deletes the files of a set's replicator.
    pub(crate) fn remove_record(&self, id: NamedId) -> io::Result<()> {
        let Store { record, leases } = self.store(id);
        [durable::spare(&record), record, leases, self.permit(id)].iter().try_for_each(|path| remove_file(path))
    }

    pub(crate) fn remove_order(&self, id: NamedId) -> io::Result<()> {
        let order = self.file(id, "order");
        remove_file(&durable::spare(&order)).and_then(|()| remove_file(&order))
    }

    /// Returns whether the host's disk is too full to start a container.
    pub(crate) fn is_full(&self) -> bool {
        rustix::fs::statvfs(self.volumes()).is_ok_and(|disk| disk.f_bavail.saturating_mul(disk.f_frsize) < MIN_FREE_BYTES)
    }
}

/// Removes a file or a link, which need not exist.
pub(crate) fn remove_file(path: &Path) -> io::Result<()> {
    fs::remove_file(path).or_else(|error| if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) })
}

/// Creates or replaces a link in one step.
pub(crate) fn replace_link(target: &Path, link: &Path) -> io::Result<()> {
    let new = link.with_file_name(format!(".link-{}", link.file_name().unwrap_or_default().display()));
    remove_file(&new)?;
    symlink(target, &new)?;
    fs::rename(new, link)
}
