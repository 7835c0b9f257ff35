//! Restores a backup into a scratch volume, which no service uses.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use cluster_api::ApiError;
use cluster_api::pb::backup_job::What;
use cluster_backup_store::Access;
use cluster_decide::storage::backup::{SelectedBackup, dump_loader, scratch_volume};
use cluster_types::{Change, Named, NodeId, Object};

use super::repository::{self, Location, Reader};
use super::run::Run;
use super::trial::RunningTrial;
use super::{failed, stall};
use crate::control::explain::hostname;
use crate::control::volume::inventory;

const SPACE_CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// A scratch volume with the data of a backup.
pub(super) struct Scratch {
    pub(super) volume: Arc<Named>,
    /// Keeps the backup from expiring.
    _reader: Reader,
}

/// Restores each backup into a scratch volume on `node`.
pub(super) async fn fill(run: &Run, node: NodeId, backups: &[SelectedBackup]) -> Result<Vec<Scratch>, ApiError> {
    let mut filled = Vec::new();
    for (number, selected) in (0..).zip(backups) {
        run.activity(format!("restoring {} on {}", selected.subject, hostname(&run.view(), node)));
        let reader = Location::from(selected).read(run).await?;
        let volume = scratch_volume(run.id(), number, node);
        run.propose(vec![Change::Create(Object::Named(Arc::clone(&volume)))]).await?;
        let source = [(&reader.opened, selected.backup.id.as_str())];
        if selected.backup.method.is_dump() {
            let planned = run.view();
            let (service, command) = dump_loader(&planned, selected).map_err(failed)?;
            let part = run.part();
            let trial =
                RunningTrial::start(&part, &service, node, &BTreeMap::from([(selected.name().to_owned(), volume.name.clone())])).await?;
            trial.settle().await?;
            let loaded = tokio::select! {
                loaded = stall::watch(&part, &planned, (selected.key(), "dump.restore"), trial.execute(command, &source)) => loaded,
                error = until_disk_is_full(run, node) => Err(error),
            };
            loaded.map_err(|error| failed(format!("the dump cannot be loaded: {}", error.message)).output(&error.output))?;
            trial.stop().await?;
        } else {
            let what = What::RestoreVolume(volume.name.clone());
            run.finish(&mut repository::start(run, node, what, &source, Access::Read).await?).await?;
        }
        filled.push(Scratch { volume, _reader: reader });
    }
    Ok(filled)
}

/// Returns once a node has only its reserve of space left. A container loads a dump without knowing that reserve.
async fn until_disk_is_full(run: &Run, node: NodeId) -> ApiError {
    while inventory::of_node(&run.control.core, node).await.ok().flatten().is_none_or(|inventory| inventory.spare_bytes > 0) {
        tokio::time::sleep(SPACE_CHECK_INTERVAL).await;
    }
    failed(format!("the disk of {} is nearly full", hostname(&run.view(), node)))
}

impl From<&SelectedBackup> for Location {
    fn from(selected: &SelectedBackup) -> Self {
        Self { target: selected.target, subject: selected.subject.clone() }
    }
}
