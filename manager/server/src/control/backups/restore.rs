//! Restores volumes. The data is restored into scratch volumes first, so the service keeps running
//! until only the renaming of directories remains.

use cluster_api::ApiError;
use cluster_decide::backup::{
    BackupChoice, DataVersion, RestoreOptions, RestorePlan, RestoredVolume, SelectedBackup, commit_restore, is_on_lost_node, lost_together,
    plan_restore, repositories_of, select_backup, targets,
};
use cluster_state::View;
use cluster_types::backup::{Operation, RepositoryStep, Subject};
use cluster_types::{Change, NamedId, NamedStep, NodeState, VolumeMove, VolumeStep};

use super::repository::Location;
use super::run::Run;
use super::{failed, scratch};
use crate::control::explain::hostname;

/// Reads the lists of backups that the state lacks, for a subject and for the volumes that were lost
/// with it. A target that fails is skipped if another one has backups.
pub(super) async fn discover(run: &Run, subject: &Subject, volume: Option<NamedId>) -> Result<(), ApiError> {
    let view = run.view();
    let lost = volume.and_then(|id| view.named(id)).filter(|named| is_on_lost_node(&view, named));
    let companions = lost.map(|named| lost_together(&view, named)).unwrap_or_default();
    let subjects: Vec<Subject> = companions.iter().map(|named| Subject::Volume(named.key())).chain([subject.clone()]).collect();
    for subject in subjects {
        for target in targets(&view).map(|(target, _)| target.id).collect::<Vec<_>>() {
            match (Location { target, subject: subject.clone() }).discover(run).await {
                Err(error) if repositories_of(&run.view(), &subject).all(|stored| stored.backups.is_empty()) => return Err(error),
                Err(error) => run.warn(format!("a backup target cannot be read: {}", error.message)).await,
                Ok(()) => {}
            }
        }
    }
    Ok(())
}

/// Restores a volume whose node is lost from its newest backup, and records a failure.
pub(super) async fn automatically(run: &Run, volume: NamedId) -> Result<(), ApiError> {
    let view = run.view();
    let Some((named, (first, _))) = view.named(volume).zip(targets(&view).next()) else { return Ok(()) };
    let (subject, options) = (Subject::Volume(named.key()), RestoreOptions::default());
    let selected = async {
        discover(run, &subject, Some(volume)).await?;
        select_backup(&run.view(), &subject, None, &BackupChoice::Newest).map_err(failed)
    };
    let selected = Location { target: first.id, subject: subject.clone() }.record_failure(run, Operation::Restore, selected.await).await?;
    let (location, plan) = (Location::from(&selected), |view: &View| plan_restore(view, run.control.core.clock.now(), &selected, &options));
    // The failure is recorded once, and the restore starts as soon as a suitable node joins.
    let _ = location.record_failure(run, Operation::Restore, plan(&run.view()).map_err(failed)).await;
    let is_needed = |view: &View| view.named(volume).is_some_and(|named| is_on_lost_node(view, named));
    run.wait_for(|view| (!is_needed(view) || plan(view).is_ok()).then_some(())).await;
    let _turn = run.control.backups.automatic_restores.acquire().await;
    if !is_needed(&run.view()) {
        return Ok(());
    }
    let outcome = async { execute(run, &plan(&run.view()).map_err(failed)?, true).await };
    location.record_failure(run, Operation::Restore, outcome.await).await
}

/// Performs a restore. An automatic one is abandoned if the lost node returns first.
pub(super) async fn execute(run: &Run, plan: &RestorePlan, is_automatic: bool) -> Result<(), ApiError> {
    let replaced: Vec<NamedId> = plan.volumes.iter().filter_map(|volume| volume.replaces).collect();
    let versions = || replaced.iter().map(|id| DataVersion::of(&run.view(), *id)).collect::<Vec<_>>();
    let before = versions();
    let check_unchanged = || {
        let view = run.view();
        if is_automatic && !replaced.iter().filter_map(|id| view.named(*id)).all(|named| is_on_lost_node(&view, named)) {
            return Err(failed("the volume's node came back, so its data was kept"));
        }
        if versions() == before {
            Ok(())
        } else {
            Err(failed("the volume was moved, restored or removed in the meantime, so nothing was changed"))
        }
    };
    let backups: Vec<SelectedBackup> = plan.volumes.iter().map(|volume| volume.source.clone()).collect();
    let filled = scratch::fill(run, plan.node, &backups).await?;
    check_unchanged()?;
    stop_users(run, plan, &replaced).await?;
    check_unchanged()?;
    let restored = plan.volumes.iter().zip(&filled).map(|(volume, filled)| RestoredVolume {
        name: volume.name.clone(),
        id: volume.replaces,
        scratch: filled.volume.clone(),
    });
    let view = run.view();
    let (mut changes, kept) = commit_restore(&view, run.control.core.clock.now(), run.id(), &restored.collect::<Vec<_>>());
    for selected in &backups {
        changes.extend(Location::from(selected).changes(&view, RepositoryStep::Restored(selected.backup.clone()))?);
    }
    run.propose(changes).await?;
    wait_for_renames(run, plan).await?;
    report(run, plan, &kept).await;
    Ok(())
}

async fn stop_users(run: &Run, plan: &RestorePlan, volumes: &[NamedId]) -> Result<(), ApiError> {
    if volumes.is_empty() {
        return Ok(());
    }
    let step = NamedStep::Move(VolumeStep::Leave(VolumeMove { id: run.id(), to: plan.node, is_restore: true }));
    let no_removal = run.control.moves.removals.write().await;
    run.propose(volumes.iter().map(|id| Change::Named(*id, step.clone())).collect()).await?;
    drop(no_removal);
    run.activity("stopping the tasks that use the volume");
    run.wait_for(|view| volumes.iter().all(|id| view.volume_user(*id).is_none()).then_some(())).await;
    // If the node is lost, the scratch volumes are out of reach.
    run.control.core.wait_for_reconnects(&[plan.node]).await;
    let view = run.view();
    let is_ready = view.node(plan.node).is_some_and(|node| node.status.state == NodeState::Ready);
    if is_ready { Ok(()) } else { Err(failed(format!("{} is no longer ready, so nothing was changed", hostname(&view, plan.node)))) }
}

async fn wait_for_renames(run: &Run, plan: &RestorePlan) -> Result<(), ApiError> {
    run.activity("moving the restored data into place");
    let check = |view: &View| {
        let volumes = plan.volumes.iter().flat_map(|volume| view.volumes_named(&volume.name)).filter_map(|named| named.content.volume());
        let is_pending = volumes.filter(|volume| volume.node == Some(plan.node)).any(|volume| volume.pending.is_some());
        let is_down = view.node(plan.node).is_none_or(|node| node.status.state == NodeState::Down);
        (!is_pending || is_down).then_some(is_pending)
    };
    if run.wait_for(check).await {
        let error = failed(format!("{} went down before it had moved the restored data into place", hostname(&run.view(), plan.node)));
        return Err(error.hint("the restore completes when that host returns; to restore on another host instead, run the command again"));
    }
    Ok(())
}

async fn report(run: &Run, plan: &RestorePlan, kept: &[String]) {
    let host = hostname(&run.view(), plan.node);
    for volume in &plan.volumes {
        run.outcome(format!("Restored volume {} on {host} from backup {}.", volume.name, volume.source.backup.short_id())).await;
    }
    for name in kept {
        run.outcome(format!("The replaced data is kept as volume {name}. To delete it: cluster volume rm {name}")).await;
    }
}
