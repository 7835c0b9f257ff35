//! Abstracts openraft's async runtime and the execution of blocking work. Production uses
//! [`Tokio`]. A simulation supplies a runtime with virtual time, so that it can run this crate's
//! log and state machine unchanged.

use std::fmt::Debug;
use std::future::Future;
use std::io;

use openraft::AsyncRuntime;
use openraft::impls::TokioRuntime;

/// The environment that Raft runs in. Implementations are zero-cost marker types.
pub trait Platform: Debug + Clone + Copy + Default + Ord + Send + Sync + 'static {
    /// Tasks, timers and channels for openraft.
    type Runtime: AsyncRuntime;

    /// Runs blocking disk work without blocking the executor.
    fn run_blocking<T, W>(work: W) -> impl Future<Output = io::Result<T>> + Send
    where
        T: Send + 'static,
        W: FnOnce() -> io::Result<T> + Send + 'static;
}

/// The production platform, with real time and threads.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Tokio;

impl Platform for Tokio {
    type Runtime = TokioRuntime;

    async fn run_blocking<T, W>(work: W) -> io::Result<T>
    where
        T: Send + 'static,
        W: FnOnce() -> io::Result<T> + Send + 'static,
    {
        cluster_async::spawn_blocking(work).await.map_err(io::Error::other)?
    }
}
