//! Applies log entries. This is the only place where the state changes.
//!
//! The checks here keep the state consistent regardless of the proposer: ids and names are unique,
//! versions match, references exist, and monotonic fields never go backward. Policy checks happen
//! in `cluster-decide`, before a change is proposed.

use std::sync::Arc;

use cluster_types::{
    Change, Cluster, DesiredState, Endpoint, Entry, EntryMode, Event, FormatVersion, Lifetime, Named, Network, Node, Object, ObjectKey,
    Rejection, Service, ServiceId, ServiceStep, Task, TaskState, TaskStep, Version, bug,
};

use crate::dedup::Outcomes;
use crate::removed_nodes::RemovedNode;
use crate::service;
use crate::steps;
use crate::table::Stamp;
use crate::{Applied, DecodeError, State, codec, migrate};

impl State {
    /// Applies the entry at log index `index`. The same entries in the same order produce the same
    /// state on every manager.
    ///
    /// An entry at or below [`State::index`] has already been applied: it changes nothing and has
    /// no outcomes. A duplicate of an atomic request returns the original outcomes and no events.
    pub fn apply(&mut self, index: u64, entry: &Entry) -> Applied {
        self.apply_in_format(index, FormatVersion::CURRENT, entry)
    }

    /// Like [`State::apply`], for an entry as the log stores it.
    ///
    /// # Errors
    /// Fails, and changes nothing, if the entry is corrupt or has a later format.
    pub fn apply_encoded(&mut self, index: u64, entry: &[u8]) -> Result<Applied, DecodeError> {
        Ok(self.apply_in_format(index, codec::split_entry(entry).0, &codec::decode_entry(entry)?))
    }

    fn apply_in_format(&mut self, index: u64, format: FormatVersion, entry: &Entry) -> Applied {
        let stamp = Stamp { index: Version(index), at: entry.at };
        if stamp.index <= self.index {
            return Applied { index: stamp.index, request: entry.request, at: stamp.at, outcomes: Vec::new(), events: Vec::new() };
        }
        (self.index, self.time) = (stamp.index, stamp.at);
        migrate::advance(self, format, stamp);
        if let Some(outcomes) = self.requests.get(entry.request) {
            return Applied { index: stamp.index, request: entry.request, at: stamp.at, outcomes: outcomes.clone(), events: Vec::new() };
        }
        let (outcomes, events) = match entry.mode {
            EntryMode::Atomic => self.apply_atomic(stamp, entry),
            EntryMode::Each => self.apply_each(stamp, &entry.changes),
        };
        Applied { index: stamp.index, request: entry.request, at: stamp.at, outcomes, events }
    }

    fn apply_each(&mut self, stamp: Stamp, changes: &[Change]) -> (Outcomes, Vec<Event>) {
        let mut events = Vec::new();
        let outcomes = changes.iter().map(|change| self.change(stamp, change).map(|event| events.extend(event))).collect();
        if bug!(EventMissing) && events.len() == 5 {
            events.pop();
        }
        (outcomes, events)
    }

    /// Applies all changes or none. The first rejection rolls the entry back and marks the other
    /// changes as aborted.
    fn apply_atomic(&mut self, stamp: Stamp, entry: &Entry) -> (Outcomes, Vec<Event>) {
        // While a copy exists, each change must copy its path in every table. A single change needs
        // no rollback, because a rejected change leaves the state untouched.
        let before = (entry.changes.len() > 1).then(|| self.clone());
        let mut outcomes: Outcomes = vec![Ok(()); entry.changes.len()];
        let mut events = Vec::new();
        for (place, change) in entry.changes.iter().enumerate() {
            match self.change(stamp, change) {
                Ok(event) => events.extend(event),
                Err(rejection) => {
                    if let Some(before) = before {
                        *self = before;
                    }
                    outcomes.fill(Err(Rejection::Aborted));
                    outcomes[place] = Err(rejection);
                    events.clear();
                    break;
                }
            }
        }
        self.requests.insert(entry.request, Arc::new(outcomes.clone()));
        (outcomes, events)
    }

    /// Applies one change and returns its event, or `None` if it was a no-op. A rejected change
    /// leaves the state untouched.
    fn change(&mut self, stamp: Stamp, change: &Change) -> Result<Option<Event>, Rejection> {
        let event = match change {
            Change::Create(object) => self.create(stamp, object).map(Some),
            Change::Update { object, expect } => self.update(stamp, object, *expect),
            Change::Remove { key, expect } => self.remove(stamp, *key, *expect).map(Some),
            Change::Task(id, step) => {
                if let TaskStep::Assign(node, addresses, generic) = step {
                    self.check_task_addresses(*id, *node, addresses)?;
                    self.check_task_generic(*id, *node, generic)?;
                    self.check_task_volumes(self.tasks.at_version(*id, None)?, *node)?;
                }
                if let TaskStep::Volumes(volumes) = step {
                    self.check_volumes_known(*id, volumes)?;
                }
                let nodes = &self.nodes;
                self.tasks.change(stamp, *id, |task| steps::step_task(task, step, stamp, |node| nodes.get(node).is_some()))
            }
            Change::Node(id, step) => {
                self.check_number(*id, step)?;
                self.nodes.change(stamp, *id, |node| steps::step_node(node, step))
            }
            Change::Service(id, step) => {
                if let ServiceStep::Endpoint(endpoint) = step {
                    self.check_endpoint(*id, endpoint)?;
                }
                self.check_step_values(*id, step)?;
                let revisions = &self.revisions;
                self.services.change(stamp, *id, |service| service::step(service, step, revisions, stamp))
            }
            Change::Network(id, step) => {
                self.check_block(*id, step)?;
                self.networks.change(stamp, *id, |network| steps::step_network(network, step))
            }
            Change::Named(id, step) => self.step_named(stamp, *id, step),
        }?;
        if let Some(event) = &event {
            self.loads.apply_event(event, &self.revisions);
            self.stock.apply_event(event, &self.revisions);
            self.addresses.apply_event(event);
            self.generics.apply_event(event);
            self.revisions.apply_event(event);
        }
        Ok(event)
    }

    fn create(&mut self, stamp: Stamp, object: &Object) -> Result<Event, Rejection> {
        match object {
            Object::Cluster(cluster) => {
                let existing = self.clusters.rows().next().map(|existing| existing.id);
                existing.map_or(Ok(()), |id| Err(Rejection::Exists(ObjectKey::Cluster(id))))?;
                self.clusters.create(stamp, Cluster::clone(cluster))
            }
            Object::Node(node) => self.nodes.create(stamp, Node::clone(node)),
            Object::Service(service) => {
                self.check_new_service(service, stamp)?;
                let service = Service {
                    spec_version: stamp.index,
                    history: service::first_revision(&service.author, stamp),
                    update: None,
                    endpoint: Endpoint::default(),
                    job: None,
                    unplaced: Vec::new(),
                    judgment: None,
                    ..Service::clone(service)
                };
                self.services.create(stamp, service)
            }
            Object::Task(task) => {
                self.check_new_task(task)?;
                self.tasks.create(stamp, Task { life: Lifetime::default(), ..Task::clone(task) })
            }
            Object::Network(network) => {
                self.check_new_network(network)?;
                self.networks.create(stamp, Network { blocks: Default::default(), names: Default::default(), ..Network::clone(network) })
            }
            Object::Named(named) => {
                self.named.check_name(named, &named.name)?;
                self.check_new_volume(named)?;
                self.check_tag(named)?;
                self.named.create(stamp, Named::clone(named))
            }
        }
    }

    /// Validates a new service. A revision for this service and log index can already exist only if
    /// one entry creates, uses and removes the service and then creates it again. No plan or user
    /// request does that, but we reject it anyway.
    fn check_new_service(&self, service: &Service, stamp: Stamp) -> Result<(), Rejection> {
        let key = ObjectKey::Service(service.id);
        if self.revisions.get(service.id, stamp.index).is_some() {
            return Err(Rejection::Exists(key));
        }
        self.check_spec_networks(&service.spec)?;
        self.check_spec_values(&service.spec)?;
        match self.services.index().get(&service.spec.name) {
            Some(holder) if holder != service.id => {
                Err(Rejection::NameTaken { name: service.spec.name.clone(), holder: ObjectKey::Service(holder) })
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Checks that the writer of a spec has seen the current spec. Status updates that the cluster
    /// made in the meantime do not count as a conflict.
    fn check_spec_version(&self, id: ServiceId, expected: Version) -> Result<(), Rejection> {
        let service = self.services.at_version(id, None)?;
        let (key, found) = (ObjectKey::Service(id), service.meta.version);
        let has_seen = (service.spec_version..=found).contains(&expected);
        if has_seen { Ok(()) } else { Err(Rejection::Conflict { key, expected, found }) }
    }

    fn check_new_task(&self, task: &Task) -> Result<(), Rejection> {
        let refuse = |reason: &str| Err(Rejection::Refused { key: ObjectKey::Task(task.id), reason: reason.to_owned() });
        if self.services.get(task.service).is_none() {
            return Err(Rejection::Missing(ObjectKey::Service(task.service)));
        }
        if self.revisions.get(task.service, task.spec_version).is_none() {
            return refuse("its service no longer has a spec with that version");
        }
        if let Some(node) = task.node.filter(|node| self.nodes.get(*node).is_none()) {
            return Err(Rejection::Missing(ObjectKey::Node(node)));
        }
        if task.status.state > TaskState::Assigned || (task.status.state == TaskState::Assigned && task.node.is_none()) {
            return refuse("a new task must be in state new or pending, or assigned if it has a node");
        }
        if !task.addresses.is_empty() && task.status.state != TaskState::Assigned {
            return refuse("an unassigned task cannot have addresses");
        }
        if let Some(node) = task.node {
            self.check_task_addresses(task.id, node, &task.addresses)?;
        }
        self.check_new_task_generic(task)?;
        self.check_volumes_known(task.id, &task.volumes)?;
        if let Some(node) = task.node.filter(|_| task.status.state == TaskState::Assigned) {
            self.check_task_volumes(task, node)?;
        }
        if task.not_before.is_some() && task.desired != DesiredState::Ready {
            return refuse("only a task with desired state ready can have an earliest start time");
        }
        Ok(())
    }

    fn update(&mut self, stamp: Stamp, object: &Object, expect: Version) -> Result<Option<Event>, Rejection> {
        match object {
            Object::Cluster(new) => {
                self.clusters.at_version(new.id, Some(expect))?;
                self.clusters.change(stamp, new.id, |cluster| {
                    *cluster = Cluster { meta: cluster.meta, ..Cluster::clone(new) };
                    Ok(())
                })
            }
            Object::Node(new) => {
                self.nodes.at_version(new.id, Some(expect))?;
                self.nodes.change(stamp, new.id, |node| {
                    node.spec = new.spec.clone();
                    Ok(())
                })
            }
            Object::Service(new) => {
                self.check_spec_version(new.id, expect)?;
                self.check_spec_networks(&new.spec)?;
                self.check_spec_values(&new.spec)?;
                self.services.change(stamp, new.id, |service| service::update_spec(service, &new.spec, &new.author, stamp))
            }
            Object::Task(new) => {
                let reason = "a task can only be changed by individual steps, not replaced as a whole".to_owned();
                Err(Rejection::Refused { key: ObjectKey::Task(new.id), reason })
            }
            Object::Network(new) => {
                self.networks.at_version(new.id, Some(expect))?;
                self.networks.change(stamp, new.id, |network| steps::update_network_spec(network, &new.spec))
            }
            Object::Named(new) => {
                self.named.at_version(new.id, Some(expect))?;
                self.check_tag(new)?;
                self.named.change(stamp, new.id, |named| steps::update_named(named, new))
            }
        }
    }

    fn remove(&mut self, stamp: Stamp, key: ObjectKey, expect: Option<Version>) -> Result<Event, Rejection> {
        match key {
            ObjectKey::Cluster(_) => Err(Rejection::Refused { key, reason: "the cluster itself cannot be removed".to_owned() }),
            ObjectKey::Node(id) => {
                let event = self.nodes.remove(stamp, id, expect)?;
                self.departed.insert(RemovedNode { node: id, at: stamp.at });
                Ok(event)
            }
            ObjectKey::Service(id) => self.services.remove(stamp, id, expect),
            ObjectKey::Task(id) => self.tasks.remove(stamp, id, expect),
            ObjectKey::Network(id) => {
                self.check_unused_network(id)?;
                self.networks.remove(stamp, id, expect)
            }
            ObjectKey::Named(id) => {
                self.check_unused_named(id)?;
                self.named.remove(stamp, id, expect)
            }
        }
    }
}
