//! Starts the work that is due, with a limit on how much of it runs at once.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use cluster_api::ApiError;
use cluster_decide::queries::backup_policy::Policies;
use cluster_decide::storage::backup::{BackupChoice, Job, Lane, agenda, lane, select_backup};
use cluster_types::backup::{RepositoryStep, Subject};
use cluster_types::{Change, Named, NamedId, NamedKind, Object};
use tokio::task::JoinSet;

use super::repository::Location;
use super::run::Run;
use super::{capture, catalog, cluster_data, copy, failed, prune, restore, verify};
use crate::control::ControlService;

/// The interval at which the agenda is computed.
const TICK: Duration = Duration::from_secs(1);
/// The time between attempts to read outdated lists of backups.
const LIST_RETRY_DELAY: Duration = Duration::from_secs(30);
/// The number of nodes that make scheduled backups at once.
const MAX_BUSY_NODES: usize = 8;

/// Runs until the future is dropped, which cancels all scheduled work.
pub(super) async fn run(control: &ControlService) {
    let (mut running, mut busy) = (JoinSet::new(), BTreeSet::new());
    loop {
        cluster_async::tick(TICK).await;
        while let Some(ended) = running.try_join_next() {
            // After a panic, ending this task hands the leadership over.
            let Ok(lane) = ended else { return };
            busy.remove(&lane);
        }
        let (view, now) = (control.core.raft.view(), control.core.clock.now());
        for (_, job) in agenda(&view).into_iter().take_while(|(due, _)| *due <= now) {
            let lane = lane(&view, &job);
            let is_node = |lane: &&Lane| matches!(lane, Lane::Node(_));
            if (is_node(&&lane) && busy.iter().filter(is_node).count() >= MAX_BUSY_NODES) || !busy.insert(lane.clone()) {
                continue;
            }
            let run = Run::new(control);
            running.spawn(async move {
                if let Err(error) = perform(&run, &job).await {
                    tracing::debug!(?job, error = error.message, "scheduled backup work failed");
                }
                lane
            });
        }
    }
}

async fn perform(run: &Run, job: &Job) -> Result<(), ApiError> {
    let view = run.view();
    let location = |target: &NamedId, subject: &Subject| Location { target: *target, subject: subject.clone() };
    match job {
        Job::BackUp(target, Subject::Volume(key)) => {
            let volume = view.named_by_name(NamedKind::Volume, key).ok_or_else(|| failed("the volume was removed"))?;
            capture::back_up_volume(run, *target, volume, false).await
        }
        Job::BackUp(target, subject) => cluster_data::back_up(run, &location(target, subject)).await,
        Job::Verify(target, subject) => {
            verify::verify(run, &select_backup(&view, subject, Some(*target), &BackupChoice::Newest).map_err(failed)?).await
        }
        Job::Prune(target, subject) => prune::prune(run, &location(target, subject)).await,
        Job::Copy(target, subject) => copy::complete(run, &location(target, subject)).await,
        Job::MarkOverdue(target, subject) => location(target, subject).step(run, RepositoryStep::Overdue).await,
        Job::RestoreImages(target) => cluster_data::restore_images(run, *target).await,
        Job::ReadLists(target) => {
            catalog::refresh(run, *target).await;
            // No failure is recorded, so the job stays due. Its lane delays the next attempt.
            tokio::time::sleep(LIST_RETRY_DELAY).await;
            Ok(())
        }
        Job::Restore(volume) => restore::automatically(run, *volume).await,
        Job::Inherit(volume) => {
            let Some(named) = view.named(*volume) else { return Ok(()) };
            let Some(labels) = Policies::of(&view).labels_to_inherit(named) else { return Ok(()) };
            let object = Object::Named(Arc::new(Named { labels, ..Named::clone(named) }));
            run.propose(vec![Change::Update { object, expect: named.meta.version }]).await.map(drop)
        }
    }
}
