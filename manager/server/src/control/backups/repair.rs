//! Repairs a repository's index. A backup stores only what the index lacks, so after the loss of a pack,
//! every later backup would refer to data that is gone.

use cluster_api::pb::backup_job::What;
use cluster_api::{ApiError, pb};
use cluster_backup_store::Access;
use cluster_types::backup::Operation;

use super::failed;
use super::repository::{self, Location};
use super::run::Run;

/// Repairs the index if a test or a restore has failed since the last backup. Returns whether it did, in
/// which case the next backup must not rely on an earlier one.
pub(super) async fn after_failure(run: &Run, location: &Location) -> bool {
    let record = location.record(&run.view());
    let failures = [Operation::Verify, Operation::Restore].into_iter().filter_map(|operation| record.failure(operation));
    // If the service has rejected the last backup, all of its data could be read.
    let last = record.backups.last().filter(|last| !last.has_failed_test);
    if failures.map(|failure| failure.at).max().zip(last).is_none_or(|(failed, last)| failed < last.at) {
        return false;
    }
    let Ok(_unread) = run.control.backups.readers.get(location.name()).try_write_owned() else { return false };
    let repaired = repair(run, location).await;
    if let Err(error) = &repaired {
        run.warn(format!("the repository of {} was not checked for lost data: {}", location.subject, error.message)).await;
    }
    repaired.is_ok()
}

async fn repair(run: &Run, location: &Location) -> Result<(), ApiError> {
    let mut writer = location.write(run, true).await?;
    run.activity("checking the repository's index");
    let outcome = async {
        let what = What::RepairIndex(pb::PhaseEnd {});
        let mut process = repository::start(run, run.control.core.node, what, &[(&writer.opened, "")], Access::Manage).await?;
        tokio::select! {
            result = run.finish(&mut process) => result.map(drop),
            reason = writer.lock.keep() => Err(failed(reason)),
        }
    };
    let outcome = outcome.await;
    writer.close().await;
    outcome
}
