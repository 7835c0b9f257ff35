//! Backs up the cluster state and the images, and restores the images.

use std::sync::Arc;

use bytes::Bytes;
use cluster_api::pb::backup_job::What;
use cluster_api::pb::store_job::Source;
use cluster_api::{ApiError, pb};
use cluster_backup_store::Access;
use cluster_decide::storage::backup::{fingerprint, image_blobs};
use cluster_types::NamedId;
use cluster_types::backup::{BackupRecord, Operation, Recovery, RepositoryStep, Retention, STATE_FILE, Subject};

use super::capture;
use super::recovery::with_recovery;
use super::repository::{self, Location, Writer};
use super::run::Run;

/// Backs up the images and the state, each only if it has changed since its last backup.
pub(super) async fn refresh(run: &Run, target: NamedId) -> Result<(), ApiError> {
    for subject in [Subject::Images, Subject::State] {
        let (location, view) = (Location { target, subject }, run.view());
        let is_stored = location.subject == Subject::State || location.target(&view)?.1.bucket.is_some();
        let last = location.record(&view).backups.pop().map(|backup| backup.fingerprint);
        if is_stored && last != Some(fingerprint(&view, &location.subject)) {
            back_up(run, &location).await?;
        }
    }
    Ok(())
}

/// Backs up the state or the images.
pub(super) async fn back_up(run: &Run, location: &Location) -> Result<(), ApiError> {
    let attempt = || async {
        let mut writer = location.write(run, false).await?;
        let outcome = store(run, &mut writer).await;
        writer.close().await;
        outcome
    };
    location.record_failure(run, Operation::Backup, run.failed_holders.retry(attempt).await).await
}

async fn store(run: &Run, writer: &mut Writer) -> Result<(), ApiError> {
    let (view, location) = (run.control.core.read_current().await?, writer.location.clone());
    let (source, input) = if location.subject == Subject::State {
        let state = Arc::clone(&view);
        let encoded = cluster_async::spawn_blocking(move || state.fork().encode()).await;
        (Source::Input(STATE_FILE.to_owned()), encoded.map_err(|error| ApiError::internal(error.to_string()))?.into())
    } else {
        (
            Source::Blobs(pb::BlobSource { sizes: image_blobs(&view).into_iter().map(|blob| (blob.digest, blob.size)).collect() }),
            Bytes::new(),
        )
    };
    let backups = capture::store(run, run.control.core.node, std::slice::from_mut(writer), source, input).await?;
    let (fingerprint, retention) = (fingerprint(&view, &location.subject), location.target(&view)?.1.defaults.retention);
    let complete = |backup| (&location, BackupRecord { fingerprint, ..backup }, retention.unwrap_or(Retention::DEFAULT));
    capture::record(run, backups.into_iter().map(complete).collect(), None).await
}

/// Adds the newest backup of the images to the leader's registry, from which other nodes fetch them.
pub(super) async fn restore_images(run: &Run, target: NamedId) -> Result<(), ApiError> {
    let location = Location { target, subject: Subject::Images };
    let outcome = async {
        location.discover(run).await?;
        if let Some(backup) = location.record(&run.view()).backups.pop() {
            let (reader, what) = (location.read(run).await?, What::RestoreImages(pb::PhaseEnd {}));
            let repositories = [(&reader.opened, backup.id.as_str())];
            run.finish(&mut repository::start(run, run.control.core.node, what, &repositories, Access::Read).await?).await?;
            location.step(run, RepositoryStep::Restored(backup)).await?;
        }
        let view = run.view();
        let is_waiting = location.target(&view)?.1.recovery == Some(Recovery::RestoringImages);
        let change = view.named(target).filter(|_| is_waiting).and_then(|named| with_recovery(named, Some(Recovery::RestoringVolumes)));
        run.propose(change.into_iter().collect()).await.map(drop)
    };
    location.record_failure(run, Operation::Restore, outcome.await).await
}
