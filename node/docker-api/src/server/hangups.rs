//! Detects when a client has closed both directions of its socket.
//!
//! Clients often half-close and keep reading, so EOF does not mean that they have disconnected.
//! tokio does not distinguish a half-close from a full close. Each socket is therefore registered
//! with epoll without any event flags, which makes epoll report only hang-ups. One epoll instance
//! serves all clients of a listener, so each client still needs only one file descriptor.

use std::collections::HashMap;
use std::io;
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, OwnedFd};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use rustix::event::{Timespec, epoll};
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;
use tokio::sync::oneshot;

/// The watched sockets, keyed by IDs that are never reused.
pub(super) struct HangupWatcher {
    epoll: AsyncFd<OwnedFd>,
    next: AtomicU64,
    watched: Mutex<HashMap<u64, oneshot::Sender<()>>>,
}

/// Removes a watch when its future is dropped. The kernel removes a closed socket from the epoll
/// set automatically.
struct WatchGuard(Arc<HangupWatcher>, u64);

impl HangupWatcher {
    pub(super) fn new() -> io::Result<Arc<Self>> {
        let epoll = epoll::create(epoll::CreateFlags::CLOEXEC)?;
        // SAFETY: an `OwnedFd` stays open, and is the same file, for as long as the `AsyncFd` holds
        // it.
        #[expect(unsafe_code, reason = "tokio requires the descriptor to stay open, which `OwnedFd` guarantees")]
        let epoll = unsafe { AsyncFd::register_with_interest(epoll, Interest::READABLE) }?;
        Ok(Arc::new(Self { epoll, next: AtomicU64::default(), watched: Mutex::default() }))
    }

    /// Returns a future that completes when the peer disconnects. [`HangupWatcher::run`] must be
    /// running.
    pub(super) fn watch(self: &Arc<Self>, socket: &dyn AsFd) -> io::Result<impl Future<Output = ()> + use<>> {
        let (watch, (tell, told)) = (WatchGuard(Arc::clone(self), self.next.fetch_add(1, Ordering::Relaxed)), oneshot::channel());
        self.watched().insert(watch.1, tell);
        epoll::add(&self.epoll, socket, epoll::EventData::new_u64(watch.1), epoll::EventFlags::ONESHOT)?;
        Ok(async move { drop((told.await, watch)) })
    }

    /// Dispatches hang-up events until the runtime shuts down.
    pub(super) async fn run(&self) {
        while let Ok(mut ready) = self.epoll.readable().await {
            let mut events = [MaybeUninit::uninit(); 64];
            match epoll::wait(&self.epoll, &mut events, Some(&Timespec::default())) {
                Ok(([], _)) | Err(_) => ready.clear_ready(),
                Ok((events, _)) => events.iter().for_each(|event| drop(self.watched().remove(&{ event.data }.u64()))),
            }
        }
    }

    fn watched(&self) -> MutexGuard<'_, HashMap<u64, oneshot::Sender<()>>> {
        self.watched.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for WatchGuard {
    fn drop(&mut self) {
        self.0.watched().remove(&self.1);
    }
}
