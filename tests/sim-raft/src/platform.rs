//! The platform of the simulation: openraft's simulated runtime, with one thread and virtual time.

use std::future::Future;
use std::io;
use std::time::Duration;

use cluster_raft::platform::Platform;
use openraft::AsyncRuntime;
use openraft_rt_sim::{SimInstant, SimRuntime};

/// The virtual time that blocking work takes.
const BLOCKING_WORK_MS: u64 = 5;

/// The simulated implementation of [`Platform`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SimPlatform;

impl Platform for SimPlatform {
    type Runtime = SimRuntime;

    async fn run_blocking<T, W>(work: W) -> io::Result<T>
    where
        T: Send + 'static,
        W: FnOnce() -> io::Result<T> + Send + 'static,
    {
        sleep(Duration::from_millis(BLOCKING_WORK_MS)).await;
        work()
    }
}

/// Sleeps in virtual time.
pub(crate) async fn sleep(span: Duration) {
    SimRuntime::sleep(span).await;
}

/// Spawns a detached task.
pub(crate) fn spawn(task: impl Future<Output = ()> + Send + 'static) {
    drop(SimRuntime::spawn(task));
}

/// Returns the output of `future`, or `None` if it takes longer than `span`.
pub(crate) async fn timeout<T>(span: Duration, future: impl Future<Output = T> + Send) -> Option<T> {
    SimRuntime::timeout(span, future).await.ok()
}

/// Returns the virtual time since the start.
pub(crate) fn now() -> Duration {
    SimInstant::try_now().map_or(Duration::ZERO, SimInstant::elapsed_since_start)
}
