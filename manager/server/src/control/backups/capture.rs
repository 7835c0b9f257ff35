//! Backs up volumes, and records a backup once its data is stored.

use std::sync::Arc;

use bytes::Bytes;
use cluster_api::pb::RepositoryFile;
use cluster_api::pb::backup_frame::Item;
use cluster_api::pb::backup_job::What;
use cluster_api::pb::store_job::Source;
use cluster_api::{ApiError, pb};
use cluster_backup_store::Access;
use cluster_decide::storage::backup::{CapturePlan, DataVersion, detect_shrink, expired_backups, is_dumped, long_pause, plan_capture};
use cluster_types::backup::{BackupRecord, CaptureMethod, Operation, RepositoryStep, Retention, Subject};
use cluster_types::bytes::format_bytes;
use cluster_types::{Named, NamedId, NodeId};
use futures::FutureExt as _;
use futures::future::{OptionFuture, join_all, select_all};

use super::repository::{self, Location, Writer, backup_record};
use super::run::Run;
use super::{failed, repair, stall};
use crate::control::volume::inventory;
use crate::core::require_cluster;

const INPUT_CHUNK_BYTES: usize = 256 << 10;

/// Backs up a volume to a target, together with the volumes that must be captured with it.
/// With `accepts_size`, a user confirms that the volume was meant to shrink.
pub(super) async fn back_up_volume(run: &Run, target: NamedId, volume: &Arc<Named>, accepts_size: bool) -> Result<(), ApiError> {
    let node = volume.content.volume().and_then(|volume| volume.node).ok_or_else(|| failed("the volume has no data yet"))?;
    // Only copies of files take turns, because a dump can wait for a long time and pauses nothing.
    let turn = (!is_dumped(&run.view(), volume)).then(|| run.control.backups.nodes.get(node));
    let must_wait = turn.as_ref().is_some_and(|turn| turn.try_lock().is_err());
    run.activity(if must_wait { "waiting for another backup on the volume's host" } else { "starting the backup" });
    let _turn = OptionFuture::from(turn.map(tokio::sync::Mutex::lock_owned)).await;
    let plan = plan_capture(&run.view(), target, volume.id).map_err(failed)?;
    let attempt = || async {
        let mut writers = Vec::new();
        let outcome = capture(run, target, &plan, &mut writers, accepts_size.then_some(volume.id)).await;
        join_all(writers.into_iter().map(Writer::close)).await;
        outcome
    };
    let outcome = run.failed_holders.retry(attempt).await;
    Location { target, subject: Subject::Volume(volume.key()) }.record_failure(run, Operation::Backup, outcome).await
}

async fn capture(
    run: &Run,
    target: NamedId,
    plan: &CapturePlan,
    writers: &mut Vec<Writer>,
    accepted: Option<NamedId>,
) -> Result<(), ApiError> {
    let versions = || plan.volumes.iter().map(|(named, _)| DataVersion::of(&run.view(), named.id)).collect::<Vec<_>>();
    let before = versions();
    for (named, _) in &plan.volumes {
        let location = Location { target, subject: Subject::Volume(named.key()) };
        let is_repaired = repair::after_failure(run, &location).await;
        writers.push(Writer { reads_everything: is_repaired, ..location.write(run, false).await? });
    }
    // The command or its task may have changed during the wait for the repository.
    let (planned, dumped) = (run.view(), plan.volumes.first().map(|(named, _)| named).filter(|_| plan.dump.is_some()));
    let source = match dumped {
        Some(named) => {
            let dump = plan_capture(&planned, target, named.id).map_err(failed)?.dump;
            let (task, command) = dump.ok_or_else(|| failed("the service has stopped, or no longer has a dump command"))?;
            Source::Dump(pb::CommandJob { task: task.to_string(), command })
        }
        None => Source::Volumes(pb::VolumeSource {
            names: plan.volumes.iter().map(|(named, _)| named.name.clone()).collect(),
            max_pause_ms: plan.max_pause.map_or(0, |limit| u64::try_from(limit.as_millis()).unwrap_or(u64::MAX)),
            may_be_unused: plan.may_be_unused,
            writers: plan.writers.iter().map(ToString::to_string).collect(),
            may_add_uploads: true,
        }),
    };
    inventory::check_generations(&run.control.core, &Vec::from_iter(plan.volumes.iter().map(|(named, _)| named.id))).await?;
    let stored = store(run, plan.node, writers, source, Bytes::new());
    let backups = match dumped {
        Some(named) => stall::watch(run, &planned, (&named.key(), stall::DUMP_COMMAND), stored).await?,
        None => stored.await?,
    };
    if versions() != before {
        return Err(failed("the volume was moved, restored or removed during the backup"));
    }
    let retentions = plan.volumes.iter().map(|(_, retention)| *retention);
    let backups = writers.iter().zip(backups).zip(retentions).map(|((writer, backup), kept)| (&writer.location, backup, kept));
    record(run, backups.collect(), accepted).await
}

/// Stores a snapshot in each repository, and returns their records. `input` is the data of an input
/// source.
pub(super) async fn store(
    run: &Run,
    node: NodeId,
    writers: &mut [Writer],
    source: Source,
    input: Bytes,
) -> Result<Vec<BackupRecord>, ApiError> {
    let (view, at) = (run.view(), run.control.core.clock.now());
    let mut parents = Vec::new();
    for writer in &*writers {
        let stored = writer.opened.store.list(RepositoryFile::FileSnapshot).await.map_err(failed)?;
        let known = writer.location.record(&view).backups.into_iter().map(|backup| backup.id);
        parents.push(known.rev().find(|id| stored.contains_key(id) && !writer.reads_everything).unwrap_or_default());
    }
    let has_input = matches!(source, Source::Input(_));
    let job = pb::StoreJob { time_ms: at.0, cluster: require_cluster(&view)?.id.to_string(), source: Some(source) };
    let repositories: Vec<_> = writers.iter().zip(&parents).map(|(writer, parent)| (&writer.opened, parent.as_str())).collect();
    let mut process = repository::start(run, node, What::Store(job), &repositories, Access::Append).await?;
    for chunk in input.chunks(INPUT_CHUNK_BYTES) {
        process.send(Item::Data(input.slice_ref(chunk))).await;
    }
    if has_input {
        process.send(Item::PhaseEnd(pb::PhaseEnd {})).await;
    }
    let locks: Vec<_> = writers.iter_mut().map(|writer| writer.lock.keep().boxed()).collect();
    let result = tokio::select! {
        result = run.finish(&mut process) => result?,
        (reason, ..) = select_all(locks) => return Err(failed(reason)),
    };
    // The node is not trusted with the time, which decides what retention keeps.
    let is_stored = |(position, snapshot): &(usize, &pb::JobSnapshot)| process.has_stored(*position, &snapshot.id);
    let stored = result.snapshots.iter().enumerate().filter(is_stored);
    let record = |((_, snapshot), writer): ((_, &pb::JobSnapshot), &Writer)| {
        backup_record(&pb::JobSnapshot { time_ms: at.0, tags: writer.opened.tags.clone(), ..snapshot.clone() })
    };
    let backups: Vec<BackupRecord> = stored.zip(&*writers).map(record).collect();
    if backups.len() == parents.len() { Ok(backups) } else { Err(failed("the host reported a backup that it did not store")) }
}

/// Records backups in one entry, reports them, and then applies the retention. The volume `accepted` may
/// have any size.
pub(super) async fn record(
    run: &Run,
    backups: Vec<(&Location, BackupRecord, Retention)>,
    accepted: Option<NamedId>,
) -> Result<(), ApiError> {
    let (mut changes, mut warnings, view) = (Vec::new(), Vec::new(), run.view());
    for (location, backup, _) in &backups {
        let (stored, volume) = (location.record(&view), location.volume(&view).filter(|volume| Some(volume.id) != accepted));
        let larger = volume.and_then(|volume| detect_shrink(&stored, volume, backup));
        changes.extend(location.changes(&view, RepositoryStep::Stored(backup.clone()))?);
        if larger.map(|larger| &larger.id) != stored.shrunk_from.as_ref() {
            changes.extend(location.changes(&view, RepositoryStep::ShrunkFrom(larger.map(|larger| larger.id.clone())))?);
        }
        warnings.extend(larger.map(|it| format!("{} had {} in backup {}", location.subject, format_bytes(it.size), it.short_id())));
    }
    let view = run.propose(changes).await?;
    for warning in warnings {
        run.warn(warning).await;
    }
    for (location, backup, retention) in backups {
        run.outcome(describe(location, location.target(&view)?.0, &backup)).await;
        if let Some(problem) = long_pause(&view, &location.record(&view), 1) {
            run.warn(format!("{}; {}", problem.what, problem.fix)).await;
        }
        // A backup that is being restored or tested must stay, so a later run drops it instead.
        let Ok(_unread) = run.control.backups.readers.get(location.name()).try_write_owned() else { continue };
        let current = run.view();
        let expired = expired_backups(&current, &location.record(&current), retention);
        if !expired.is_empty() {
            // The next backup tries again.
            let _ = location.step(run, RepositoryStep::Expire(expired)).await;
        }
    }
    Ok(())
}

fn describe(location: &Location, target: &str, backup: &BackupRecord) -> String {
    let how = match backup.method {
        CaptureMethod::Idle => String::new(),
        CaptureMethod::Pause => format!(", paused for {} ms", backup.pause.as_micros().div_ceil(1_000)),
        CaptureMethod::Snapshot => ", from a file system snapshot".to_owned(),
        CaptureMethod::Dump => ", as a dump".to_owned(),
        CaptureMethod::Live => ", as a live copy that may be inconsistent".to_owned(),
        CaptureMethod::Online => ", as an online backup of PostgreSQL, because too much changes for a pause".to_owned(),
        CaptureMethod::Mysqldump => ", as a dump by mysqldump, because too much changes for a pause".to_owned(),
        CaptureMethod::Mongodump => {
            ", as a dump by mongodump that is not from one instant, because too much changes for a pause".to_owned()
        }
    };
    let (size, added) = (format_bytes(backup.size), format_bytes(backup.added));
    format!("Stored backup {} of {} in {target} ({size}, {added} new{how}).", backup.short_id(), location.subject)
}
