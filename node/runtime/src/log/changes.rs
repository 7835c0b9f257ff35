//! Wakes those who follow a log when something changes in its folder. All of them share one inotify and its thread: a user may have 128 of those.

use std::collections::BTreeMap;
use std::io;
use std::mem::MaybeUninit;
use std::os::fd::OwnedFd;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use rustix::fs::inotify::{self, CreateFlags, ReadFlags, WatchFlags};
use rustix::io::Errno;
use tokio::sync::watch;

static WATCHED: Mutex<Watched> = Mutex::new(Watched { inotify: None, folders: BTreeMap::new() });

struct Watched {
    /// Made for the first follower.
    inotify: Option<Arc<OwnedFd>>,
    /// By the kernel's number, which is the same for all who watch one folder. With it stands how many they are.
    folders: BTreeMap<i32, (watch::Sender<()>, usize)>,
}

/// The changes of one folder.
pub(super) struct Changes {
    number: i32,
    told: watch::Receiver<()>,
}

impl Changes {
    pub(super) fn of(folder: &Path) -> io::Result<Self> {
        let mut watched = watched();
        let inotify = watched.inotify.clone().map_or_else(begin, Ok)?;
        watched.inotify = Some(Arc::clone(&inotify));
        let events = WatchFlags::MODIFY | WatchFlags::CREATE | WatchFlags::MOVED_TO | WatchFlags::DELETE | WatchFlags::DELETE_SELF;
        let number = inotify::add_watch(&inotify, folder, events)?;
        let (tell, followers) = watched.folders.entry(number).or_default();
        *followers += 1;
        Ok(Self { number, told: tell.subscribe() })
    }

    /// Waits until something has changed since the last call. What it was the files say.
    pub(super) async fn next(&mut self) {
        // The sender lives as long as one of these does.
        let _ = self.told.changed().await;
    }
}

impl Drop for Changes {
    fn drop(&mut self) {
        let Watched { inotify: Some(inotify), folders } = &mut *watched() else { return };
        let Some((_, followers)) = folders.get_mut(&self.number) else { return };
        *followers -= 1;
        if *followers == 0 {
            folders.remove(&self.number);
            // That of a folder that is gone has ended by itself.
            let _ = inotify::remove_watch(inotify, self.number);
        }
    }
}

fn watched() -> MutexGuard<'static, Watched> {
    WATCHED.lock().unwrap_or_else(PoisonError::into_inner)
}

fn begin() -> io::Result<Arc<OwnedFd>> {
    let inotify = Arc::new(inotify::init(CreateFlags::CLOEXEC)?);
    let read = Arc::clone(&inotify);
    std::thread::Builder::new().name("cluster-logs".to_owned()).spawn(move || tell(&read))?;
    Ok(inotify)
}

fn tell(inotify: &OwnedFd) {
    let mut buffer = [MaybeUninit::uninit(); 4096];
    let mut events = inotify::Reader::new(inotify, &mut buffer);
    loop {
        match events.next() {
            Ok(event) if event.events().contains(ReadFlags::QUEUE_OVERFLOW) => watched().folders.values().for_each(wake),
            Ok(event) => watched().folders.get(&event.wd()).into_iter().for_each(wake),
            Err(Errno::INTR) => {}
            Err(error) => return tracing::error!(%error, "logs cannot be followed any more"),
        }
    }
}

fn wake((tell, _): &(watch::Sender<()>, usize)) {
    tell.send_replace(());
}
