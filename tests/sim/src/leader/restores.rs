//! Models how the leader restores volumes: it fills scratch volumes, stops the users of the real
//! ones, and swaps them in one entry. A restore that fails simply ends, and the cleanup does the rest.

use cluster_decide::backup::{
    BackupChoice, DataVersion, RestoreOptions, RestorePlan, RestoredVolume, commit_restore, is_on_lost_node, plan_restore, scratch_volume,
    select_backup,
};
use cluster_state::View;
use cluster_types::backup::{RepositoryStep, Subject};
use cluster_types::{Change, Entry, EntryMode, NamedId, NamedStep, NodeId, NodeState, Object, RequestId, VolumeMove, VolumeStep, bug};

use super::backups::record;
use super::relay::RelayOwner;
use super::{WaiterKind, send_reply};
use crate::client::{Origin, Reply};
use crate::context::Context;
use crate::manager::Manager;
use crate::relay::{RelayMessage, VolumeAction};

/// A restore in progress.
pub(super) struct Restore {
    /// The client, or `None` for an automatic restore.
    pub(super) origin: Option<Origin>,
    plan: RestorePlan,
    versions: Vec<DataVersion>,
    stage: Stage,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// Creating the scratch volume with this number, and then filling it.
    Filling(u64),
    /// Waiting for the removals of volumes to finish.
    Filled,
    Starting,
    StoppingTasks,
    Committing,
}

impl Restore {
    fn replaced(&self) -> impl Iterator<Item = NamedId> {
        self.plan.volumes.iter().filter_map(|volume| volume.replaces)
    }

    fn current_versions(&self, view: &View) -> Vec<DataVersion> {
        self.replaced().map(|id| DataVersion::of(view, id)).collect()
    }

    fn is_still_wanted(&self, view: &View) -> bool {
        let is_lost = || self.replaced().filter_map(|id| view.named(id)).all(|named| is_on_lost_node(view, named));
        let is_ready = view.node(self.plan.node).is_some_and(|node| node.status.state == NodeState::Ready);
        is_ready && self.versions == self.current_versions(view) && (self.origin.is_some() || is_lost())
    }

    /// Returns whether the first step is being proposed. No volume may be removed during that time.
    pub(super) fn is_starting(&self) -> bool {
        self.stage == Stage::Starting
    }
}

impl Manager {
    /// Plans a restore from the newest backup, and starts it.
    pub(super) fn begin_restore(
        &mut self,
        origin: Option<Origin>,
        subject: &Subject,
        node: Option<NodeId>,
        context: &mut Context,
    ) -> Result<(), String> {
        let (view, id) = (self.state.view(), context.chance.id());
        let selected = select_backup(&view, subject, None, &BackupChoice::Newest)?;
        let plan = plan_restore(&view, self.now(context), &selected, &RestoreOptions { node, ..RestoreOptions::default() })?;
        context.log(&format!("restore {} brings {subject} to node {}", RequestId::short(id), plan.node.short()));
        let mut restore = Restore { origin, plan, versions: Vec::new(), stage: Stage::Filled };
        restore.versions = restore.current_versions(&view);
        self.leader.as_mut().ok_or("it leads no longer")?.restores.insert(id, restore);
        self.fill(id, 0, context);
        Ok(())
    }

    fn restore(&mut self, id: RequestId) -> Option<&mut Restore> {
        self.leader.as_mut()?.restores.get_mut(&id)
    }

    fn fill(&mut self, id: RequestId, number: u64, context: &mut Context) {
        let Some(restore) = self.restore(id) else { return };
        match (0..).zip(&restore.plan.volumes).find(|(place, _)| *place == number) {
            None => restore.stage = Stage::Filled,
            Some((_, volume)) if !context.bucket.contains(&volume.source.backup.id) => {
                self.end_restore(id, Err("the backup was pruned"), context)
            }
            Some(_) => {
                let create = Change::Create(Object::Named(scratch_volume(id, number, restore.plan.node)));
                self.step_restore(id, Stage::Filling(number), vec![create], context);
            }
        }
    }

    fn step_restore(&mut self, id: RequestId, stage: Stage, changes: Vec<Change>, context: &mut Context) {
        self.restore(id).into_iter().for_each(|restore| restore.stage = stage);
        let entry = Entry { request: context.chance.id(), at: self.now(context), mode: EntryMode::Atomic, changes };
        let request = entry.request;
        match self.propose(entry, context) {
            Some(index) => self.wait_for(index, WaiterKind::Restore(id, request), context),
            None => self.end_restore(id, Err("another manager leads"), context),
        }
    }

    /// Handles a step that was applied, was rejected or has an unknown outcome.
    pub(super) fn restore_stepped(&mut self, id: RequestId, step: Result<(u64, RequestId), String>, context: &mut Context) {
        let Some(restore) = self.restore(id) else { return };
        match (restore.stage, step) {
            (_, Err(reason)) => self.end_restore(id, Err(&reason), context),
            (Stage::Filling(number), Ok(_)) => {
                let node = restore.plan.node;
                let download = VolumeAction::Download(scratch_volume(id, number, node).name.clone());
                if let Err(reason) = self.open_relay(node, download, RelayOwner::Restore(id), context) {
                    self.end_restore(id, Err(&reason), context);
                }
            }
            (Stage::Committing, Ok(entry)) => self.end_restore(id, Ok(entry), context),
            (Stage::Filled | Stage::Starting | Stage::StoppingTasks, Ok(_)) => restore.stage = Stage::StoppingTasks,
        }
    }

    /// Handles a message from the node that fills a scratch volume.
    pub(super) fn on_restore_message(&mut self, id: RequestId, message: RelayMessage, context: &mut Context) {
        let Some(Stage::Filling(number)) = self.restore(id).map(|restore| restore.stage) else { return };
        match message {
            RelayMessage::Done => self.fill(id, number + 1, context),
            RelayMessage::Failed(reason) => self.end_restore(id, Err(&reason), context),
            RelayMessage::Disconnected => self.end_restore(id, Err("its node is gone"), context),
            RelayMessage::Connected | RelayMessage::Start | RelayMessage::Data(_) => {}
        }
    }

    /// Advances the restores that wait for a change in the state.
    pub(super) fn poll_restores(&mut self, context: &mut Context) {
        let ids: Vec<RequestId> = self.leader.iter().flat_map(|leader| leader.restores.keys().copied()).collect();
        ids.into_iter().for_each(|id| self.poll_restore(id, context));
    }

    fn poll_restore(&mut self, id: RequestId, context: &mut Context) {
        let (view, now) = (self.state.view(), self.now(context));
        let may_start = self.leader.as_ref().is_some_and(|leader| leader.removals.is_empty());
        let Some(restore) = self.restore(id) else { return };
        let (node, is_unused) = (restore.plan.node, restore.replaced().all(|volume| view.volume_user(volume).is_none()));
        match restore.stage {
            Stage::Starting | Stage::Committing => {}
            _ if !restore.is_still_wanted(&view) => self.end_restore(id, Err("the volume or the node has changed"), context),
            Stage::Filled if may_start => {
                let step = NamedStep::Move(VolumeStep::Leave(VolumeMove { id, to: node, is_restore: true }));
                let changes = restore.replaced().map(|volume| Change::Named(volume, step.clone())).collect();
                self.step_restore(id, Stage::Starting, changes, context);
            }
            Stage::StoppingTasks if is_unused || bug!(RestoreWaitsForNobody) => {
                let volumes = (0..).zip(&restore.plan.volumes);
                let restored = volumes.map(|(number, to)| RestoredVolume {
                    name: to.name.clone(),
                    id: to.replaces,
                    scratch: scratch_volume(id, number, node),
                });
                let (mut changes, _) = commit_restore(&view, now, id, &restored.collect::<Vec<_>>());
                for source in restore.plan.volumes.iter().map(|volume| &volume.source) {
                    changes.extend(record(&view, &source.subject, [RepositoryStep::Restored(source.backup.clone())], id));
                }
                self.step_restore(id, Stage::Committing, changes, context);
            }
            Stage::Filling(_) | Stage::Filled | Stage::StoppingTasks => {}
        }
    }

    /// Ends a restore, with the entry that committed it or with the reason for its failure.
    pub(super) fn end_restore(&mut self, id: RequestId, outcome: Result<(u64, RequestId), &str>, context: &mut Context) {
        self.close_relays(|by| by == RelayOwner::Restore(id), context);
        let Some(restore) = self.leader.as_mut().and_then(|leader| leader.restores.remove(&id)) else { return };
        context.log(&format!("restore {} ends: {}", id.short(), outcome.err().unwrap_or("committed")));
        let reply = outcome.map_or_else(|reason| Reply::Refused(reason.to_owned()), |entry| Reply::Moved(Some(entry)));
        restore.origin.into_iter().for_each(|origin| send_reply(origin, reply.clone(), context));
    }
}
