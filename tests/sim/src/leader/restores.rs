//! Models how the leader gives volumes other data, from backups or from other volumes. It fills scratch
//! volumes, stops the users of the real ones, has the node confirm the new directories, and swaps them
//! in one entry. A restore that fails simply ends, and the cleanup does the rest.

use std::sync::Arc;

use cluster_decide::queries::volumes::{node_of, require_unchanged};
use cluster_decide::storage::backup::swap::plan_swap;
use cluster_decide::storage::backup::{
    BackupChoice, DataVersion, RestoreOptions, RestoredVolume, SelectedBackup, begin_restore, commit_empty, commit_restore,
    is_on_lost_node, plan_restore, scratch_volume, select_backup,
};
use cluster_state::View;
use cluster_types::backup::{Operation, RepositoryStep, Subject};
use cluster_types::volume::VolumeInventory;
use cluster_types::{
    Change, Entry, EntryMode, Named, NamedContent, NamedId, NamedKind, NodeId, NodeState, Object, RequestId, Timestamp, bug,
};

use super::backups::record;
use super::relay::RelayOwner;
use super::{WaiterKind, send_reply};
use crate::client::{Origin, Reply};
use crate::context::Context;
use crate::fact::{Fact, Replacement, Source};
use crate::manager::Manager;
use crate::relay::{RelayMessage, VolumeAction};

/// A restore in progress.
pub(super) struct Restore {
    /// The client, or `None` for an automatic restore.
    pub(super) origin: Option<Origin>,
    node: NodeId,
    volumes: Vec<RestoredVolume>,
    /// The backup of each volume. It is empty if the data comes from other volumes.
    backups: Vec<SelectedBackup>,
    emptied: Vec<NamedId>,
    versions: Vec<DataVersion>,
    stage: Stage,
}

#[derive(Clone, Copy, PartialEq, Eq, Default)]
enum Stage {
    /// Creating the scratch volume with this number, and then filling it.
    Filling(usize),
    /// Waiting for the removals of volumes to finish.
    #[default]
    Filled,
    Starting,
    StoppingTasks,
    /// Waiting for the node to confirm that it has the new directories.
    Confirming,
    Committing,
}

impl Restore {
    fn new(origin: Option<Origin>, node: NodeId, volumes: Vec<RestoredVolume>, emptied: Vec<NamedId>) -> Self {
        Self { origin, node, volumes, backups: Vec::new(), emptied, versions: Vec::new(), stage: Stage::default() }
    }

    fn replaced(&self) -> impl Iterator<Item = NamedId> {
        self.volumes.iter().filter_map(|volume| volume.id)
    }

    /// Returns the volumes whose users must stop.
    fn affected(&self) -> Vec<NamedId> {
        self.replaced().chain(self.emptied.iter().copied()).collect()
    }

    fn current_versions(&self, view: &View) -> Vec<DataVersion> {
        self.replaced().map(|id| DataVersion::of(view, id)).collect()
    }

    fn is_still_wanted(&self, view: &View) -> bool {
        let is_lost = || self.replaced().filter_map(|id| view.named(id)).all(|named| is_on_lost_node(view, named));
        let is_ready = view.node(self.node).is_some_and(|node| node.status.state == NodeState::Ready);
        is_ready && self.versions == self.current_versions(view) && (self.origin.is_some() || is_lost())
    }

    /// Returns whether the restore is in a step during which no volume may be removed.
    pub(super) fn excludes_removals(&self) -> bool {
        matches!(self.stage, Stage::Starting | Stage::Confirming | Stage::Committing)
    }

    fn describe(&self, view: &View) -> Replacement {
        let source = |(number, volume): (usize, &RestoredVolume)| match self.backups.get(number) {
            Some(selected) => (volume.name.clone(), Source::Backup(selected.backup.id.clone())),
            None => (volume.name.clone(), Source::Directory(self.node, volume.scratch.name.clone())),
        };
        let emptied = self.emptied.iter().filter_map(|id| view.named(*id)).map(|named| (named.name.clone(), node_of(named))).collect();
        Replacement { is_automatic: self.origin.is_none(), volumes: self.volumes.iter().enumerate().map(source).collect(), emptied }
    }

    /// Returns the changes that put the confirmed directories in place.
    fn commit(&mut self, view: &View, now: Timestamp, id: RequestId, inventory: &VolumeInventory) -> Result<Vec<Change>, &'static str> {
        let mut changes = Vec::new();
        for source in self.volumes.iter_mut().map(|volume| &mut volume.scratch) {
            if self.backups.is_empty() {
                let is_intact = |now: &&Arc<Named>| {
                    now.content.volume().is_some_and(|it| it.node == Some(self.node) && it.pending.is_none() && !it.is_missing)
                };
                changes.push(require_unchanged(view.named(source.id).filter(is_intact).ok_or("the source has changed")?));
            }
            let generation = inventory.generation(&source.name).ok_or("the node no longer has the data")?;
            if let NamedContent::Volume(volume) = &mut Arc::make_mut(source).content {
                volume.generation = Some(generation);
            }
        }
        for source in &self.backups {
            changes.extend(record(view, &source.subject, [RepositoryStep::Restored(source.backup.clone())], id));
        }
        Ok([changes, commit_restore(view, now, id, &self.volumes).0, commit_empty(view, id, self.node, &self.emptied)].concat())
    }
}

impl Manager {
    /// Plans a restore from a backup, and starts it.
    pub(super) fn begin_restore(
        &mut self,
        origin: Option<Origin>,
        subject: &Subject,
        options: &RestoreOptions,
        context: &mut Context,
    ) -> Result<(), String> {
        let (view, id) = (self.state.view(), context.chance.id());
        let plan = plan_restore(&view, self.now(context), &select_backup(&view, subject, None, &options.choice)?, options)?;
        let volumes = (0..).zip(&plan.volumes).map(|(number, to)| RestoredVolume {
            name: to.name.clone(),
            id: to.replaces,
            scratch: scratch_volume(id, number, plan.node),
            backup: Some(to.source.backup.clone()),
        });
        let backups = plan.volumes.iter().map(|volume| volume.source.clone()).collect();
        self.launch(id, Restore { backups, ..Restore::new(origin, plan.node, volumes.collect(), plan.emptied.clone()) }, context)
    }

    /// Restores a volume whose node is lost from its best backup, unless another restore is running.
    pub(super) fn begin_automatic_restore(&mut self, volume: &Named, context: &mut Context) -> Result<(), String> {
        if self.leader.as_ref().is_none_or(|leader| !leader.restores.is_empty()) {
            return Err("another restore is running".to_owned());
        }
        let options = RestoreOptions { choice: BackupChoice::Best, ..RestoreOptions::default() };
        self.begin_restore(None, &Subject::Volume(volume.key()), &options, context)
    }

    /// Plans to give a volume the data of another one, and starts to do so.
    pub(super) fn begin_swap(&mut self, origin: Origin, volume: &str, source: &str, context: &mut Context) -> Result<(), String> {
        let view = self.state.view();
        let find = |name| view.named_by_name(NamedKind::Volume, name).ok_or("there is no such volume");
        let plan = plan_swap(&view, self.now(context), find(volume)?, find(source)?, false)?;
        self.launch(context.chance.id(), Restore::new(Some(origin), plan.node, plan.volumes, plan.emptied), context)
    }

    fn launch(&mut self, id: RequestId, mut restore: Restore, context: &mut Context) -> Result<(), String> {
        let names: Vec<&str> = restore.volumes.iter().map(|volume| volume.name.as_str()).collect();
        context.log(&format!("restore {} brings {} to node {}", id.short(), names.join(" and "), restore.node.short()));
        restore.versions = restore.current_versions(&self.state.view());
        self.leader.as_mut().ok_or("it leads no longer")?.restores.insert(id, restore);
        self.fill(id, 0, context);
        Ok(())
    }

    fn restore(&mut self, id: RequestId) -> Option<&mut Restore> {
        self.leader.as_mut()?.restores.get_mut(&id)
    }

    fn fill(&mut self, id: RequestId, number: usize, context: &mut Context) {
        let Some(restore) = self.restore(id) else { return };
        if number < restore.backups.len() {
            let create = Change::Create(Object::Named(Arc::clone(&restore.volumes[number].scratch)));
            self.step_restore(id, Stage::Filling(number), vec![create], context);
        } else {
            restore.stage = Stage::Filled;
        }
    }

    fn step_restore(&mut self, id: RequestId, stage: Stage, changes: Vec<Change>, context: &mut Context) {
        self.restore(id).into_iter().for_each(|restore| restore.stage = stage);
        let entry = Entry { request: context.chance.id(), at: self.now(context), mode: EntryMode::Atomic, changes };
        let (request, view) = (entry.request, self.state.view());
        if let Some(restore) = self.restore(id).filter(|_| stage == Stage::Committing) {
            context.watch.note(|| Fact::Proposed(request, restore.describe(&view)));
        }
        match self.propose(entry, context) {
            Some(index) => self.wait_for(index, WaiterKind::Restore(id, request), context),
            None => self.end_restore(id, Err("another manager leads"), context),
        }
    }

    /// Asks the restore's node to perform an action, in this stage.
    fn ask_for_restore(&mut self, id: RequestId, stage: Stage, action: VolumeAction, context: &mut Context) {
        let Some(restore) = self.restore(id) else { return };
        restore.stage = stage;
        let node = restore.node;
        if let Err(reason) = self.open_relay(node, action, RelayOwner::Restore(id), context) {
            self.end_restore(id, Err(&reason), context);
        }
    }

    /// Handles a step that was applied, was rejected or has an unknown outcome.
    pub(super) fn restore_stepped(&mut self, id: RequestId, step: Result<(u64, RequestId), String>, context: &mut Context) {
        let Some(restore) = self.restore(id) else { return };
        match (restore.stage, step) {
            (_, Err(reason)) => self.end_restore(id, Err(&reason), context),
            (stage @ Stage::Filling(number), Ok(_)) => {
                let (name, backup) = (restore.volumes[number].scratch.name.clone(), restore.backups[number].backup.id.clone());
                self.ask_for_restore(id, stage, VolumeAction::Download(name, backup), context);
            }
            (Stage::Committing, Ok(entry)) => self.end_restore(id, Ok(entry), context),
            (Stage::Filled | Stage::Starting | Stage::StoppingTasks | Stage::Confirming, Ok(_)) => restore.stage = Stage::StoppingTasks,
        }
    }

    /// Handles a message from the node that gets the data.
    pub(super) fn on_restore_message(&mut self, id: RequestId, message: RelayMessage, context: &mut Context) {
        let (view, now) = (self.state.view(), self.now(context));
        let Some(restore) = self.restore(id) else { return };
        match (restore.stage, message) {
            (Stage::Filling(number), RelayMessage::Done) => self.fill(id, number + 1, context),
            (Stage::Confirming, RelayMessage::Listed(inventory)) if restore.is_still_wanted(&view) => {
                match restore.commit(&view, now, id, &inventory) {
                    Ok(changes) => self.step_restore(id, Stage::Committing, changes, context),
                    Err(reason) => self.end_restore(id, Err(reason), context),
                }
            }
            (_, RelayMessage::Listed(_)) => self.end_restore(id, Err("the volume or the node has changed"), context),
            (_, RelayMessage::Failed(reason)) => self.end_restore(id, Err(&reason), context),
            (_, RelayMessage::Disconnected) => self.end_restore(id, Err("its node is gone"), context),
            _ => {}
        }
    }

    /// Advances the restores that wait for a change in the state.
    pub(super) fn poll_restores(&mut self, context: &mut Context) {
        let ids: Vec<RequestId> = self.leader.iter().flat_map(|leader| leader.restores.keys().copied()).collect();
        ids.into_iter().for_each(|id| self.poll_restore(id, context));
    }

    fn poll_restore(&mut self, id: RequestId, context: &mut Context) {
        let view = self.state.view();
        let is_alone = self.leader.as_ref().is_some_and(|leader| leader.removals.is_empty() && !leader.excludes_removals());
        let Some(restore) = self.restore(id) else { return };
        let is_unused = restore.affected().iter().all(|volume| view.volume_user(*volume).is_none());
        match restore.stage {
            Stage::Starting | Stage::Committing => {}
            _ if !restore.is_still_wanted(&view) => self.end_restore(id, Err("the volume or the node has changed"), context),
            Stage::Filled if is_alone => {
                let changes = begin_restore(&view, id, restore.node, &restore.affected());
                self.step_restore(id, Stage::Starting, changes, context);
            }
            Stage::StoppingTasks if is_alone && (is_unused || bug!(RestoreWaitsForNobody)) => {
                self.ask_for_restore(id, Stage::Confirming, VolumeAction::List, context);
            }
            Stage::Filling(_) | Stage::Filled | Stage::StoppingTasks | Stage::Confirming => {}
        }
    }

    /// Ends a restore, with the entry that committed it or with the reason for its failure.
    pub(super) fn end_restore(&mut self, id: RequestId, outcome: Result<(u64, RequestId), &str>, context: &mut Context) {
        self.close_relays(|by| by == RelayOwner::Restore(id), context);
        let Some(restore) = self.leader.as_mut().and_then(|leader| leader.restores.remove(&id)) else { return };
        context.log(&format!("restore {} ends: {}", id.short(), outcome.err().unwrap_or("committed")));
        match (restore.origin, outcome, restore.backups.first()) {
            (Some(origin), Ok(entry), _) => send_reply(origin, Reply::Moved(Some(entry)), context),
            (Some(origin), Err(reason), _) => send_reply(origin, Reply::Refused(reason.to_owned()), context),
            (None, Err(reason), Some(source)) => {
                let step = RepositoryStep::Failed(Operation::Restore, reason.into());
                self.propose_unawaited(record(&self.state.view(), &source.subject, [step], id), context);
            }
            (None, ..) => {}
        }
    }
}
