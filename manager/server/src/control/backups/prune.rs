//! Deletes the data of expired backups.

use std::collections::BTreeSet;

use cluster_api::pb::RepositoryFile;
use cluster_api::pb::backup_job::What;
use cluster_api::{ApiError, pb};
use cluster_backup_store::Access;
use cluster_types::backup::{Operation, RepositoryStep};

use super::failed;
use super::repository::{self, Location, Writer};
use super::run::Run;

/// Prunes a repository. Does nothing while one of its backups is being read.
pub(super) async fn prune(run: &Run, location: &Location) -> Result<(), ApiError> {
    let Ok(_unread) = run.control.backups.readers.get(location.name()).try_write_owned() else { return Ok(()) };
    let outcome = async {
        let mut writer = location.write(run, true).await?;
        let outcome = delete_expired(run, &mut writer).await;
        writer.close().await;
        outcome
    };
    location.record_failure(run, Operation::Prune, outcome.await).await
}

async fn delete_expired(run: &Run, writer: &mut Writer) -> Result<(), ApiError> {
    let view = run.control.core.read_after_writes().await?;
    let (record, is_private) = (writer.location.record(&view), writer.location.target(&view)?.1.bucket.is_none());
    let stored = writer.opened.store.list(RepositoryFile::FileSnapshot).await.map_err(failed)?;
    let kept: BTreeSet<&String> = record.backups.iter().map(|backup| &backup.id).collect();
    if let Some(missing) = record.backups.iter().find(|backup| record.is_protected(&backup.id) && !stored.contains_key(&backup.id)) {
        return Err(failed(format!("backup {} is missing from the repository, so the older ones are kept", missing.short_id())));
    }
    // An unknown snapshot in a bucket may be a user's. On a host, it is left from an earlier prune.
    let is_unwanted = |id: &String| record.expired.contains(id) || (is_private && !kept.contains(id));
    let what = What::Prune(pb::PruneJob { snapshots: stored.into_keys().filter(is_unwanted).collect() });
    let mut process = repository::start(run, run.control.core.node, what, &[(&writer.opened, "")], Access::Manage).await?;
    tokio::select! {
        result = run.finish(&mut process) => result?,
        reason = writer.lock.keep() => return Err(failed(reason)),
    };
    writer.location.step(run, RepositoryStep::Pruned(record.expired.clone())).await
}
