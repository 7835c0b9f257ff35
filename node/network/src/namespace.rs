//! Network namespaces as files: made on a throw-away thread (`unshare` changes the thread for good, so never a worker of the async
//! runtime), kept alive by a bind mount below the data directory, gone with it.

use std::fs::{self, File};
use std::os::fd::AsFd as _;
use std::path::{Path, PathBuf};

use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::sched::{CloneFlags, setns, unshare};

use crate::{NetworkError, sysctl};

/// What a thread does inside a namespace.
pub trait Work<T>: FnOnce() -> Result<T, NetworkError> + Send + 'static {}

impl<T, F: FnOnce() -> Result<T, NetworkError> + Send + 'static> Work<T> for F {}

/// Makes an empty namespace at `path`, and works in it.
///
/// # Errors
/// When the kernel refuses a step, or the work fails; nothing is left then.
pub(crate) async fn create<T: Send + 'static>(path: PathBuf, work: impl Work<T>) -> Result<T, NetworkError> {
    on_a_thread(move || make(&path).and_then(|()| work()).inspect_err(|_| remove(&path))).await
}

/// Works in a new namespace that has no file.
///
/// # Errors
/// When the kernel refuses, or the work fails.
pub(crate) async fn nameless<T: Send + 'static>(work: impl Work<T>) -> Result<T, NetworkError> {
    on_a_thread(|| unshare(CloneFlags::CLONE_NEWNET).map_err(NetworkError::kernel("making a network namespace")).and_then(|()| work()))
        .await
}

/// Works in a namespace.
///
/// # Errors
/// When it is none, the kernel refuses, or the work fails.
pub async fn visit<T: Send + 'static>(path: PathBuf, work: impl Work<T>) -> Result<T, NetworkError> {
    on_a_thread(move || {
        enter(&File::open(&path).map_err(NetworkError::file("opening a network namespace"))?)?;
        work()
    })
    .await
}

/// Takes the calling thread into a namespace. Only for [`Work`].
pub fn enter(namespace: &File) -> Result<(), NetworkError> {
    setns(namespace.as_fd(), CloneFlags::CLONE_NEWNET).map_err(NetworkError::kernel("entering a network namespace"))
}

/// Works on a thread of its own, which starts in the namespace of the caller.
pub(crate) async fn on_a_thread<T: Send + 'static>(work: impl Work<T>) -> Result<T, NetworkError> {
    let (done, result) = tokio::sync::oneshot::channel();
    let spawned = std::thread::Builder::new().name("netns".to_owned()).spawn(move || drop(done.send(work())));
    spawned.map_err(NetworkError::kernel("starting a thread for a network namespace"))?;
    result.await.map_err(NetworkError::kernel("making a network namespace"))?
}

fn make(path: &Path) -> Result<(), NetworkError> {
    File::create(path).map_err(NetworkError::file("making the file of a network namespace"))?;
    unshare(CloneFlags::CLONE_NEWNET).map_err(NetworkError::kernel("making a network namespace"))?;
    sysctl::settle_inside();
    let none: Option<&str> = None;
    mount(Some("/proc/thread-self/ns/net"), path, none, MsFlags::MS_BIND, none).map_err(NetworkError::kernel("keeping a network namespace"))
}

/// Whether the file is a live namespace: after a reboot it is an empty file.
#[must_use]
pub fn is_alive(path: &Path) -> bool {
    /// Magic number of nsfs (`linux/magic.h`).
    const NSFS: i64 = 0x6e73_6673;
    rustix::fs::statfs(path).is_ok_and(|stat| stat.f_type == NSFS)
}

/// Ends a namespace and removes its file. Its links vanish with it, a little later.
pub fn remove(path: &Path) {
    while umount2(path, MntFlags::MNT_DETACH).is_ok() {}
    let _ = fs::remove_file(path);
}
