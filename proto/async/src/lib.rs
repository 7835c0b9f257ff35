//! Helpers that keep the compiler from copying asynchronous code. Each costs one allocation per call,
//! and together they shorten the build and shrink the binary. The crate also has the beat of periodic work.

mod tick;

use std::pin::Pin;

use tokio::task::JoinHandle;

pub use self::tick::{next_tick, tick, ticking_runtime};

/// Makes an `async fn` return a boxed future.
///
/// The compiler generates the body of an `async fn`, and of every one that it awaits, again in each
/// crate that awaits it. A boxed future is generated only in its own crate. Use this attribute on
/// public functions that are not generic. The body must use every argument that has to live until
/// the function returns.
pub use async_recursion::async_recursion as compile_once;

/// Spawns a task as `tokio::spawn` does. tokio's task code is generated once for each type of
/// result, instead of once for each caller.
#[track_caller]
pub fn spawn<T: Send + 'static>(work: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
    tokio::spawn(boxed(work))
}

/// The counterpart of [`spawn`] for `tokio::task::spawn_blocking`.
#[track_caller]
pub fn spawn_blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> JoinHandle<T> {
    tokio::task::spawn_blocking(Box::new(work) as Box<dyn FnOnce() -> T + Send>)
}

/// Erases the type of a future, for the `spawn` methods of task sets.
pub fn boxed<T>(work: impl Future<Output = T> + Send + 'static) -> Pin<Box<dyn Future<Output = T> + Send>> {
    Box::pin(work)
}
