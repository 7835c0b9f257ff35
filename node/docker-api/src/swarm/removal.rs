//! Retries the removal of objects that the tasks of removed services are still using. Docker allows
//! such objects to be removed immediately, so `docker stack rm` does not wait for the tasks to
//! exit. The cluster refuses until the tasks are gone, so the server waits on the client's behalf.

use std::time::{Duration, Instant};

use cluster_api::status::code;
use cluster_client::Failure;
use tokio::time::sleep;

use super::phrases;
use crate::wire::ApiError;

/// How long to wait for the tasks to exit. This is several times the default stop timeout, but less
/// than the clients' request timeout.
const TASK_EXIT_TIMEOUT: Duration = Duration::from_secs(45);
/// How long to wait for a host to release its address block lease after its standalone containers
/// have exited. The timeout is short, because the containers may in fact still be running, in which
/// case waiting does not help.
pub(super) const LEASE_RELEASE_TIMEOUT: Duration = Duration::from_secs(3);
const RETRY_INTERVAL: Duration = Duration::from_millis(250);

/// Retries `remove` while the object is in use by exiting tasks. If a service uses it (`is_used`),
/// fails immediately. `in_use` is Docker's phrase for that error.
pub(super) async fn retry_until_unused<T, F>(is_used: bool, in_use: &str, remove: impl Fn() -> F) -> Result<(), ApiError>
where
    F: Future<Output = Result<T, Failure>>,
{
    retry_for(if is_used { Duration::ZERO } else { TASK_EXIT_TIMEOUT }, in_use, remove).await
}

/// Retries `remove` for up to `timeout` while the object is in use.
pub(super) async fn retry_for<T, F>(timeout: Duration, in_use: &str, remove: impl Fn() -> F) -> Result<(), ApiError>
where
    F: Future<Output = Result<T, Failure>>,
{
    let begun = Instant::now();
    loop {
        match remove().await.map(drop) {
            Err(failure) if failure.code.as_deref() == Some(code::PRECONDITION) && begun.elapsed() < timeout => sleep(RETRY_INTERVAL).await,
            removed => return removed.map_err(|failure| phrases::on_code(failure, code::PRECONDITION, in_use)),
        }
    }
}
