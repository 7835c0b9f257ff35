//! Preconditions for volumes. A name refers either to one volume on one node or to a separate
//! volume on each node. A task must run where its volumes are, and a volume in use cannot be
//! removed. Called by [`crate::apply`].

use std::sync::Arc;

use cluster_types::compose::upload::{COPY_LABEL, COPY_UNCHANGED};
use cluster_types::standby::StandbySet;
use cluster_types::volume::is_node_local;
use cluster_types::{
    Named, NamedContent, NamedId, NamedKind, NodeId, NodeState, ObjectKey, PendingRename, Rejection, Task, TaskId, Volume, VolumeStep, bug,
};

use crate::State;

impl State {
    /// Returns the name and content of the volume with the given id.
    fn volume(&self, id: NamedId) -> Option<(&str, &Volume)> {
        let named = self.named.get(id)?;
        Some((&named.name, named.content.volume()?))
    }

    /// Returns the name of the first of `volumes` whose data is on `node` and nowhere else.
    pub(crate) fn volume_on(&self, volumes: &[NamedId], node: NodeId) -> Option<&str> {
        let is_replaceable = |named: &Named| named.labels.get(COPY_LABEL).is_some_and(|state| state == COPY_UNCHANGED);
        let unique = volumes.iter().filter(|id| self.named.get(**id).is_some_and(|named| !is_replaceable(named)));
        unique.filter_map(|id| self.volume(*id)).find(|(_, volume)| volume.node == Some(node)).map(|(name, _)| name)
    }

    /// Checks that a single volume and per-node volumes do not share a name, because they would use
    /// the same directory on disk.
    pub(crate) fn check_new_volume(&self, new: &Named) -> Result<(), Rejection> {
        let NamedContent::Volume(volume) = &new.content else { return Ok(()) };
        let holder = match volume.each_node {
            true => self.named.index().get(&(NamedKind::Volume, new.name.clone())),
            false => self.volumes_of_nodes(&new.name).next(),
        };
        holder.map_or(Ok(()), |holder| Err(Rejection::NameTaken { name: new.name.clone(), holder: ObjectKey::Named(holder) }))
    }

    /// Returns the per-node volumes with a name.
    pub(crate) fn volumes_of_nodes(&self, name: &str) -> impl Iterator<Item = NamedId> {
        let [first, last] = [u128::MIN, u128::MAX].map(|bits| (NamedKind::Volume, Volume::key_on(name, NodeId::from_bits(bits))));
        self.named.index().range(first..=last)
    }

    /// Checks that the volumes for a task exist.
    pub(crate) fn check_volumes_known(&self, task: TaskId, volumes: &[NamedId]) -> Result<(), Rejection> {
        let missing = volumes.iter().find(|id| self.volume(**id).is_none());
        missing.map_or(Ok(()), |id| Err(refusal(task, format!("volume {id} no longer exists"))))
    }

    /// Checks that a task has been given a volume for each named volume in its spec, and that these
    /// volumes can be used on `node`.
    pub(crate) fn check_task_volumes(&self, task: &Task, node: NodeId) -> Result<(), Rejection> {
        let named = self.revisions.get(task.service, task.spec_version).map_or(0, |spec| spec.task.container.volumes().count());
        if named != task.volumes.len() {
            return Err(refusal(task.id, format!("it was assigned {} volumes, but its spec needs {named}", task.volumes.len())));
        }
        if task.volumes.iter().any(|id| self.is_moving(*id) || self.is_held(*id)) {
            return Err(refusal(task.id, "one of its volumes is being moved to another node".to_owned()));
        }
        if task.volumes.iter().any(|id| self.awaits_rename(*id)) {
            return Err(refusal(task.id, "one of its volumes is being restored".to_owned()));
        }
        self.volume_conflict(task, node).map_or(Ok(()), |reason| Err(refusal(task.id, reason)))
    }

    /// Returns whether the data of a volume is being moved to another node.
    pub(crate) fn is_moving(&self, id: NamedId) -> bool {
        self.volume(id).is_some_and(|(_, volume)| volume.moving.is_some())
    }

    /// Returns the sets of volumes with a standby, including those that have ended.
    pub(crate) fn standby_sets(&self) -> impl Iterator<Item = (&Arc<Named>, &StandbySet)> {
        let ids = self.named.index().range((NamedKind::Standby, String::new())..=(NamedKind::Standby, "~".to_owned()));
        ids.filter_map(|id| self.named.get(id)).filter_map(|named| Some((named, named.content.standby()?)))
    }

    /// Returns whether no task may use a volume, because the directories of its set are being replaced.
    pub(crate) fn is_held(&self, id: NamedId) -> bool {
        let is_at_owner = |set: &StandbySet| self.volume(id).is_some_and(|(_, volume)| volume.node == Some(set.pair.owner));
        self.standby_sets().any(|(_, set)| set.holds_tasks() && set.contains(id) && is_at_owner(set))
    }

    /// Checks that a volume follows its set, and leaves no task behind that should run.
    fn check_follow(&self, id: NamedId, node: NodeId) -> Result<(), String> {
        if !self.standby_sets().any(|(_, set)| set.contains(id) && set.pair.owner == node && !set.has_ended()) {
            return Err(format!("node {node} is not the owner of its set"));
        }
        let is_left =
            |task: &&Arc<Task>| task.volumes.contains(&id) && task.should_run() && task.holds_resources() && task.node != Some(node);
        self.tasks.rows().find(is_left).map_or(Ok(()), |task| Err(format!("it is still in use by task {}", task.id.short())))
    }

    /// Returns whether the directory with a volume's name does not hold that volume's data yet.
    fn awaits_rename(&self, id: NamedId) -> bool {
        self.volume(id)
            .is_some_and(|(name, volume)| volume.pending.is_some() || volume.node.is_some_and(|node| self.has_replaced_data(name, node)))
    }

    /// Returns whether the directory `name` on a node still holds data that a restore replaced.
    pub(crate) fn has_replaced_data(&self, name: &str, node: NodeId) -> bool {
        let prefix = Volume::replaced_prefix(name);
        let range = (NamedKind::Volume, prefix.clone())..=(NamedKind::Volume, format!("{prefix}~"));
        let is_pending = |volume: &Volume| matches!(&volume.pending, Some(PendingRename::SetAside(from)) if from == name);
        self.named.index().range(range).filter_map(|id| self.volume(id)).any(|(_, volume)| volume.node == Some(node) && is_pending(volume))
    }

    /// Returns whether the last move of a volume was canceled.
    pub(crate) fn is_move_canceled(&self, id: NamedId) -> bool {
        self.volume(id).is_some_and(|(_, volume)| volume.returned)
    }

    /// Checks a step of a volume move. The target node must exist, and the move can only complete
    /// once no task uses the old copy.
    pub(crate) fn check_move(&self, id: NamedId, step: &VolumeStep) -> Result<(), Rejection> {
        let refuse = |reason: String| Err(Rejection::Refused { key: ObjectKey::Named(id), reason });
        let moving = self.volume(id).and_then(|(_, volume)| volume.moving.as_ref());
        let to = match step {
            VolumeStep::Leave(next) => Some(next.to),
            VolumeStep::Follow(node) => return self.check_follow(id, *node).or_else(refuse),
            VolumeStep::Arrive(_) | VolumeStep::Restored(..) => moving.map(|moving| moving.to),
            VolumeStep::Stay(_) | VolumeStep::Clear(_) | VolumeStep::Renamed(_) => None,
            VolumeStep::Identify(_) | VolumeStep::Missing | VolumeStep::Reverted(_) | VolumeStep::Hold(_) | VolumeStep::Release(_) => None,
        };
        if let (VolumeStep::Leave(next), Some((name, volume))) = (step, self.volume(id)) {
            let is_unfinished = volume.pending.is_some() && volume.node.is_some_and(|node| self.is_node_up(node));
            if is_unfinished || (!next.is_restore && self.has_replaced_data(name, next.to)) {
                return refuse("an earlier restore has not finished yet".to_owned());
            }
        }
        let is_last = match step {
            VolumeStep::Arrive(_) => !bug!(MoveWaitsForNobody),
            VolumeStep::Restored(..) => !bug!(RestoreWaitsForNobody),
            _ => false,
        };
        match (to.filter(|to| self.nodes.get(*to).is_none()), self.volume_user(id)) {
            (Some(gone), _) => Err(Rejection::Missing(ObjectKey::Node(gone))),
            (None, Some(task)) if is_last => refuse(format!("it is still in use by task {}", task.id.short())),
            (None, _) => Ok(()),
        }
    }

    /// Returns the reason why one of a task's volumes cannot be used on a node, if any.
    fn volume_conflict(&self, task: &Task, node: NodeId) -> Option<String> {
        task.volumes.iter().find_map(|id| match self.volume(*id) {
            None => Some(format!("volume {id} no longer exists")),
            Some((name, volume)) if is_node_local(&volume.options) && volume.node != Some(node) => {
                Some(format!("volume {name} is not on node {node}"))
            }
            Some(_) => None,
        })
    }

    /// Checks that a volume can be placed on a node. A volume cannot leave its current node while
    /// that node is up, or while a task is waiting for that node to return.
    pub(crate) fn check_volume_placement(&self, id: NamedId, node: NodeId) -> Result<(), Rejection> {
        let refuse = |reason: String| Err(Rejection::Refused { key: ObjectKey::Named(id), reason });
        let Some((_, volume)) = self.volume(id) else { return refuse("it is not a volume".to_owned()) };
        if self.nodes.get(node).is_none() {
            return Err(Rejection::Missing(ObjectKey::Node(node)));
        }
        let Some(has) = volume.node.filter(|has| *has != node) else { return Ok(()) };
        if (volume.each_node || volume.moving.is_some() || volume.pending.is_some() || self.is_node_up(has)) && !bug!(VolumeMoves) {
            return refuse(format!("its data is on node {has}"));
        }
        match self.volume_user(id) {
            Some(task) => refuse(format!("task {} is waiting for node {has}", task.id.short())),
            None => Ok(()),
        }
    }

    fn is_node_up(&self, node: NodeId) -> bool {
        self.nodes.get(node).is_some_and(|node| node.status.state != NodeState::Down)
    }

    /// Returns a task that uses a volume and either should be running or may still be running.
    pub(crate) fn volume_user(&self, id: NamedId) -> Option<&Task> {
        let uses = |task: &&Task| task.volumes.contains(&id) && task.holds_resources();
        let may_run = |task: &&Task| task.should_run() || task.node.is_some_and(|node| self.is_node_up(node));
        self.tasks.rows().map(|task| &**task).filter(uses).find(may_run)
    }

    /// Checks that every task that should run has its volumes on its node, and that no two volumes
    /// share a directory.
    pub(crate) fn check_volumes(&self, problems: &mut Vec<String>) {
        let placed = self.tasks.rows().filter(|task| task.should_run() && task.holds_resources());
        problems.extend(placed.filter_map(|task| Some(format!("task {}: {}", task.id, self.volume_conflict(task, task.node?)?))));
        let shared = self.named.rows().filter(|named| self.check_new_volume(named).is_err());
        problems
            .extend(shared.map(|named| format!("volume {}: the name is used by both a single volume and per-node volumes", named.name)));
    }
}

fn refusal(task: TaskId, reason: String) -> Rejection {
    Rejection::Refused { key: ObjectKey::Task(task), reason }
}
