//! Ends the recovery from a backup target, when the user confirms that the old cluster is gone.

use std::sync::Arc;
use std::time::Duration;

use cluster_api::{ApiError, pb};
use cluster_decide::backup::{repositories, targets, unfinished_recovery};
use cluster_state::View;
use cluster_types::backup::{BackupTarget, Recovery, Repository};
use cluster_types::{Change, Named, NamedContent, Object};

use super::run::Run;
use super::{catalog, failed, owner};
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
        // All records together could exceed the size of an entry.
        for change in forget_lists(&view) {
            core.propose(IdempotencyKey::random(), vec![change]).await?;
        }
        core.propose(key, changes).await?;
        let _ = tokio::time::timeout(TAKEOVER_TIMEOUT, cluster_async::spawn(take_over(Run::new(control)))).await;
    } else if view.request(key.request()).is_none() {
        return Err(failed("there is nothing to confirm: the cluster is not being recovered from a backup target"));
    }
    Ok(pb::ConfirmRecoveryResponse {})
}

/// Locks the old cluster out of the buckets, and then reads what it has stored. Whatever fails here, the
/// next backup does.
async fn take_over(run: Run) {
    let view = run.view();
    let take = async |(named, target): (&Arc<Named>, &BackupTarget)| {
        let _ = owner::check(&view, target).await;
        catalog::read(&run, named.id).await;
    };
    futures::future::join_all(Vec::from_iter(targets(&view).map(take))).await;
}

/// Returns the change that sets the progress of the recovery from a target.
pub(super) fn with_recovery(named: &Named, recovery: Option<Recovery>) -> Option<Change> {
    Some(update_content(named, NamedContent::BackupTarget(Box::new(BackupTarget { recovery, ..named.content.backup_target()?.clone() }))))
}

/// Returns the changes after which the buckets' lists of backups are read again, because the old
/// cluster may have changed them.
pub(crate) fn forget_lists(view: &View) -> Vec<Change> {
    let is_in_bucket = |stored: &Repository| targets(view).any(|(named, target)| named.id == stored.target && target.bucket.is_some());
    let opened = repositories(view).filter(|(_, stored)| stored.key.is_some() && is_in_bucket(stored));
    opened
        .map(|(named, stored)| update_content(named, NamedContent::BackupRepository(Box::new(Repository { key: None, ..stored.clone() }))))
        .collect()
}

/// Returns the change that replaces the content of a named object, unless that has changed.
pub(crate) fn update_content(named: &Named, content: NamedContent) -> Change {
    Change::Update { object: Object::Named(Arc::new(Named { content, ..named.clone() })), expect: named.meta.version }
}
