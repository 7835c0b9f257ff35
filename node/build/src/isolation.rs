//! Isolates a build from the rest of the daemon. A build evaluates untrusted input and accesses
//! files between its awaits, so it runs on a thread of its own instead of an async worker.

use std::panic::AssertUnwindSafe;

use cluster_runtime::RuntimeError;
use futures::FutureExt as _;
use tokio::runtime::Handle;
use tokio::sync::oneshot;

use crate::BuildError;

/// The stack size of a build's thread. Walking a file tree takes one frame per level.
const STACK_BYTES: usize = 16 << 20;

/// Runs `work` to completion on a new thread. A panic becomes an error.
pub(crate) async fn on_own_thread<T: Send + 'static>(
    work: impl Future<Output = Result<T, BuildError>> + Send + 'static,
) -> Result<T, BuildError> {
    let (runtime, (sender, result)) = (Handle::current(), oneshot::channel());
    let thread = std::thread::Builder::new().name("build".to_owned()).stack_size(STACK_BYTES);
    let started = thread.spawn(move || drop(sender.send(runtime.block_on(work))));
    started.map_err(|error| RuntimeError::Failed(format!("cannot start a thread for the build: {error}")))?;
    result.await.unwrap_or_else(|_| Err(panicked()))
}

/// Turns a panic in `work` into an error, so that the caller can still clean up.
pub(crate) async fn catch_panic<T>(work: impl Future<Output = Result<T, BuildError>>) -> Result<T, BuildError> {
    AssertUnwindSafe(work).catch_unwind().await.unwrap_or_else(|_| Err(panicked()))
}

fn panicked() -> BuildError {
    RuntimeError::Failed("the build failed because of an internal error: see the daemon's log".to_owned()).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn panics() -> Result<(), BuildError> {
        panic!("a bug")
    }

    #[tokio::test]
    async fn a_panic_becomes_an_error() {
        for result in [on_own_thread(panics()).await, catch_panic(panics()).await] {
            assert!(result.unwrap_err().to_string().contains("internal error"));
        }
    }

    /// The test's runtime has one thread, so it would deadlock if the build ran there.
    #[tokio::test]
    async fn a_build_that_blocks_does_not_stall_the_runtime() {
        let (release, released) = std::sync::mpsc::channel();
        let (result, ()) = tokio::join!(on_own_thread(async move { Ok(released.recv().unwrap()) }), async { release.send(7).unwrap() });
        assert_eq!(result.unwrap(), 7);
    }
}
