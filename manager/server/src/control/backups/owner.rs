//! Decides which incarnation of a cluster may write to a bucket. A recovered cluster has the same ID and
//! credentials as the original, so the two would otherwise mix their backups.

use cluster_api::ApiError;
use cluster_state::View;
use cluster_types::backup::{BackupTarget, Subject};

use super::failed;
use super::repository::bucket_store;
use crate::core::require_cluster;

/// Fails if a later incarnation owns the target's bucket. Otherwise this one becomes the owner.
pub(super) async fn check(view: &View, target: &BackupTarget) -> Result<(), ApiError> {
    let Some(store) = bucket_store(target, &Subject::State)? else { return Ok(()) };
    if is_owner(view, target).await? { Ok(()) } else { store.set_owner(require_cluster(view)?.incarnation).await.map_err(failed) }
}

/// Returns whether this incarnation owns the target's bucket. Fails if a later one does.
pub(super) async fn is_owner(view: &View, target: &BackupTarget) -> Result<bool, ApiError> {
    let Some(store) = bucket_store(target, &Subject::State)? else { return Ok(true) };
    let (own, owner) = (Some(require_cluster(view)?.incarnation), store.owner().await.map_err(failed)?);
    if owner > own {
        let error = failed(format!("a cluster that was recovered from {} has taken it over", target.location()));
        return Err(
            error.hint("shut this cluster down; if it is the one to keep, shut the other down, then remove the target and create it again")
        );
    }
    Ok(owner == own)
}

/// Makes this incarnation the owner, whichever one was before.
pub(super) async fn claim(view: &View, target: &BackupTarget) -> Result<(), ApiError> {
    let Some(store) = bucket_store(target, &Subject::State)? else { return Ok(()) };
    store.with_short_retries().set_owner(require_cluster(view)?.incarnation).await.map_err(failed)
}
