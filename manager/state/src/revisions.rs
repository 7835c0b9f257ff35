//! Stores the current and past specs of services, once per service and spec version.
//!
//! Revisions are reference counted: one is kept while its service's history, its judgment or a task created
//! from it refers to it. The counts are updated on every applied event, so all managers drop the same
//! revision at the same index.

use std::sync::Arc;

use cluster_types::{Event, Object, ServiceId, ServiceSpec, Version};
use imbl::OrdMap;

/// Identifies a revision.
pub(crate) type RevisionKey = (ServiceId, Version);

/// A spec and its reference count.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Revision {
    pub(crate) spec: Arc<ServiceSpec>,
    pub(crate) holds: u64,
}

/// All revisions.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct Revisions(OrdMap<RevisionKey, Revision>);

impl Revisions {
    pub(crate) fn get(&self, service: ServiceId, version: Version) -> Option<&Arc<ServiceSpec>> {
        self.0.get(&(service, version)).map(|revision| &revision.spec)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&RevisionKey, &Revision)> {
        self.0.iter()
    }

    /// Updates the reference counts for an event. Most references are the same before and after it.
    pub(crate) fn apply_event(&mut self, event: &Event) {
        self.replace_references(event.before.as_ref(), event.after());
    }

    /// Adds a reference to each revision that an object refers to. For a service, also stores its
    /// current spec.
    pub(crate) fn add_references(&mut self, object: &Object) {
        self.replace_references(None, Some(object));
    }

    fn replace_references(&mut self, before: Option<&Object>, after: Option<&Object>) {
        if let Some(service) = after.and_then(Object::service) {
            self.add((service.id, service.spec_version), &service.spec);
        }
        let [mut released, added] = [before, after].map(|object| object.map(referenced_revisions).unwrap_or_default());
        for key in added {
            if let Some(index) = released.iter().position(|old| *old == key) {
                released.swap_remove(index);
            } else if let Some(revision) = self.0.get_mut(&key) {
                revision.holds += 1;
            }
        }
        released.into_iter().for_each(|key| self.release(key));
    }

    /// Stores a spec with no references, unless it is already stored.
    pub(crate) fn add(&mut self, key: RevisionKey, spec: &Arc<ServiceSpec>) {
        if !self.0.contains_key(&key) {
            self.0.insert(key, Revision { spec: Arc::clone(spec), holds: 0 });
        }
    }

    fn release(&mut self, key: RevisionKey) {
        let Some(revision) = self.0.get_mut(&key) else { return };
        revision.holds = revision.holds.saturating_sub(1);
        if revision.holds == 0 {
            self.0.remove(&key);
        }
    }
}

/// Returns the revisions that an object refers to.
fn referenced_revisions(object: &Object) -> Vec<RevisionKey> {
    match object {
        Object::Service(service) => {
            let history = service.history.iter().map(|revision| revision.spec_version);
            history.chain(service.judgment.iter().flat_map(|judgment| judgment.versions())).map(|version| (service.id, version)).collect()
        }
        Object::Task(task) => vec![(task.service, task.spec_version)],
        _ => Vec::new(),
    }
}
