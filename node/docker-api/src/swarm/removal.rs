//! Retries the removal of objects that the tasks of removed services are still using. Docker
//! releases such objects immediately, so `docker stack rm` does not wait for the tasks to exit, and
//! the server has to wait instead.

use std::time::{Duration, Instant};

use cluster_api::status::code;
use cluster_client::Failure;
use tokio::time::sleep;

use crate::wire::Fault;

/// Several times the default stop timeout, but less than the clients' request timeout.
const PATIENCE: Duration = Duration::from_secs(45);
/// How long to wait for a host to release its address block lease after its standalone containers
/// have exited. It is short because they may still be running.
pub(super) const GIVING_BACK: Duration = Duration::from_secs(3);
const AGAIN: Duration = Duration::from_millis(250);

/// Retries `remove` while the object is in use by exiting tasks. If a service uses it (`is_used`),
/// fails immediately.
pub(super) async fn when_free<T, F>(is_used: bool, remove: impl Fn() -> F) -> Result<(), Fault>
where
    F: Future<Output = Result<T, Failure>>,
{
    within(if is_used { Duration::ZERO } else { PATIENCE }, remove).await
}

/// Retries `remove` for up to `patience` while the object is in use.
pub(super) async fn within<T, F>(patience: Duration, remove: impl Fn() -> F) -> Result<(), Fault>
where
    F: Future<Output = Result<T, Failure>>,
{
    let begun = Instant::now();
    loop {
        match remove().await.map(drop) {
            Err(failure) if failure.code.as_deref() == Some(code::PRECONDITION) && begun.elapsed() < patience => sleep(AGAIN).await,
            removed => return Ok(removed?),
        }
    }
}
