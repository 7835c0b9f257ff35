//! Lists the backups that a target has and that the state does not know: those of an earlier target with
//! the same location, or those that were stored after the state that a recovery has restored.

use std::collections::BTreeSet;

use cluster_api::ApiError;
use cluster_backup_store::S3Store;
use cluster_decide::queries::backups::{recovery, repositories, repository};
use cluster_decide::validate;
use cluster_types::backup::Subject;
use cluster_types::{NamedContent, NamedId, NamedKind, NodeId, Volume};

use super::repository::Location;
use super::run::Run;
use super::{failed, owner};

/// The most volumes that are listed although the state has no record of them.
const MAX_UNKNOWN_VOLUMES: usize = 1_000;

/// Reads what the old cluster has stored in a target. Once the recovery is confirmed, it is locked out first.
pub(super) async fn refresh(run: &Run, target: NamedId) {
    let view = run.view();
    let Some(settings) = view.named(target).and_then(|named| named.content.backup_target()) else { return };
    // The next backup reports a failure.
    if recovery(&view).is_some() || owner::check(&view, settings).await.is_ok() {
        read(run, target).await;
    }
}

/// Reads the lists of all repositories in a target that have not been opened, and warns about failures.
pub(super) async fn read(run: &Run, target: NamedId) {
    let view = run.view();
    let known = repositories(&view).filter(|(_, stored)| stored.target == target).map(|(_, stored)| stored.subject.clone());
    let subjects: BTreeSet<Subject> = view.named_of(NamedKind::Volume, "").map(|named| Subject::Volume(named.key())).chain(known).collect();
    let mut ordered = Vec::from_iter(subjects.iter().cloned());
    // A service may already run on an older backup of these.
    ordered.sort_by_key(|subject| repository(&view, target, subject).is_none_or(|stored| stored.restored.is_none()));
    match volumes_in_bucket(run, target).await {
        Ok(all) => ordered.extend(all.into_iter().filter(|subject| !subjects.contains(subject)).take(MAX_UNKNOWN_VOLUMES)),
        Err(error) => run.warn(format!("the volumes in the bucket cannot be listed: {}", error.message)).await,
    }
    for subject in ordered {
        let location = Location { target, subject };
        if location.record(&run.view()).key.is_none()
            && let Err(error) = location.discover(run).await
        {
            run.warn(format!("the earlier backups of {} cannot be read: {}", location.subject, error.message)).await;
        }
    }
}

async fn volumes_in_bucket(run: &Run, target: NamedId) -> Result<Vec<Subject>, ApiError> {
    let view = run.view();
    let Some(bucket) = view.named(target).and_then(|named| named.content.backup_target()?.bucket.as_ref()) else { return Ok(Vec::new()) };
    let store = S3Store::new(bucket, Subject::Volume(String::new()).path().trim_end_matches('/')).map_err(failed)?;
    Ok(store.directories().await.map_err(failed)?.into_iter().filter(|key| is_volume_key(key)).map(Subject::Volume).collect())
}

fn is_volume_key(key: &str) -> bool {
    let (name, node) = key.split_once('@').map_or((key, None), |(name, node)| (name, Some(node)));
    validate::content(name, &NamedContent::Volume(Volume::default())).is_empty() && node.is_none_or(|id| id.parse::<NodeId>().is_ok())
}
