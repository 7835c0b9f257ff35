//! The thread of a monitor that freezes its container while the node has no permit for one of its volumes. The main
//! thread cannot do that, because it waits for the disk when it writes the log.

use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use crate::fence::Fence;
use crate::record::Record;

/// Far less than the time that the leases allow for a container to stop.
const INTERVAL: Duration = Duration::from_millis(200);

/// The running thread.
pub(super) struct Guard(mpsc::Sender<()>, JoinHandle<()>);

impl Guard {
    /// Starts the thread if the container needs a permit. A container that cannot be frozen is killed instead.
    pub(super) fn start(record: &Record) -> Option<Self> {
        let fence = Some(Fence::of(record)).filter(|fence| !fence.is_empty())?;
        let (freezer, layout, cgroup, (sender, receiver)) =
            (record.freezer(), record.layout.clone(), record.cgroup.clone(), mpsc::channel());
        // An earlier monitor may have frozen the container.
        let mut is_frozen = freezer.as_ref().is_some_and(|freezer| freezer.is_frozen().unwrap_or(false));
        let watch = move || {
            loop {
                let must_freeze = !fence.allows_writes();
                // The freezing is repeated, because another process may have thawed the container just after the expiry.
                if must_freeze || is_frozen {
                    let is_set = freezer.as_ref().is_some_and(|freezer| freezer.set_frozen(must_freeze).is_ok());
                    if must_freeze && !is_set {
                        layout.kill(&cgroup);
                    }
                    is_frozen = must_freeze || !is_set || !fence.allows_writes();
                }
                if receiver.recv_timeout(INTERVAL) != Err(RecvTimeoutError::Timeout) {
                    return;
                }
            }
        };
        let thread = thread::Builder::new().name("cluster-fence".to_owned()).spawn(watch);
        thread.inspect_err(|_| record.layout.kill(&record.cgroup)).ok().map(|thread| Self(sender, thread))
    }

    /// Ends the thread, so that the monitor can fork again.
    pub(super) fn stop(self) {
        drop(self.0);
        let _ = self.1.join();
    }
}
