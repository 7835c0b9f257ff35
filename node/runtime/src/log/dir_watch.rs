//! Wakes log followers when a log directory changes. All followers share one inotify instance and
//! thread, because a user is limited to 128 instances.

use std::collections::BTreeMap;
use std::io;
use std::mem::MaybeUninit;
use std::os::fd::OwnedFd;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use rustix::fs::inotify::{self, CreateFlags, ReadFlags, WatchFlags};
use rustix::io::Errno;
use tokio::sync::watch;

static WATCHED: Mutex<Watched> = Mutex::new(Watched { inotify: None, directories: BTreeMap::new() });

struct Watched {
    /// Created for the first follower.
    inotify: Option<Arc<OwnedFd>>,
    /// The notification channel and follower count of each watched directory, keyed by inotify
    /// watch descriptor. All followers of a directory share one watch descriptor.
    directories: BTreeMap<i32, (watch::Sender<()>, usize)>,
}

/// A subscription to the changes in one directory.
pub(super) struct DirWatch {
    number: i32,
    told: watch::Receiver<()>,
}

impl DirWatch {
    pub(super) fn of(directory: &Path) -> io::Result<Self> {
        let mut watched = watched();
        let inotify = watched.inotify.clone().map_or_else(start_inotify_thread, Ok)?;
        watched.inotify = Some(Arc::clone(&inotify));
        let events = WatchFlags::MODIFY | WatchFlags::CREATE | WatchFlags::MOVED_TO | WatchFlags::DELETE | WatchFlags::DELETE_SELF;
        let number = inotify::add_watch(&inotify, directory, events)?;
        let (tell, followers) = watched.directories.entry(number).or_default();
        *followers += 1;
        Ok(Self { number, told: tell.subscribe() })
    }

    /// Waits until the directory has changed since the last call. The caller reads the files to
    /// find out what changed.
    pub(super) async fn next(&mut self) {
        // The sender lives as long as any subscription does.
        let _ = self.told.changed().await;
    }
}

impl Drop for DirWatch {
    fn drop(&mut self) {
        let Watched { inotify: Some(inotify), directories } = &mut *watched() else { return };
        let Some((_, followers)) = directories.get_mut(&self.number) else { return };
        *followers -= 1;
        if *followers == 0 {
            directories.remove(&self.number);
            // This fails harmlessly if the directory was deleted, which removes the watch.
            let _ = inotify::remove_watch(inotify, self.number);
        }
    }
}

fn watched() -> MutexGuard<'static, Watched> {
    WATCHED.lock().unwrap_or_else(PoisonError::into_inner)
}

fn start_inotify_thread() -> io::Result<Arc<OwnedFd>> {
    let inotify = Arc::new(inotify::init(CreateFlags::CLOEXEC)?);
    let read = Arc::clone(&inotify);
    std::thread::Builder::new().name("cluster-logs".to_owned()).spawn(move || dispatch_events(&read))?;
    Ok(inotify)
}

fn dispatch_events(inotify: &OwnedFd) {
    let mut buffer = [MaybeUninit::uninit(); 4096];
    let mut events = inotify::Reader::new(inotify, &mut buffer);
    loop {
        match events.next() {
            Ok(event) if event.events().contains(ReadFlags::QUEUE_OVERFLOW) => watched().directories.values().for_each(wake),
            Ok(event) => watched().directories.get(&event.wd()).into_iter().for_each(wake),
            Err(Errno::INTR) => {}
            Err(error) => return tracing::error!(%error, "failed to read inotify events; logs can no longer be followed"),
        }
    }
}

fn wake((tell, _): &(watch::Sender<()>, usize)) {
    tell.send_replace(());
}
