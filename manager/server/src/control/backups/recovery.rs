//! Ends the recovery from a backup target, when the user confirms that the old cluster is gone.

use std::time::Duration;

use cluster_api::{ApiError, pb};
use cluster_decide::queries::backups::targets;
use cluster_decide::storage::backup::{forget_lists, unfinished_recovery, update_content};
use cluster_types::backup::{BackupTarget, Recovery};
use cluster_types::{Change, Named, NamedContent};

use super::run::Run;
use super::{catalog, failed};
use crate::control::ControlService;
use crate::request::IdempotencyKey;

/// How long the confirmation waits for the buckets.
const TAKEOVER_TIMEOUT: Duration = Duration::from_secs(3);

/// Resumes everything that a recovery has suspended.
pub(crate) async fn confirm(
    control: &ControlService,
    key: IdempotencyKey,
    request: pb::ConfirmRecoveryRequest,
) -> Result<pb::ConfirmRecoveryResponse, ApiError> {
    let (core, view) = (&control.core, control.core.read_current().await?);
    if let Some(awaited) = unfinished_recovery(&view).filter(|_| !request.force) {
        let error = failed(format!("the recovery has yet to restore {awaited}, which a confirmation would give up"));
        return Err(
            error.hint("wait until `cluster status` names no lost volume, or give the restores up: cluster recover --confirm --force")
        );
    }
    let recovering = targets(&view).filter(|(_, target)| target.recovery.is_some());
    let changes: Vec<Change> = recovering.filter_map(|(named, _)| with_recovery(named, None)).collect();
    if !changes.is_empty() {
        // The old cluster may have changed the buckets. All records together could exceed the size of an entry.
        for change in forget_lists(&view, |target| target.bucket.is_some()) {
            core.propose(IdempotencyKey::random(), vec![change]).await?;
        }
        core.propose(key, changes).await?;
        let _ = tokio::time::timeout(TAKEOVER_TIMEOUT, cluster_async::spawn(take_over(Run::new(control)))).await;
    } else if view.request(key.request()).is_none() {
        return Err(failed("there is nothing to confirm: the cluster is not being recovered from a backup target"));
    }
    Ok(pb::ConfirmRecoveryResponse {})
}

/// Takes all targets over at once. The agenda repeats whatever fails here.
async fn take_over(run: Run) {
    let ids = Vec::from_iter(targets(&run.view()).map(|(named, _)| named.id));
    futures::future::join_all(ids.into_iter().map(|target| catalog::refresh(&run, target))).await;
}

/// Returns the change that sets the progress of the recovery from a target.
pub(super) fn with_recovery(named: &Named, recovery: Option<Recovery>) -> Option<Change> {
    Some(update_content(named, NamedContent::BackupTarget(Box::new(BackupTarget { recovery, ..named.content.backup_target()?.clone() }))))
}
