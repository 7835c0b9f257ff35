//! A machine's simulated volume directories. They survive container removal and power loss, and are
//! lost only with the disk.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cluster_task::Action;
use cluster_types::volume::{VolumeDirectory, VolumeInventory};
use cluster_types::{ContainerPhase, Generation, PendingRename, TaskId, bug};

use super::Host;
use crate::context::Context;
use crate::fact::Fact;
use crate::relay::{Expected, RelayId};

/// The part of a directory's content number below this value counts writes. The rest identifies the
/// directory.
const WRITE_COUNTER_RANGE: u64 = 1 << 20;

/// The numbers of records. Each write of a simulation has its own number.
pub(crate) type Records = BTreeSet<u64>;

/// What a copy of a directory has in common with the original.
#[derive(Debug, Clone, Default)]
pub(crate) struct Content {
    /// A number that only the directory's copies share, and that increases with each write.
    pub(crate) number: u64,
    pub(crate) records: Records,
}

#[derive(Debug)]
struct Directory {
    generation: Generation,
    content: Content,
}

/// The directories of one disk, by name.
#[derive(Debug, Default)]
pub(crate) struct Volumes(BTreeMap<String, Directory>);

impl Content {
    /// Returns the content of a new directory with these records.
    pub(super) fn new(records: Records, context: &mut Context) -> Self {
        Self { number: directory_of(context.chance.next_u64()) * WRITE_COUNTER_RANGE, records }
    }
}

impl Directory {
    fn empty(context: &mut Context) -> Self {
        Self { generation: context.chance.id(), content: Content::new(Records::new(), context) }
    }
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

    pub(crate) fn content(&self, name: &str) -> Option<&Content> {
        self.0.get(name).map(|directory| &directory.content)
    }

    /// Returns the number of a directory's content.
    pub(crate) fn get(&self, name: &str) -> Option<u64> {
        self.content(name).map(|content| content.number)
    }

    pub(crate) fn generation(&self, name: &str) -> Option<Generation> {
        self.0.get(name).map(|directory| directory.generation)
    }

    /// Returns the content of a directory, unless it has another generation than the expected one.
    pub(super) fn read(&self, (name, generation): &Expected) -> Option<&Content> {
        self.content(name).filter(|_| generation.is_none() || *generation == self.generation(name))
    }

    pub(crate) fn names(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(String::as_str)
    }

    /// Returns the records in all directories.
    pub(crate) fn records(&self) -> impl Iterator<Item = u64> {
        self.0.values().flat_map(|directory| &directory.content.records).copied()
    }

    /// Stores a copy, which gets a generation of its own.
    pub(super) fn put(&mut self, name: &str, content: Content, context: &mut Context) {
        self.0.insert(name.to_owned(), Directory { generation: context.chance.id(), content });
    }

    /// Returns whether the directory is the one that held `data`, regardless of later writes.
    pub(super) fn is_same_directory(&self, name: &str, data: u64) -> bool {
        self.get(name).is_some_and(|now| directory_of(now) == directory_of(data))
    }

    pub(super) fn inventory(&self) -> VolumeInventory {
        let describe = |name: &str| (name.to_owned(), VolumeDirectory { generation: self.generation(name), ..VolumeDirectory::default() });
        VolumeInventory { directories: self.names().map(describe).collect(), spare_bytes: u64::MAX }
    }
}

impl Host {
    /// Checks that the host has the directories that a task's assignment names, and creates its new ones.
    pub(super) fn check_generations(&mut self, task: TaskId, action: Action, context: &mut Context) -> Result<(), String> {
        let assignment = self.agent.as_ref().and_then(|agent| agent.held.get(&task)?.assignment.clone());
        let assignment = assignment.or_else(|| self.runtime.get(task).map(|container| Arc::clone(&container.assignment)));
        let Some(assignment) = assignment.filter(|_| self.runtime.observe(task).phase == ContainerPhase::Prepared) else { return Ok(()) };
        let mut expected = assignment.generations.iter().filter(|(_, generation)| generation.is_some() && !bug!(GenerationUnchecked));
        if let Some((name, _)) = expected.find(|(name, generation)| self.volumes.generation(name) != **generation) {
            context.log(&format!("host {} refuses to start {} without volume {name}", self.index, task.short()));
            context.watch.note(|| Fact::RefusedStart);
            return Err(format!("the data of volume {name} is missing"));
        }
        for name in assignment.new_volumes().filter(|_| action == Action::CreateVolumes) {
            self.volumes.0.entry(name.clone()).or_insert_with(|| Directory::empty(context));
        }
        Ok(())
    }

    /// Mounts a container's volumes, creating missing directories, and writes to them.
    pub(super) fn open_volumes(&mut self, task: TaskId, context: &mut Context) {
        for name in self.volumes_of(task) {
            let data = self.volumes.0.entry(name.clone()).or_insert_with(|| Directory::empty(context)).content.number;
            let others: Vec<TaskId> = self.runtime.running().map(|(other, _)| other).filter(|other| *other != task).collect();
            let beside = others.into_iter().find(|other| self.volumes_of(*other).contains(&name));
            context.log(&format!("host {}: container {} has volume {name}", self.index, task.short()));
            context.watch.opened((self.index, self.node), (task, beside), &name, data);
            let records = || self.volumes.content(&name).map(|content| content.records.clone()).unwrap_or_default();
            context.watch.note(|| Fact::Started {
                host: self.index,
                volume: name.clone(),
                records: records(),
                is_shared: beside.is_some(),
            });
        }
        self.write(task, context);
    }

    /// Writes a record to each of a container's volumes, as happens at its start and before it exits.
    pub(crate) fn write(&mut self, task: TaskId, context: &mut Context) {
        for name in self.volumes_of(task) {
            if let Some(Directory { content, .. }) = self.volumes.0.get_mut(&name) {
                context.records += 1;
                content.number += 1;
                content.records.insert(context.records);
                context.watch.written((self.index, self.node), task, &name, content.number);
                context.watch.note(|| Fact::Wrote { host: self.index, volume: name, record: context.records });
            }
        }
    }

    /// Deletes a volume's directory. Fails if a container uses it.
    pub(super) fn delete_volume(&mut self, name: &str, relay_id: RelayId, context: &mut Context) -> Result<(), String> {
        if self.uses(name) {
            return Err("a container uses it".to_owned());
        }
        if let Some(Directory { content, .. }) = self.volumes.0.remove(name) {
            context.log(&format!("host {} deletes volume {name}", self.index));
            context.watch.deleted(self.index, (name, &content), Some(relay_id));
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
        let directory = self.volumes.0.remove(from).or_else(|| is_replaced.then(|| Directory::empty(context)));
        if let Some(found) = self.volumes.0.insert(to.to_owned(), directory.ok_or("it has no such directory")?) {
            self.volumes.0.insert(format!("{to}-found-{}", context.now), found);
        }
        context.log(&format!("host {} renames volume {from} to {to}", self.index));
        context.watch.renamed(self.index, from, to);
        Ok(())
    }

    /// Deletes a container's volumes. Only a planted bug does this.
    pub(super) fn delete_volumes_of(&mut self, task: TaskId, context: &mut Context) {
        for name in self.volumes_of(task) {
            let content = self.volumes.0.remove(&name).map(|directory| directory.content).unwrap_or_default();
            context.watch.deleted(self.index, (&name, &content), None);
        }
    }

    /// Returns whether a running or prepared container uses the volume.
    pub(super) fn uses(&self, name: &str) -> bool {
        let is_used = |task: &TaskId| matches!(self.runtime.observe(*task).phase, ContainerPhase::Prepared | ContainerPhase::Running);
        self.runtime.tasks().filter(is_used).any(|task| self.volumes_of(task).iter().any(|used| used == name))
    }

    /// Returns whether a running container uses the volume.
    pub(crate) fn has_writer(&self, name: &str) -> bool {
        self.runtime.running().any(|(task, _)| self.volumes_of(task).iter().any(|used| used == name))
    }

    fn volumes_of(&self, task: TaskId) -> Vec<String> {
        let container = self.runtime.get(task).map(|container| &container.assignment.spec.container);
        container.into_iter().flat_map(|container| container.volumes()).map(|volume| volume.name.clone()).collect()
    }
}
