//! The platform of the simulation: one thread, virtual time, and random numbers from the seed.

mod runtime;
mod watch;

use std::cell::Cell;
use std::future::Future;
use std::io;
use std::time::Duration;

use cluster_raft::platform::Platform;
use openraft::AsyncRuntime;
use openraft_rt::deterministic_rng::DeterministicRng;
use tokio::time::Instant;

type SimRuntime = DeterministicRng<runtime::VirtualTime>;

thread_local! {
    /// The start of the simulation that is running on this thread.
    static START: Cell<Option<Instant>> = const { Cell::new(None) };
}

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

/// Runs a simulation, and then calls `clean_up` before the remaining tasks are dropped.
pub(crate) fn run<T>(seed: u64, simulation: impl Future<Output = T>, clean_up: impl FnOnce()) -> T {
    let mut runtime = SimRuntime::new(1);
    runtime.set_seed(seed);
    runtime.block_on(async {
        START.set(Some(Instant::now()));
        let result = simulation.await;
        clean_up();
        START.set(None);
        result
    })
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
    START.get().map_or(Duration::ZERO, |start| start.elapsed())
}
