//! Restores volumes. The data is restored into scratch volumes first, so the service keeps running
//! until only the renaming of directories remains.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use cluster_api::ApiError;
use cluster_decide::queries::backups::{recovery, repositories_of, targets};
use cluster_decide::queries::standbys::copy_holders;
use cluster_decide::queries::volumes::{node_of, require_unchanged};
use cluster_decide::storage::backup::swap::SwapPlan;
use cluster_decide::storage::backup::{
    BackupChoice, DataVersion, LifeProbe, RestoreOptions, RestorePlan, RestoredVolume, SelectedBackup, begin_restore, commit_empty,
    commit_restore, daemon_address, is_on_lost_node, life_probes, plan_restore, restored_with, select_backup,
};
use cluster_state::View;
use cluster_types::backup::{Operation, RepositoryStep, Subject};
use cluster_types::{Change, Named, NamedContent, NamedId, NodeId, NodeState};

use super::repository::Location;
use super::run::Run;
use super::{failed, scratch};
use crate::control::explain::hostname;
use crate::control::volume::inventory;

/// How long the host of a lost node may take to show that it is alive.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
/// How long an automatic restore waits for a lost node whose daemon accepts connections.
const RECONNECT_TIMEOUT: Duration = Duration::from_secs(30);
/// The warning for a recovered cluster that a node has called which its state lacks.
pub(super) const NEWER_HOST: &str = "a host that joined after the last backup of the state has survived, and may have newer data";

/// Reads the lists of backups that the state lacks, for a subject and for the volumes that are restored
/// with it. A target that fails is skipped if another one has backups.
pub(super) async fn discover(run: &Run, subject: &Subject, volume: Option<NamedId>) -> Result<(), ApiError> {
    let view = run.view();
    let (others, is_lost) =
        (restored_with(&view, subject, volume), volume.and_then(|id| view.named(id)).is_some_and(|it| is_on_lost_node(&view, it)));
    for (subject, is_needed) in others.into_iter().map(|other| (other, is_lost)).chain([(subject.clone(), true)]) {
        for target in targets(&view).map(|(target, _)| target.id).collect::<Vec<_>>() {
            match (Location { target, subject: subject.clone() }).discover(run).await {
                Err(error) if is_needed && repositories_of(&run.view(), &subject).all(|stored| stored.backups.is_empty()) => {
                    return Err(error);
                }
                Err(error) => run.warn(format!("a backup target cannot be read for {subject}: {}", error.message)).await,
                Ok(()) => {}
            }
        }
    }
    Ok(())
}

/// Restores a volume whose node is lost from its best backup, and records a failure.
pub(super) async fn automatically(run: &Run, volume: NamedId) -> Result<(), ApiError> {
    let view = run.view();
    let Some((named, (first, _))) = view.named(volume).zip(targets(&view).next()) else { return Ok(()) };
    let (subject, options) = (Subject::Volume(named.key()), RestoreOptions { choice: BackupChoice::Best, ..RestoreOptions::default() });
    let selected = async {
        discover(run, &subject, Some(volume)).await?;
        select_backup(&run.view(), &subject, None, &options.choice).map_err(failed)
    };
    let selected = Location { target: first.id, subject: subject.clone() }.record_failure(run, Operation::Restore, selected.await).await?;
    let (location, plan) = (Location::from(&selected), |view: &View| plan_restore(view, run.control.core.clock.now(), &selected, &options));
    location.record_failure(run, Operation::Restore, check_host_is_gone(run, named).await).await?;
    // The failure is recorded once, and the restore starts as soon as a suitable node joins.
    let _ = location.record_failure(run, Operation::Restore, plan(&run.view()).map_err(failed)).await;
    let is_needed =
        |view: &View| view.named(volume).is_some_and(|named| is_on_lost_node(view, named)) && copy_holders(view, volume).is_empty();
    run.wait_for(|view| (!is_needed(view) || plan(view).is_ok()).then_some(())).await;
    let _turn = run.control.backups.automatic_restores.acquire().await;
    if !is_needed(&run.view()) {
        return Ok(());
    }
    let options = RestoreOptions { spare: inventory::spare_bytes(&run.control.core).await, ..options.clone() };
    let outcome = async {
        check_host_is_gone(run, named).await?;
        execute(run, &plan_restore(&run.view(), run.control.core.clock.now(), &selected, &options).map_err(failed)?, true).await
    };
    location.record_failure(run, Operation::Restore, outcome.await).await
}

async fn check_host_is_gone(run: &Run, volume: &Named) -> Result<(), ApiError> {
    if recovery(&run.view()).is_some() && run.control.core.has_met_newer_node.load(Ordering::Relaxed) {
        return Err(failed(format!(
            "{NEWER_HOST}; run `cluster leave --force` and `cluster join` on each host that `cluster node ls` lacks or shows as down; \
             if none has the data: cluster volume restore {}",
            volume.key()
        )));
    }
    futures::future::join_all(life_probes(&run.view(), volume).into_iter().map(check_silence)).await.into_iter().collect()
}

async fn check_silence(probe: LifeProbe) -> Result<(), ApiError> {
    match tokio::time::timeout(PROBE_TIMEOUT, tokio::net::TcpStream::connect(probe.address)).await {
        Ok(Ok(_)) => Err(failed(probe.reason)),
        Ok(Err(error)) if probe.counts_refusal && error.kind() == std::io::ErrorKind::ConnectionRefused => Err(failed(probe.reason)),
        Ok(Err(_)) | Err(_) => Ok(()),
    }
}

/// Performs a restore. An automatic one is abandoned if the lost node returns first.
pub(super) async fn execute(run: &Run, plan: &RestorePlan, is_automatic: bool) -> Result<(), ApiError> {
    let replacement = Replacement::begin(run, plan.node, plan.replaced(), &plan.emptied, is_automatic).await?;
    // This is checked again at the end, but the download can take hours.
    inventory::check_names_are_unused(&run.control.core, plan.node, &Vec::from_iter(plan.volumes.iter().map(|it| it.name.as_str())))
        .await?;
    let backups: Vec<SelectedBackup> = plan.volumes.iter().map(|volume| volume.source.clone()).collect();
    let filled = scratch::fill(run, plan.node, &backups).await?;
    let sources = plan.volumes.iter().zip(&filled);
    let restored = sources.map(|(to, from)| RestoredVolume {
        name: to.name.clone(),
        id: to.replaces,
        scratch: from.volume.clone(),
        backup: Some(to.source.backup.clone()),
    });
    let records = |view: &View| {
        let record = |selected: &SelectedBackup| Location::from(selected).changes(view, RepositoryStep::Restored(selected.backup.clone()));
        backups.iter().map(record).collect::<Result<Vec<_>, _>>().map(|changes| changes.concat())
    };
    let origins = backups.iter().map(|selected| format!("backup {}", selected.backup.short_id()));
    replacement.finish(restored.collect(), origins.collect(), records).await
}

/// Gives volumes the data of other volumes.
pub(super) async fn swap(run: &Run, plan: SwapPlan) -> Result<(), ApiError> {
    let sources: Vec<_> = plan.volumes.iter().map(|volume| Arc::clone(&volume.scratch)).collect();
    inventory::check_no_containers(&run.control.core, &Vec::from_iter(sources.iter().map(|source| source.id))).await?;
    let replacement = Replacement::begin(run, plan.node, plan.replaced(), &plan.emptied, false).await?;
    let origins = sources.iter().map(|source| format!("volume {}", source.name)).collect();
    let guards = |view: &View| {
        // A source gets its generation soon after it was set aside, which changes nothing else.
        let guard = |source: &Arc<Named>| {
            let (now, node) = (view.named(source.id), Some(plan.node));
            let now = now.filter(|now| now.content.volume().is_some_and(|it| it.node == node && it.pending.is_none() && !it.is_missing));
            now.map(require_unchanged).ok_or_else(|| failed(format!("volume {} has changed in the meantime", source.name)))
        };
        sources.iter().map(guard).collect()
    };
    replacement.finish(plan.volumes.clone(), origins, guards).await
}

/// The replacement of volumes' directories by others on one node.
struct Replacement<'r> {
    run: &'r Run,
    node: NodeId,
    replaced: Vec<NamedId>,
    emptied: &'r [NamedId],
    /// The versions of the replaced data when the operation began.
    versions: Vec<DataVersion>,
    is_automatic: bool,
}

impl<'r> Replacement<'r> {
    async fn begin(
        run: &'r Run,
        node: NodeId,
        replaced: Vec<NamedId>,
        emptied: &'r [NamedId],
        is_automatic: bool,
    ) -> Result<Self, ApiError> {
        let versions = replaced.iter().map(|id| DataVersion::of(&run.view(), *id)).collect();
        inventory::check_no_containers(&run.control.core, &replaced).await?;
        Ok(Self { run, node, replaced, emptied, versions, is_automatic })
    }

    /// Stops the tasks and puts the data in place. `origins` says where each volume's data is from, and
    /// the changes from `first` are applied in the same entry.
    async fn finish(
        &self,
        mut volumes: Vec<RestoredVolume>,
        origins: Vec<String>,
        first: impl Fn(&View) -> Result<Vec<Change>, ApiError>,
    ) -> Result<(), ApiError> {
        let (run, core) = (self.run, &self.run.control.core);
        self.wait_for_reachable_node().await;
        self.check_unchanged()?;
        inventory::check_names_are_unused(core, self.node, &Vec::from_iter(volumes.iter().map(|it| it.name.as_str()))).await?;
        self.stop_users().await?;
        inventory::check_no_containers(core, &self.replaced).await?;
        let no_removal = run.control.moves.removals.write().await;
        let generations = inventory::confirm(core, self.node, &Vec::from_iter(volumes.iter().map(|it| it.scratch.name.as_str()))).await?;
        for (volume, generation) in volumes.iter_mut().zip(generations) {
            if let NamedContent::Volume(source) = &mut Arc::make_mut(&mut volume.scratch).content {
                source.generation = generation;
            }
        }
        self.check_unchanged()?;
        let view = run.view();
        let (changes, kept) = commit_restore(&view, core.clock.now(), run.id(), &volumes);
        run.propose([first(&view)?, changes, commit_empty(&view, run.id(), self.node, self.emptied)].concat()).await?;
        drop(no_removal);
        self.wait_for_renames(&volumes).await?;
        self.report(&volumes, &origins, &kept).await;
        Ok(())
    }

    /// Gives the lost node of an automatic restore time to reconnect. If it was the leader that had lost its
    /// network, the download succeeds just when that node becomes reachable. A daemon that hangs also
    /// accepts connections, so the wait is limited.
    async fn wait_for_reachable_node(&self) {
        let view = self.run.view();
        let node = self.replaced.first().filter(|_| self.is_automatic).and_then(|id| view.node(node_of(view.named(*id)?)?));
        let Some(address) = node.and_then(|node| daemon_address(&view, node)) else { return };
        if let Ok(Ok(_)) = tokio::time::timeout(PROBE_TIMEOUT, tokio::net::TcpStream::connect(address)).await {
            let _ = tokio::time::timeout(RECONNECT_TIMEOUT, self.run.wait_for(|_| self.check_unchanged().err())).await;
        }
    }

    fn check_unchanged(&self) -> Result<(), ApiError> {
        let view = self.run.view();
        if self.is_automatic && !self.replaced.iter().filter_map(|id| view.named(*id)).all(|named| is_on_lost_node(&view, named)) {
            return Err(failed("the volume's node came back, so its data was kept"));
        }
        if self.replaced.iter().zip(&self.versions).all(|(id, before)| DataVersion::of(&view, *id) == *before) {
            Ok(())
        } else {
            Err(failed("the volume was moved, restored or removed in the meantime, so nothing was changed"))
        }
    }

    async fn stop_users(&self) -> Result<(), ApiError> {
        let (run, volumes) = (self.run, [&self.replaced, self.emptied].concat());
        if volumes.is_empty() {
            return Ok(());
        }
        let no_removal = run.control.moves.removals.write().await;
        run.propose(begin_restore(&run.view(), run.id(), self.node, &volumes)).await?;
        drop(no_removal);
        run.activity("stopping the tasks that use the volume");
        run.wait_for(|view| volumes.iter().all(|id| view.volume_user(*id).is_none()).then_some(())).await;
        // If the node is lost, the new data is out of reach.
        run.control.core.wait_for_reconnects(&[self.node]).await;
        let view = run.view();
        let is_ready = view.node(self.node).is_some_and(|node| node.status.state == NodeState::Ready);
        if is_ready { Ok(()) } else { Err(failed(format!("{} is no longer ready, so nothing was changed", hostname(&view, self.node)))) }
    }

    async fn wait_for_renames(&self, volumes: &[RestoredVolume]) -> Result<(), ApiError> {
        self.run.activity("moving the restored data into place");
        let check = |view: &View| {
            let volumes = volumes.iter().flat_map(|volume| view.volumes_named(&volume.name)).filter_map(|named| named.content.volume());
            let is_pending = volumes.filter(|volume| volume.node == Some(self.node)).any(|volume| volume.pending.is_some());
            let is_down = view.node(self.node).is_none_or(|node| node.status.state == NodeState::Down);
            (!is_pending || is_down).then_some(is_pending)
        };
        if self.run.wait_for(check).await {
            let error =
                failed(format!("{} went down before it had moved the restored data into place", hostname(&self.run.view(), self.node)));
            return Err(
                error.hint("the restore completes when that host returns; to restore on another host instead, run the command again")
            );
        }
        Ok(())
    }

    async fn report(&self, volumes: &[RestoredVolume], origins: &[String], kept: &[String]) {
        let (view, run) = (self.run.view(), self.run);
        for (volume, origin) in volumes.iter().zip(origins) {
            run.outcome(format!("Restored volume {} on {} from {origin}.", volume.name, hostname(&view, self.node))).await;
        }
        for named in self.emptied.iter().filter_map(|id| view.named(*id)).filter(|it| node_of(it) == Some(self.node)) {
            run.outcome(format!("Volume {} has opted out of backups, and starts empty.", named.name)).await;
        }
        for name in kept {
            run.outcome(format!("The replaced data is kept as volume {name}. To delete it: cluster volume rm {name}")).await;
        }
    }
}
