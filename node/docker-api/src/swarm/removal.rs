//! Removes what tasks of removed services still have. Docker lets go of it at once, so `docker stack rm` does not wait for their end: we do.

use std::time::{Duration, Instant};

use cluster_api::status::code;
use cluster_client::Failure;
use tokio::time::sleep;

use crate::wire::Fault;

/// Some times the usual grace of a container, and less than clients wait.
const PATIENCE: Duration = Duration::from_secs(45);
/// For a host to give back the block of plain containers that have just ended. Others may run for ever.
pub(super) const GIVING_BACK: Duration = Duration::from_secs(3);
const AGAIN: Duration = Duration::from_millis(250);

/// Asks until it is gone. What a service uses stays so, and is refused at once.
pub(super) async fn when_free<T, F>(is_used: bool, remove: impl Fn() -> F) -> Result<(), Fault>
where
    F: Future<Output = Result<T, Failure>>,
{
    within(if is_used { Duration::ZERO } else { PATIENCE }, remove).await
}

/// Asks until it is gone, or for so long.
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
