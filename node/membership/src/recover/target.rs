//! Fetches the newest backup of the cluster state from a backup target.

use std::path::Path;
use std::sync::Arc;

use cluster_agent::HostStore;
use cluster_api::convert::backup_target;
use cluster_api::pb::backup_job::What;
use cluster_api::{ApiError, pb};
use cluster_backup_store::{Access, DirectoryStore, Grant, Process, ProcessEvent, S3Store, Store};
use cluster_manager::recovery::RecoverySource;
use cluster_types::backup::{INCARNATION_TAG, STATE_FILE, Subject};

/// Returns the encoded state, and where it came from. The location is a bucket, or the directory in
/// which this host keeps its copies for a `hosts` target.
pub(super) async fn fetch_state(host: &dyn HostStore, settings: pb::BackupTargetSettings) -> Result<(Vec<u8>, RecoverySource), ApiError> {
    let location = settings.location.clone();
    let settings = if location.starts_with('/') { pb::BackupTargetSettings { location: "hosts".to_owned(), ..settings } } else { settings };
    let (passphrase, ca_certificates) = (settings.passphrase.clone(), settings.ca_certificates.clone());
    let (bucket, path) = (backup_target(settings, None)?.bucket, Subject::State.path());
    let (store, owner): (Arc<dyn Store>, _) = match &bucket {
        Some(bucket) => {
            let store = S3Store::new(bucket, &path).map_err(ApiError::precondition)?;
            let owner = store.owner().await.map_err(ApiError::precondition)?;
            (Arc::new(store), owner.map(|incarnation| format!("{INCARNATION_TAG}{incarnation}")))
        }
        None => (Arc::new(DirectoryStore::new(Path::new(&location).join(path))), None),
    };
    let start = |what, repository, access| {
        let job = pb::BackupJob { repositories: vec![repository], ca_certificates: ca_certificates.clone(), what: Some(what) };
        let grants = vec![Grant { store: Arc::clone(&store), access, fence: None }];
        host.start_backup_process().map(|stream| Process::start(stream, &location, job, grants)).map_err(ApiError::precondition)
    };
    let mut opening = start(What::Open(pb::OpenJob { passphrase, create: false }), pb::JobRepository::default(), Access::Manage)?;
    let pb::JobResult { key, snapshots } = opening.finish(drop).await.map_err(ApiError::precondition)?;
    // An earlier incarnation may have kept making backups after the owner had replaced it.
    let is_of_owner = |snapshot: &pb::JobSnapshot| owner.as_ref().is_some_and(|tag| snapshot.tags.contains(tag));
    let newest = snapshots.into_iter().max_by_key(|snapshot| (is_of_owner(snapshot), snapshot.time_ms)).ok_or_else(|| {
        let error = ApiError::precondition(format!("{location} has no backup of a cluster"));
        error.hint("give the location exactly as in `cluster backup-target create`, including its prefix")
    })?;
    let mut reading = start(
        What::Read(STATE_FILE.to_owned()),
        pb::JobRepository { key: key.clone(), snapshot: newest.id, tags: Vec::new() },
        Access::Read,
    )?;
    let mut state = Vec::new();
    loop {
        match reading.next().await.map_err(ApiError::precondition)? {
            ProcessEvent::Data(data) => state.extend(data),
            ProcessEvent::Done(_) => return Ok((state, RecoverySource { bucket, key })),
            _ => {}
        }
    }
}
