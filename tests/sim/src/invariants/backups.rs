//! Invariants of restorable volumes, whose names start with `kept`:
//!
//! - There are never two writers. Each write to a volume goes to its one current directory, except
//!   from a task whose node was lost when a restore replaced that directory.
//! - The last good copy is never deleted. The newest and the last verified backup stay in the list
//!   and in the bucket. A current or replaced directory is deleted only at a client's request, and a
//!   volume refers to it in the end.

use std::collections::{BTreeMap, BTreeSet};

use cluster_state::View;
use cluster_types::backup::{Repository, SCRATCH_LABEL};
use cluster_types::{Event, EventKind, Named, NamedId, NamedKind, NodeId, NodeState, Object, PendingRename, TaskId, Volume};

use super::CheckResult;
use crate::host::{Host, directory_of};

/// Returns whether these invariants apply to a directory, instead of those of other volumes.
pub(super) fn is_restorable(name: &str) -> bool {
    name.starts_with("kept") || name.starts_with("restore-")
}

/// Checks that no restore has left a scratch volume, or a rename that a node could perform.
pub(super) fn check_no_restores(view: &View) -> CheckResult {
    let awaits_node = |volume: &Volume| volume.pending.is_some() && volume.node.is_some_and(|node| view.node(node).is_some());
    let mut volumes = view.named_of(NamedKind::Volume, "");
    let unfinished = volumes.find(|named| named.labels.contains_key(SCRATCH_LABEL) || named.content.volume().is_some_and(awaits_node));
    unfinished.map_or(Ok(()), |named| Err(format!("volume {} is left from an unfinished restore", named.name)))
}

/// The history of restorable volumes. A directory is identified by a number that its copies share.
#[derive(Default)]
pub(super) struct Backups {
    /// The current directory of each volume.
    current: BTreeMap<NamedId, u64>,
    /// The host that must keep each directory.
    homes: BTreeMap<u64, usize>,
    /// The host and the directory of each completed import, by node and name.
    imports: BTreeMap<(NodeId, String), (usize, u64)>,
    /// The tasks whose nodes were lost when their volumes were restored.
    abandoned: BTreeSet<TaskId>,
    /// The names of the volumes whose records were removed, perhaps without their data.
    forgotten: BTreeSet<String>,
    /// The backups that must stay, by repository.
    protected: BTreeMap<NamedId, [Option<String>; 2]>,
}

impl Backups {
    /// Processes a change to a volume or a repository.
    pub(super) fn follow(&mut self, event: &Event, view: &View) -> CheckResult {
        let Object::Named(named) = &event.object else { return Ok(()) };
        if let Some(repository) = named.content.repository() {
            return self.check_repository(named.id, repository);
        }
        let Some(volume) = named.content.volume().filter(|_| is_restorable(&named.name)) else { return Ok(()) };
        let before = event.before.as_ref().and_then(Object::object).and_then(|before: &Named| before.content.volume());
        let import = |name: &str| volume.node.and_then(|node| self.imports.get(&(node, name.to_owned()))).copied();
        let arrived = match &volume.pending {
            _ if event.kind == EventKind::Removed => {
                self.forgotten.insert(named.name.clone());
                return Ok(());
            }
            Some(PendingRename::Adopt(scratch)) if before.is_none_or(|before| before.pending != volume.pending) => import(scratch),
            _ if before.is_some_and(|before| before.moving.is_some() && before.node != volume.node) => import(&named.name),
            _ => return Ok(()),
        };
        let (host, directory) = arrived.ok_or_else(|| format!("volume {} was assigned data that its node has not received", named.name))?;
        // What an abandoned move has left is set aside as another volume, but is only a copy of the original directory.
        let is_original = |(id, current): (&NamedId, &u64)| *current == directory && *id != named.id && view.named(*id).is_some();
        if volume.pending.is_none() && self.current.iter().any(is_original) {
            return Ok(());
        }
        self.current.insert(named.id, directory);
        self.homes.insert(directory, host);
        let is_lost = |node: NodeId| view.node(node).is_none_or(|node| node.status.state == NodeState::Down);
        let stranded = view.tasks().filter(|task| task.volumes.contains(&named.id) && task.node.is_some_and(is_lost));
        self.abandoned.extend(stranded.map(|task| task.id));
        Ok(())
    }

    fn check_repository(&mut self, id: NamedId, repository: &Repository) -> CheckResult {
        let [newest, verified] = self.protected.entry(id).or_default();
        let tested = repository.backups.iter().rfind(|backup| backup.verified.is_some());
        if tested.is_none() && verified.is_some() || repository.backups.is_empty() && newest.is_some() {
            return Err(format!("the newest or the last verified backup of {} was dropped", repository.subject));
        }
        (*newest, *verified) = (repository.backups.last().map(|backup| backup.id.clone()), tested.map(|backup| backup.id.clone()));
        Ok(())
    }

    /// Checks the deletion of a backup from the bucket.
    pub(super) fn pruned(&self, backup: &str) -> CheckResult {
        let is_protected = self.protected.values().flatten().flatten().any(|id| id == backup);
        if is_protected { Err(format!("backup {backup} was deleted, but it is the newest or the last verified one")) } else { Ok(()) }
    }

    /// Records that a host received all of a directory.
    pub(super) fn copied(&mut self, host: usize, node: NodeId, name: &str, data: u64) {
        self.imports.insert((node, name.to_owned()), (host, directory_of(data)));
    }

    /// Checks a task's write.
    pub(super) fn written(&mut self, host: usize, task: TaskId, volume: &Named, data: u64) -> CheckResult {
        if self.abandoned.contains(&task) {
            return Ok(());
        }
        let directory = directory_of(data);
        let is_current =
            *self.current.entry(volume.id).or_insert(directory) == directory && *self.homes.entry(directory).or_insert(host) == host;
        if is_current {
            Ok(())
        } else {
            Err(format!("task {} writes to a second copy of volume {} on host {host}", task.short(), volume.name))
        }
    }

    /// Checks the deletion of a directory. `asked` is the volume that a client has asked to delete.
    pub(super) fn deleted(&mut self, host: usize, name: &str, data: u64, asked: Option<NamedId>) -> CheckResult {
        let directory = directory_of(data);
        if self.homes.get(&directory) != Some(&host) {
            return Ok(());
        }
        self.homes.remove(&directory);
        let owner = self.current.extract_if(.., |_, current| *current == directory).map(|(volume, _)| volume).last();
        let is_requested = asked.is_some() && (owner.is_none() || owner == asked || self.forgotten.contains(name));
        if is_requested { Ok(()) } else { Err(format!("host {host} deleted the only copy of {name} without a request")) }
    }

    /// Forgets the directories of a host that has a new disk.
    pub(super) fn lost(&mut self, host: usize) {
        self.homes.retain(|_, home| *home != host);
    }

    /// Checks that no restore is unfinished, and that a volume refers to each directory that must stay.
    pub(super) fn check_settled(&self, hosts: &[Host], view: &View) -> CheckResult {
        check_no_restores(view)?;
        if let Some(named) = view.named_of(NamedKind::Volume, "").find(|named| named.name.starts_with("restore-")) {
            return Err(format!("volume {} is left from an unfinished restore", named.name));
        }
        for (directory, host) in self.homes.iter().map(|(directory, host)| (*directory, &hosts[*host])) {
            let name = host.volumes.names().find(|name| host.volumes.get(name).map(directory_of) == Some(directory));
            let name = name.ok_or_else(|| format!("host {} has lost a directory of a restorable volume", host.index))?;
            let is_known =
                view.volumes_named(name).any(|named| named.content.volume().is_some_and(|volume| volume.node == Some(host.node)));
            if !is_known && !self.forgotten.contains(name.split("-found-").next().unwrap_or(name)) {
                return Err(format!("no volume refers to the data in {name} on host {}", host.index));
            }
        }
        Ok(())
    }
}
