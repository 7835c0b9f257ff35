//! A machine's simulated volume directories. They survive container removal and power loss, and are
//! lost only with the disk.

use std::collections::BTreeMap;

use cluster_types::{ContainerPhase, PendingRename, TaskId};

use super::Host;
use crate::context::Context;
use crate::relay::RelayId;

/// The part of a directory's content number below this value counts writes. The rest identifies the
/// directory.
const WRITE_COUNTER_RANGE: u64 = 1 << 20;

/// The directories by name. Each content is a number that only its copies share, and that increases
/// with each write.
#[derive(Debug, Default)]
pub(crate) struct Volumes(BTreeMap<String, u64>);

/// Returns the content of a new directory.
pub(super) fn new_directory(context: &mut Context) -> u64 {
    directory_of(context.chance.next_u64()) * WRITE_COUNTER_RANGE
}

/// Returns the number that identifies the directory with this content.
pub(crate) fn directory_of(data: u64) -> u64 {
    data / WRITE_COUNTER_RANGE
}

impl Volumes {
    /// Removes all directories, as on a new disk.
    pub(crate) fn clear(&mut self) {
        self.0.clear();
    }

    pub(crate) fn get(&self, name: &str) -> Option<u64> {
        self.0.get(name).copied()
    }

    pub(crate) fn names(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(String::as_str)
    }

    pub(super) fn put(&mut self, name: &str, data: u64) {
        self.0.insert(name.to_owned(), data);
    }

    /// Returns whether the directory is the one that held `data`, regardless of later writes.
    pub(super) fn is_same_directory(&self, name: &str, data: u64) -> bool {
        self.get(name).is_some_and(|now| directory_of(now) == directory_of(data))
    }
}

impl Host {
    /// Mounts a container's volumes, creating missing directories, and writes to them.
    pub(super) fn open_volumes(&mut self, task: TaskId, context: &mut Context) {
        for name in self.volumes_of(task) {
            let data = *self.volumes.0.entry(name.clone()).or_insert_with(|| new_directory(context));
            let others: Vec<TaskId> = self.runtime.running().map(|(other, _)| other).filter(|other| *other != task).collect();
            let beside = others.into_iter().find(|other| self.volumes_of(*other).contains(&name));
            context.log(&format!("host {}: container {} has volume {name}", self.index, task.short()));
            context.watch.opened((self.index, self.node), (task, beside), &name, data);
        }
        self.write(task, context);
    }

    /// Simulates a container's writes to its volumes, which happen at its start and before it
    /// exits.
    pub(super) fn write(&mut self, task: TaskId, context: &mut Context) {
        for name in self.volumes_of(task) {
            if let Some(data) = self.volumes.0.get_mut(&name) {
                *data += 1;
                context.watch.written((self.index, self.node), task, &name, *data);
            }
        }
    }

    /// Deletes a volume's directory. Fails if a container uses it.
    pub(super) fn delete_volume(&mut self, name: &str, errand: RelayId, context: &mut Context) -> Result<(), String> {
        if self.uses(name) {
            return Err("a container uses it".to_owned());
        }
        if let Some(data) = self.volumes.0.remove(name) {
            context.log(&format!("host {} deletes volume {name}", self.index));
            context.watch.deleted(self.index, (name, data), Some(errand));
        }
        Ok(())
    }

    /// Renames a directory as the runtime does. A repeated request has no effect.
    pub(super) fn rename_volume(&mut self, pending: &PendingRename, to: &str, context: &mut Context) -> Result<(), String> {
        let (PendingRename::SetAside(from) | PendingRename::Adopt(from)) = pending;
        let is_replaced = matches!(pending, PendingRename::SetAside(_));
        if self.volumes.get(to).is_some() && (is_replaced || self.volumes.get(from).is_none()) {
            return Ok(());
        }
        if self.uses(from) || self.uses(to) {
            return Err("a container uses it".to_owned());
        }
        let data = self.volumes.0.remove(from).or_else(|| is_replaced.then(|| new_directory(context))).ok_or("it has no such directory")?;
        context.log(&format!("host {} renames volume {from} to {to}", self.index));
        if let Some(found) = self.volumes.0.insert(to.to_owned(), data) {
            self.volumes.put(&format!("{to}-found-{}", context.now), found);
        }
        Ok(())
    }

    /// Deletes a container's volumes. Only a planted bug does this.
    pub(super) fn delete_volumes_of(&mut self, task: TaskId, context: &mut Context) {
        for name in self.volumes_of(task) {
            let data = self.volumes.0.remove(&name).unwrap_or_default();
            context.watch.deleted(self.index, (&name, data), None);
        }
    }

    /// Returns whether a running or prepared container uses the volume.
    pub(super) fn uses(&self, name: &str) -> bool {
        let is_used = |task: &TaskId| matches!(self.runtime.observe(*task).phase, ContainerPhase::Prepared | ContainerPhase::Running);
        self.runtime.tasks().filter(is_used).any(|task| self.volumes_of(task).iter().any(|used| used == name))
    }

    fn volumes_of(&self, task: TaskId) -> Vec<String> {
        let container = self.runtime.get(task).map(|container| &container.assignment.spec.container);
        container.into_iter().flat_map(|container| container.volumes()).map(|volume| volume.name.clone()).collect()
    }
}
