//! Network namespaces that are kept alive by a bind mount under the data directory. They are
//! created on a short-lived thread and never on an async worker, because `unshare` changes the
//! calling thread permanently.

use std::fs::{self, File};
use std::os::fd::AsFd as _;
use std::path::{Path, PathBuf};

use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::sched::{CloneFlags, setns, unshare};

use crate::{NetworkError, sysctl};

/// A closure that runs on a thread inside a namespace.
pub trait NamespaceWork<T>: FnOnce() -> Result<T, NetworkError> + Send + 'static {}

impl<T, F: FnOnce() -> Result<T, NetworkError> + Send + 'static> NamespaceWork<T> for F {}

/// Creates an empty namespace at `path` and runs `work` in it.
///
/// # Errors
/// Fails if a kernel operation or `work` fails. The namespace is then removed.
pub(crate) async fn create<T: Send + 'static>(path: PathBuf, work: impl NamespaceWork<T>) -> Result<T, NetworkError> {
    run_on_thread(move || create_and_bind(&path).and_then(|()| work()).inspect_err(|_| remove(&path))).await
}

/// Runs `work` in a new namespace that is not bound to a file.
///
/// # Errors
/// Fails if the namespace cannot be created or `work` fails.
pub(crate) async fn run_in_anonymous<T: Send + 'static>(work: impl NamespaceWork<T>) -> Result<T, NetworkError> {
    run_on_thread(|| unshare(CloneFlags::CLONE_NEWNET).map_err(NetworkError::kernel("creating a network namespace")).and_then(|()| work()))
        .await
}

/// Runs `work` in the namespace at `path`.
///
/// # Errors
/// Fails if `path` is not a namespace, if it cannot be entered, or if `work` fails.
pub async fn run_in<T: Send + 'static>(path: PathBuf, work: impl NamespaceWork<T>) -> Result<T, NetworkError> {
    run_on_thread(move || {
        enter(&File::open(&path).map_err(NetworkError::file("opening a network namespace"))?)?;
        work()
    })
    .await
}

/// Moves the calling thread into a namespace. It may be called only from a [`NamespaceWork`]
/// closure.
pub fn enter(namespace: &File) -> Result<(), NetworkError> {
    setns(namespace.as_fd(), CloneFlags::CLONE_NEWNET).map_err(NetworkError::kernel("entering a network namespace"))
}

/// Runs `work` on a new thread, which starts in the caller's namespace.
pub(crate) async fn run_on_thread<T: Send + 'static>(work: impl NamespaceWork<T>) -> Result<T, NetworkError> {
    let (done, result) = tokio::sync::oneshot::channel();
    let spawned = std::thread::Builder::new().name("netns".to_owned()).spawn(move || drop(done.send(work())));
    spawned.map_err(NetworkError::kernel("starting a thread for a network namespace"))?;
    result.await.map_err(NetworkError::kernel("creating a network namespace"))?
}

fn create_and_bind(path: &Path) -> Result<(), NetworkError> {
    File::create(path).map_err(NetworkError::file("creating the mount point of a network namespace"))?;
    unshare(CloneFlags::CLONE_NEWNET).map_err(NetworkError::kernel("creating a network namespace"))?;
    sysctl::configure_container_namespace();
    let none: Option<&str> = None;
    mount(Some("/proc/thread-self/ns/net"), path, none, MsFlags::MS_BIND, none)
        .map_err(NetworkError::kernel("bind-mounting a network namespace"))
}

/// Returns whether the file is a mounted namespace. After a reboot it is only an empty file.
#[must_use]
pub fn is_alive(path: &Path) -> bool {
    /// Magic number of nsfs (`linux/magic.h`).
    const NSFS: i64 = 0x6e73_6673;
    rustix::fs::statfs(path).is_ok_and(|stat| stat.f_type == NSFS)
}

/// Unmounts a namespace and removes its file. The kernel destroys its interfaces shortly
/// afterwards.
pub fn remove(path: &Path) {
    while umount2(path, MntFlags::MNT_DETACH).is_ok() {}
    let _ = fs::remove_file(path);
}
