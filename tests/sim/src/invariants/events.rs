//! Invariant: events are ordered, unique and complete, so a watcher that applies them always has
//! the same objects as the state.

use std::collections::BTreeMap;
use std::sync::Arc;

use cluster_state::{Applied, View};
use cluster_types::{EventKind, FileKind, Named, NamedKind, NodeId, Object, ObjectKey, TaskId, Version};

use super::CheckResult;

/// The objects as a watcher has reconstructed them.
#[derive(Default)]
pub(super) struct Events {
    index: Version,
    objects: BTreeMap<ObjectKey, Object>,
}

impl Events {
    pub(super) fn begin(&mut self, view: &View) {
        self.index = view.index();
        self.objects = objects(view);
    }

    pub(super) fn follow(&mut self, applied: &Applied) -> CheckResult {
        if applied.index <= self.index {
            return Err(format!("the events of index {} arrived after those of {}", applied.index.0, self.index.0));
        }
        self.index = applied.index;
        for event in &applied.events {
            let key = event.object.key();
            let known = self.objects.get(&key);
            let is_known = match event.kind {
                EventKind::Created => known.is_none() && event.before.is_none(),
                EventKind::Updated | EventKind::Removed => known.is_some() && known == event.before.as_ref(),
            };
            if !is_known || event.index != applied.index {
                return Err(format!("{key}: the event at index {} does not match the watcher's previous state", event.index.0));
            }
            match event.kind {
                EventKind::Removed => drop(self.objects.remove(&key)),
                EventKind::Created | EventKind::Updated => drop(self.objects.insert(key, event.object.clone())),
            }
        }
        Ok(())
    }

    /// Compares the watcher's objects with the state, if both are at the same index.
    pub(super) fn check(&self, view: &View) -> CheckResult {
        if view.index() != self.index {
            return Ok(());
        }
        let objects = objects(view);
        let differs = objects.iter().find(|(key, object)| self.objects.get(key) != Some(object)).map(|(key, _)| key);
        match differs.or_else(|| self.objects.keys().find(|key| !objects.contains_key(key))) {
            Some(key) => Err(format!("{key}: the watcher's copy differs from the state at index {}", self.index.0)),
            None => Ok(()),
        }
    }

    /// Returns whether the watcher and the state agree on an object, or on its absence.
    pub(super) fn matches_state(&self, view: &View, key: ObjectKey) -> bool {
        let found = match key {
            ObjectKey::Cluster(_) => view.cluster().cloned().map(Object::Cluster),
            ObjectKey::Node(id) => view.node(id).cloned().map(Object::Node),
            ObjectKey::Service(id) => view.service(id).cloned().map(Object::Service),
            ObjectKey::Task(id) => view.task(id).cloned().map(Object::Task),
            ObjectKey::Network(id) => view.network(id).cloned().map(Object::Network),
            ObjectKey::Named(id) => view.named(id).cloned().map(Object::Named),
        };
        self.objects.get(&key) == found.as_ref()
    }

    /// Returns the task's volume with the given name.
    pub(super) fn volume(&self, task: TaskId, name: &str) -> Option<Arc<Named>> {
        let Some(Object::Task(task)) = self.objects.get(&ObjectKey::Task(task)) else { return None };
        task.volumes.iter().find_map(|id| match self.objects.get(&ObjectKey::Named(*id)) {
            Some(Object::Named(named)) if named.name == name => Some(Arc::clone(named)),
            Some(_) | None => None,
        })
    }

    pub(super) fn has_node(&self, node: NodeId) -> bool {
        self.objects.contains_key(&ObjectKey::Node(node))
    }

    /// Checks that a task is assigned to `node`.
    pub(super) fn belongs(&self, node: NodeId, task: TaskId) -> CheckResult {
        match self.objects.get(&ObjectKey::Task(task)) {
            Some(Object::Task(known)) if known.node != Some(node) => {
                Err(format!("it was assigned task {}, which belongs to another node", task.short()))
            }
            Some(_) | None => Ok(()),
        }
    }
}

fn objects(view: &View) -> BTreeMap<ObjectKey, Object> {
    let cluster = view.cluster().cloned().map(Object::Cluster);
    let nodes = view.nodes().cloned().map(Object::Node);
    let services = view.services().cloned().map(Object::Service);
    let tasks = view.tasks().cloned().map(Object::Task);
    let networks = view.networks().cloned().map(Object::Network);
    let kinds = FileKind::ALL.into_iter().map(NamedKind::File).chain([
        NamedKind::Token,
        NamedKind::Volume,
        NamedKind::Manifest,
        NamedKind::Tag,
        NamedKind::Credentials,
        NamedKind::BackupTarget,
        NamedKind::BackupRepository,
        NamedKind::Channel,
        NamedKind::Alert,
        NamedKind::Silence,
        NamedKind::Release,
        NamedKind::Preview,
        NamedKind::Adoption,
        NamedKind::Standby,
        NamedKind::HostTie,
        NamedKind::Routing,
    ]);
    let named = kinds.flat_map(|kind| view.named_of(kind, "")).cloned().map(Object::Named);
    cluster
        .into_iter()
        .chain(nodes)
        .chain(services)
        .chain(tasks)
        .chain(networks)
        .chain(named)
        .map(|object| (object.key(), object))
        .collect()
}
