//! Control methods to create, change and remove backup targets.

use std::sync::Arc;

use cluster_api::convert::backup_target;
use cluster_api::{ApiError, pb};
use cluster_backup_store::{RepositoryLock, Store};
use cluster_decide::queries::backup_policy::check_defaults;
use cluster_decide::queries::backups::{repositories, repository, targets};
use cluster_decide::storage::backup::unfinished_recovery;
use cluster_state::View;
use cluster_types::backup::{BackupTarget, Subject};
use cluster_types::{Author, Change, Meta, Named, NamedContent, NamedId, NamedKind, ObjectKey};

use super::repository::{Location, bucket_store, lock_owner, unlock};
use super::run::{self, ProgressStream, Run};
use super::{catalog, cluster_data, failed, owner};
use crate::control::caller::Requester;
use crate::control::{ControlService, named, reference, required};
use crate::core::{Core, require_cluster};
use crate::request::IdempotencyKey;

/// Tests a target, and then creates or changes it.
pub(crate) async fn set(control: &ControlService, by: &Requester, request: pb::SetBackupTargetRequest) -> Result<ProgressStream, ApiError> {
    let view = control.core.read_current().await?;
    let known = request.update.then(|| reference::named(&view, NamedKind::BackupTarget, &request.name)).transpose()?.cloned();
    let before = known.as_ref().and_then(|known| known.content.backup_target());
    let target = backup_target(required("settings", request.settings)?, before)?;
    check_defaults(&target.defaults).map_err(failed)?;
    let author = by.author(String::new())?;
    if let Some(known) = known {
        return run::stream(control, |run| update(run, known, author, target));
    }
    let (id, content) = (NamedId::from_bits(rand::random()), NamedContent::BackupTarget(Box::new(target.clone())));
    named::validate_new(
        &view,
        &Named { meta: Meta::default(), id, name: request.name.clone(), labels: [].into(), author: author.clone(), content },
    )?;
    check_new(&view, &target)?;
    run::stream(control, |run| create(run, request.name, author, target))
}

fn check_new(view: &View, target: &BackupTarget) -> Result<(), ApiError> {
    let place = |target: &BackupTarget| (target.location(), target.bucket.as_ref().map(|bucket| bucket.endpoint.clone()));
    if let Some((other, _)) = targets(view).find(|(_, other)| place(other) == place(target)) {
        return Err(failed(format!("backup target {} already uses {}", other.name, target.location())));
    }
    if target.bucket.is_none() && view.node_count() < 2 {
        let error = failed("the cluster has only one host, so no other host can store its backups");
        return Err(error.hint("add a host, or use a bucket: cluster backup-target create NAME s3://BUCKET/PREFIX"));
    }
    Ok(())
}

async fn create(run: Run, name: String, author: Author, target: BackupTarget) -> Result<(), ApiError> {
    test_bucket(&run, &target, true).await?;
    owner::claim(&run.view(), &target).await?;
    let (location, content) = (target.location(), NamedContent::BackupTarget(Box::new(target)));
    let id = run.control.core.upsert_named(IdempotencyKey::random(), None, &name, author, content).await?.id;
    if let Err(error) = cluster_data::back_up(&run, &Location { target: id, subject: Subject::State }).await {
        run.propose(removal(&run.view(), id)).await?;
        return Err(ApiError { message: format!("the target was not created, because a first backup failed: {}", error.message), ..error });
    }
    catalog::read(&run, id).await;
    run.outcome(format!("Created backup target {name} at {location}.")).await;
    Ok(())
}

async fn update(run: Run, known: Arc<Named>, author: Author, target: BackupTarget) -> Result<(), ApiError> {
    let (view, key) = (run.view(), test_bucket(&run, &target, false).await?);
    let stored = repository(&view, known.id, &Subject::State).and_then(|stored| stored.key.as_ref());
    if key.zip(stored).is_some_and(|(key, stored)| key != stored.bytes()) {
        return Err(failed("these settings lead to another repository than the target's").hint("create a new target for it"));
    }
    if let Err(error) = owner::is_owner(&view, &target).await {
        run.warn(format!("backups will fail: {}", error.message)).await;
    }
    let content = NamedContent::BackupTarget(Box::new(target));
    run.control.core.upsert_named(IdempotencyKey::random(), Some(&known), &known.name, author, content).await?;
    run.outcome(format!("Updated backup target {}.", known.name)).await;
    Ok(())
}

/// Checks that files can be listed, read, written and deleted in a bucket, and that the passphrase
/// is right. Returns the key of the state's repository, or `None` if the target has no bucket.
async fn test_bucket(run: &Run, target: &BackupTarget, create: bool) -> Result<Option<Vec<u8>>, ApiError> {
    let Some(store) = bucket_store(target, &Subject::State)? else { return Ok(None) };
    let store: Arc<dyn Store> = Arc::new(store.with_short_retries());
    let (view, opened) = (run.view(), unlock(run, target, Arc::clone(&store), create).await?);
    if opened.key.is_empty() {
        return Err(failed(format!("there are no backups at {}", target.location())).hint("check the endpoint"));
    }
    let cluster = require_cluster(&view)?.id.to_string();
    if opened.snapshots.iter().any(|snapshot| snapshot.cluster != cluster) {
        let error = failed(format!("{} holds the backups of another cluster", target.location()));
        return Err(
            error.hint("use another prefix, or bring that cluster back on an empty host: cluster recover --from s3://BUCKET/PREFIX")
        );
    }
    // The name differs from that of a running backup, whose lock would otherwise be removed.
    let lock = RepositoryLock::acquire(store, &opened.key, &format!("{}-test", lock_owner(&view)?), false).await;
    lock.map_err(failed)?.try_release().await.map_err(failed)?;
    Ok(Some(opened.key))
}

/// Removes a target and the records of its repositories. The backups stay where they are.
pub(crate) async fn remove(core: &Core, key: IdempotencyKey, request: pb::RemoveNamedRequest) -> Result<pb::RemoveNamedResponse, ApiError> {
    let view = core.read_current().await?;
    let Ok(found) = reference::named(&view, NamedKind::BackupTarget, &request.reference) else {
        return named::remove(core, key, NamedKind::BackupTarget, request).await;
    };
    // This ends a rehearsal of a recovery, without having written to the target.
    if let Some(awaited) = found.content.backup_target().and_then(|target| target.recovery).and_then(|_| unfinished_recovery(&view)) {
        return Err(failed(format!("the recovery from this target has yet to restore {awaited}")).hint("wait for it: cluster status"));
    }
    core.propose(key, removal(&view, found.id)).await?;
    Ok(pb::RemoveNamedResponse { id: found.id.to_string() })
}

fn removal(view: &View, target: NamedId) -> Vec<Change> {
    let records = repositories(view).filter(|(_, stored)| stored.target == target).map(|(named, _)| named.id);
    records.chain([target]).map(|id| Change::Remove { key: ObjectKey::Named(id), expect: None }).collect()
}
