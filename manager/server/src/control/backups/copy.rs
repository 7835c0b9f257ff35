//! Copies a repository of a `hosts` target to the nodes that lack it.

use cluster_api::ApiError;
use cluster_decide::storage::backup::node_lacking_copy;
use cluster_types::backup::Operation;

use super::repository::Location;
use super::run::Run;
use super::{failed, hosts};
use crate::control::explain::hostname;

/// Gives each node that should store the repository a complete copy, and records a failure.
pub(super) async fn complete(run: &Run, location: &Location) -> Result<(), ApiError> {
    let _guard = run.control.backups.writers.get(location.name()).lock_owned().await;
    let outcome = run.failed_holders.retry(|| attempt(run, location)).await;
    location.record_failure(run, Operation::Copy, outcome).await
}

async fn attempt(run: &Run, location: &Location) -> Result<(), ApiError> {
    let lacking = || node_lacking_copy(&run.view(), &location.record(&run.view()));
    // A backup may have done the work in the meantime.
    let Some(wanted) = lacking() else { return Ok(()) };
    hosts::prepare(run, location).await?;
    if lacking() != Some(wanted) {
        return Ok(());
    }
    let incomplete = || format!("the copy on {} may still be incomplete, because a host did not respond", hostname(&run.view(), wanted));
    Err(failed(run.failed_holders.reason(wanted).unwrap_or_else(incomplete)))
}
