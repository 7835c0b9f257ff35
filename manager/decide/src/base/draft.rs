//! The draft: the view with the plan so far applied to it. All steps of a pass read and write the
//! draft.
//!
//! It stores only the differences from the view and makes no decisions. Changes to a task created
//! in the same pass are folded into its creation, so a new task that is scheduled immediately costs
//! one change.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;

use cluster_state::View;
use cluster_types::evidence::TrafficQuery;
use cluster_types::{
    Change, DesiredState, IdStream, Meta, NamedId, Node, NodeId, NodeStep, Object, ObjectKey, Service, ServiceId, ServiceSpec, ServiceStep,
    Task, TaskAddress, TaskId, TaskState, TaskStatus, TaskStep, Timestamp, UpdateStatus, Version,
};

use crate::base::dirty::Dirty;
use crate::base::evidence::Inquiry;
use crate::base::measurements::{DiskPressure, Measurements};
use crate::base::plan::{Note, Plan};
use crate::base::pools::Pools;
use crate::base::slots::Slots;

/// A plan under construction.
pub(crate) struct Draft<'a> {
    /// The view that the pass started from.
    pub(crate) view: &'a View,
    /// The time of the pass.
    pub(crate) now: Timestamp,
    /// The copies of uploaded files that this pass marks as changed.
    pub(crate) changed_copies: BTreeSet<NamedId>,
    /// What the leader has measured.
    pub(crate) measurements: Measurements,
    /// Becomes [`Plan::wants_memory`].
    pub(crate) wants_memory: bool,
    /// Becomes [`Plan::pings`].
    pub(crate) pings: BTreeSet<NodeId>,
    /// Becomes [`Plan::inquiries`].
    pub(crate) inquiries: Vec<Inquiry>,
    /// Becomes [`Plan::watched`].
    pub(crate) watched: Vec<TrafficQuery>,
    transactions: Vec<Vec<Change>>,
    dirty: &'a Dirty,
    chance: IdStream,
    ids: BTreeMap<ServiceId, IdStream>,
    nodes: BTreeMap<NodeId, Arc<Node>>,
    services: BTreeMap<ServiceId, Arc<Service>>,
    /// Changed and new tasks. `None` marks a removed task.
    tasks: BTreeMap<TaskId, Option<Arc<Task>>>,
    created: BTreeMap<ServiceId, Vec<TaskId>>,
    slots: BTreeMap<ServiceId, Rc<Slots>>,
    pools: Pools,
    /// Changes to address blocks and volumes. They are placed at the start of the plan, because
    /// changes that were recorded before them may depend on them.
    before: Vec<Change>,
    steps: Vec<Step>,
    notes: Vec<Note>,
    wake_at: Option<Timestamp>,
    touched_nodes: BTreeSet<NodeId>,
    touched_services: BTreeSet<ServiceId>,
    changed_services: BTreeSet<ServiceId>,
    carry: Dirty,
}

/// One change in the plan. A task creation holds only the ID until the plan is finished, so that
/// later changes to the task can be folded into the creation.
enum Step {
    Create(TaskId),
    Change(Box<Change>),
}

/// The per-task fields of a new task. All other fields come from the service.
#[derive(Debug, Clone, Copy)]
pub(crate) struct NewTask {
    pub(crate) slot: u64,
    pub(crate) node: Option<NodeId>,
    pub(crate) desired: DesiredState,
    pub(crate) not_before: Option<Timestamp>,
    pub(crate) failures: u32,
    pub(crate) iteration: u64,
}

impl NewTask {
    /// Returns a task that may start immediately.
    pub(crate) fn running() -> Self {
        Self { slot: 0, node: None, desired: DesiredState::Running, not_before: None, failures: 0, iteration: 0 }
    }
}

impl<'a> Draft<'a> {
    pub(crate) fn new(view: &'a View, now: Timestamp, seed: u64, dirty: &'a Dirty) -> Self {
        Self {
            view,
            now,
            changed_copies: BTreeSet::new(),
            measurements: Measurements::default(),
            wants_memory: false,
            pings: BTreeSet::new(),
            inquiries: Vec::new(),
            watched: Vec::new(),
            transactions: Vec::new(),
            dirty,
            chance: IdStream::new(seed, u128::from(view.index().0)),
            ids: BTreeMap::new(),
            nodes: BTreeMap::new(),
            services: BTreeMap::new(),
            tasks: BTreeMap::new(),
            created: BTreeMap::new(),
            slots: if dirty.all { slots_by_service(view) } else { BTreeMap::new() },
            pools: Pools::default(),
            before: Vec::new(),
            steps: Vec::new(),
            notes: Vec::new(),
            wake_at: None,
            touched_nodes: BTreeSet::new(),
            touched_services: BTreeSet::new(),
            changed_services: BTreeSet::new(),
            carry: Dirty::default(),
        }
    }

    /// Returns the finished plan.
    pub(crate) fn finish(self) -> Plan {
        let tasks = &self.tasks;
        let create = |id: TaskId| Some(Change::Create(Object::Task(Arc::clone(tasks.get(&id)?.as_ref()?))));
        let steps = self.steps.into_iter().filter_map(|step| match step {
            Step::Create(id) => create(id),
            Step::Change(change) => Some(*change),
        });
        let changes = self.before.into_iter().chain(steps).collect();
        Plan {
            changes,
            transactions: self.transactions,
            inquiries: self.inquiries,
            watched: self.watched,
            wake_at: self.wake_at,
            notes: self.notes,
            carry: self.carry,
            wants_memory: self.wants_memory,
            pings: self.pings,
        }
    }

    // Reading the state.

    pub(crate) fn node(&self, id: NodeId) -> Option<&Arc<Node>> {
        self.nodes.get(&id).or_else(|| self.view.node(id))
    }

    pub(crate) fn nodes(&self) -> impl Iterator<Item = &Arc<Node>> {
        self.view.nodes().map(|node| self.nodes.get(&node.id).unwrap_or(node))
    }

    pub(crate) fn service(&self, id: ServiceId) -> Option<Arc<Service>> {
        self.services.get(&id).or_else(|| self.view.service(id)).cloned()
    }

    pub(crate) fn services(&self) -> impl Iterator<Item = &Arc<Service>> {
        self.view.services().map(|service| self.services.get(&service.id).unwrap_or(service))
    }

    pub(crate) fn spec_of(&self, task: &Task) -> Option<&Arc<ServiceSpec>> {
        self.view.spec_of(task)
    }

    pub(crate) fn task(&self, id: TaskId) -> Option<Arc<Task>> {
        self.tasks.get(&id).map_or_else(|| self.view.task(id).cloned(), Option::clone)
    }

    fn latest_version(&self, task: &Arc<Task>) -> Option<Arc<Task>> {
        self.tasks.get(&task.id).map_or_else(|| Some(Arc::clone(task)), Option::clone)
    }

    /// Returns a service's tasks grouped by slot, including finished tasks. Cached until the
    /// service or its tasks change.
    pub(crate) fn slots(&mut self, service: ServiceId) -> Rc<Slots> {
        if let Some(slots) = self.slots.get(&service) {
            return Rc::clone(slots);
        }
        let slots = Rc::new(Slots::new(self.tasks_of(service)));
        self.slots.insert(service, Rc::clone(&slots));
        slots
    }

    pub(crate) fn tasks_of(&self, service: ServiceId) -> Vec<Arc<Task>> {
        if !self.touched_services.contains(&service) {
            return self.view.tasks_of_service(service).cloned().collect();
        }
        let created = self.created.get(&service).into_iter().flatten().filter_map(|id| self.tasks.get(id).cloned().flatten());
        self.view.tasks_of_service(service).filter_map(|task| self.latest_version(task)).chain(created).collect()
    }

    /// Returns the tasks on a node, including finished tasks but not those that this pass schedules
    /// there.
    pub(crate) fn tasks_on(&self, node: NodeId) -> Vec<Arc<Task>> {
        self.view.tasks_on_node(node).filter_map(|task| self.latest_version(task)).collect()
    }

    // Finding the objects to reconcile.

    /// Returns whether this pass already changes the task.
    pub(crate) fn changes(&self, task: TaskId) -> bool {
        self.tasks.contains_key(&task)
    }

    /// Returns whether this pass changes the address blocks of a network.
    pub(crate) fn changes_blocks(&self, network: ObjectKey) -> bool {
        self.before.iter().any(|change| change.key() == network)
    }

    /// Returns whether this pass has changed a service or one of its tasks, so that the view is behind.
    pub(crate) fn has_changed(&self, service: ServiceId) -> bool {
        self.changed_services.contains(&service)
    }

    /// Returns whether new containers would probably fail on a node, whatever they run.
    pub(crate) fn is_unfit(&self, node: NodeId) -> bool {
        self.measurements.disks.get(&node) == Some(&DiskPressure::Exhausted)
            || self.node(node).is_some_and(|node| node.network_fault().is_some())
    }

    /// Returns the services that the judge must look at, and keeps the timers of the others.
    pub(crate) fn judgments_due(&mut self) -> BTreeSet<ServiceId> {
        let (view, mut due) = (self.view, self.services_due());
        let released = self.dirty.stacks.iter().filter_map(|stack| view.releases_of(stack).last()).flat_map(|(_, it)| it.services.keys());
        due.extend(released.filter_map(|name| Some(view.service_by_name(name)?.id)));
        for (service, at) in &self.dirty.judged {
            if *at <= self.now {
                due.insert(*service);
            } else if !due.contains(service) {
                self.judge_at(*at, *service);
            }
        }
        due
    }

    /// Returns the stacks whose releases have changed, or that have lost a service.
    pub(crate) fn stacks_due(&self) -> BTreeSet<String> {
        if self.is_full() { self.view.releases().map(|(_, release)| release.stack.clone()).collect() } else { self.dirty.stacks.clone() }
    }

    /// Schedules a pass at `at` in which the judge looks at the service. Earlier passes need not.
    pub(crate) fn judge_at(&mut self, at: Timestamp, service: ServiceId) {
        self.carry.judged.entry(service).and_modify(|earlier| *earlier = at.min(*earlier)).or_insert(at);
        self.wake_any(at);
    }

    /// Makes the judge look at the service in the next pass, whenever that runs.
    pub(crate) fn judge_again(&mut self, service: ServiceId) {
        self.carry.judged.insert(service, Timestamp::default());
    }

    /// Returns whether this is a full pass.
    pub(crate) fn is_full(&self) -> bool {
        self.dirty.all
    }

    /// Returns the services to reconcile, including removed services that still have tasks.
    pub(crate) fn services_due(&self) -> BTreeSet<ServiceId> {
        let mut due: BTreeSet<ServiceId> = self.dirty.services.union(&self.touched_services).copied().collect();
        if self.is_full() {
            due.extend(self.view.services().map(|service| service.id));
            due.extend(self.view.services_of_tasks());
        }
        due
    }

    /// Returns the nodes to reconcile, including removed nodes that still have tasks.
    pub(crate) fn nodes_due(&self) -> BTreeSet<NodeId> {
        let mut due: BTreeSet<NodeId> = self.dirty.nodes.union(&self.touched_nodes).copied().collect();
        if self.is_full() {
            due.extend(self.view.nodes().map(|node| node.id));
            due.extend(self.view.nodes_of_tasks());
        }
        due
    }

    /// Returns the services whose endpoint must be reconciled, including those with a pending
    /// allocation.
    pub(crate) fn endpoints_due(&self) -> BTreeSet<ServiceId> {
        self.services_due().union(&self.dirty.lacking).copied().collect()
    }

    /// Returns the nodes that may need an overlay number.
    pub(crate) fn numbers_due(&self) -> BTreeSet<NodeId> {
        self.nodes_due().union(&self.dirty.unnumbered).copied().collect()
    }

    /// Returns whether obsolete objects of a stack may be waiting for removal.
    pub(crate) fn is_pruning_due(&self) -> bool {
        self.is_full() || self.dirty.obsolete
    }

    /// Returns the addresses released since the last pass. Not tracked in a full pass.
    pub(crate) fn freed(&self) -> &BTreeSet<TaskAddress> {
        &self.dirty.freed
    }

    /// Returns the services with unschedulable tasks if free capacity may have changed. Otherwise
    /// returns an empty set and carries those services over to the next pass.
    pub(crate) fn starved_due(&mut self, room_changes: bool) -> BTreeSet<ServiceId> {
        if room_changes || self.is_full() || self.dirty.room || !self.touched_nodes.is_empty() {
            return self.dirty.starved.clone();
        }
        self.carry.starved.extend(&self.dirty.starved);
        BTreeSet::new()
    }

    /// Marks a service for reconciliation by the later steps, even if it did not change.
    pub(crate) fn touch(&mut self, service: ServiceId) {
        self.touched_services.insert(service);
        self.slots.remove(&service);
    }

    fn mark_changed(&mut self, service: ServiceId) {
        self.changed_services.insert(service);
        self.touch(service);
    }

    // Recording decisions.

    /// Schedules a pass at `at` that reconciles the service.
    pub(crate) fn wake(&mut self, at: Timestamp, service: ServiceId) {
        self.carry.services.insert(service);
        self.wake_any(at);
    }

    /// Marks the service for reconciliation in the next pass, whenever that runs.
    pub(crate) fn recheck_service(&mut self, service: ServiceId) {
        self.carry.services.insert(service);
    }

    /// Marks the node for reconciliation in the next pass, whenever that runs.
    pub(crate) fn recheck_node(&mut self, node: NodeId) {
        self.carry.nodes.insert(node);
    }

    /// Marks the obsolete objects for another check in the next pass, whenever that runs.
    pub(crate) fn recheck_pruning(&mut self) {
        self.carry.obsolete = true;
    }

    /// Schedules a pass at `at` that reconciles the node.
    pub(crate) fn wake_node(&mut self, at: Timestamp, node: NodeId) {
        self.carry.nodes.insert(node);
        self.wake_any(at);
    }

    /// Schedules a pass at `at`.
    pub(crate) fn wake_any(&mut self, at: Timestamp) {
        self.wake_at = Some(self.wake_at.map_or(at, |earlier| earlier.min(at)));
    }

    /// Returns the services with unschedulable tasks, whether or not free capacity changed. A
    /// service is carried over to the next pass only if `mark_starved` is called for it again.
    pub(crate) fn starved(&self) -> &BTreeSet<ServiceId> {
        &self.dirty.starved
    }

    /// Records that a task of the service could not be scheduled.
    pub(crate) fn mark_starved(&mut self, service: ServiceId) {
        self.carry.starved.insert(service);
    }

    /// Records that a service is waiting for an address or a port.
    pub(crate) fn mark_allocation_pending(&mut self, service: ServiceId) {
        self.carry.lacking.insert(service);
    }

    /// Records that no overlay number was free for a node. Returns true the first time.
    pub(crate) fn wait_for_number(&mut self, node: NodeId) -> bool {
        self.carry.unnumbered.insert(node) && !self.dirty.unnumbered.contains(&node)
    }

    /// Runs a step that allocates addresses, and adds its block changes to the plan.
    pub(crate) fn with_pools(&mut self, give: impl FnOnce(&mut Self, &mut Pools)) {
        let mut pools = std::mem::take(&mut self.pools);
        give(self, &mut pools);
        pools.drain().into_iter().for_each(|change| self.push(change));
        self.pools = pools;
    }

    /// Adds a message for the log.
    pub(crate) fn note(&mut self, about: ObjectKey, text: String) {
        self.notes.push(Note { about, text });
    }

    /// Returns 64 pseudo-random bits. Use them only for jitter.
    pub(crate) fn random_u64(&mut self) -> u64 {
        self.chance.next_u64()
    }

    /// Creates a task from the service's current spec.
    pub(crate) fn create(&mut self, service: &Service, new: NewTask) {
        self.create_with_spec(service, service.spec_version, new);
    }

    /// Creates a task from a spec version that one of the service's tasks still references.
    pub(crate) fn create_with_spec(&mut self, service: &Service, spec_version: Version, new: NewTask) {
        let index = self.view.index().0;
        let ids = self.ids.entry(service.id).or_insert_with(|| IdStream::new(index, service.id.bits()));
        let task = Task {
            meta: Meta { version: self.view.index(), created: self.now, updated: self.now },
            node: new.node,
            desired: new.desired,
            status: TaskStatus { at: self.now, message: "created".to_owned(), ..TaskStatus::default() },
            not_before: new.not_before,
            failures: new.failures,
            iteration: new.iteration,
            ..Task::new(ids.next_id(), service.id, spec_version, new.slot)
        };
        self.push(Change::Create(Object::Task(Arc::new(task))));
    }

    /// Stops a task and keeps its record as history. A task that was never assigned to a node is
    /// removed instead.
    pub(crate) fn stop(&mut self, task: &Task) {
        self.desire(task, stopped_state(task));
    }

    /// Advances a task's desired state. Does nothing if it is already at or past `desired`.
    pub(crate) fn desire(&mut self, task: &Task, desired: DesiredState) {
        if task.desired < desired {
            self.push(Change::Task(task.id, TaskStep::Desire(desired)));
        }
    }

    /// Sets a service's update status.
    pub(crate) fn update(&mut self, service: ServiceId, status: UpdateStatus) {
        self.push(Change::Service(service, ServiceStep::Update(status)));
    }

    /// Returns whether a transaction of this pass changes an object.
    pub(crate) fn transacts(&self, key: ObjectKey) -> bool {
        self.transactions.iter().flatten().any(|change| change.key() == key)
    }

    /// Adds changes that take effect together. The rest of this pass does not see them.
    pub(crate) fn transact(&mut self, changes: Vec<Change>) {
        // A rejection produces no event, so the next pass looks at the same objects again.
        for key in changes.iter().map(Change::key) {
            match key {
                ObjectKey::Service(id) => self.recheck_service(id),
                ObjectKey::Named(id) => {
                    self.carry.stacks.extend(self.view.named(id).and_then(|it| Some(it.content.release()?.stack.clone())))
                }
                _ => {}
            }
        }
        self.transactions.push(changes);
    }

    /// Adds a change to the plan and makes it visible to later steps.
    pub(crate) fn push(&mut self, change: Change) {
        match &change {
            Change::Create(Object::Task(task)) => return self.push_new(Arc::clone(task)),
            Change::Task(id, step) => {
                if self.step_task(*id, step) {
                    return;
                }
            }
            Change::Node(id, step) => self.step_node(*id, step),
            Change::Service(id, step) => self.step_service(*id, step),
            Change::Remove { key: ObjectKey::Task(id), .. } => {
                if let Some(task) = self.view.task(*id) {
                    self.mark_changed(task.service);
                }
                self.tasks.insert(*id, None);
            }
            Change::Network(..) | Change::Create(Object::Named(_)) | Change::Named(..) => return self.before.push(change),
            // No later step reads these changes.
            Change::Create(_) | Change::Update { .. } | Change::Remove { .. } => {}
        }
        self.steps.push(Step::Change(Box::new(change)));
    }

    fn push_new(&mut self, task: Arc<Task>) {
        self.mark_changed(task.service);
        self.carry.services.insert(task.service);
        self.created.entry(task.service).or_default().push(task.id);
        self.steps.push(Step::Create(task.id));
        self.tasks.insert(task.id, Some(task));
    }

    /// Applies a step to the draft's copy of a task. Returns true if the task was created in this
    /// pass, so that no separate change is needed.
    fn step_task(&mut self, id: TaskId, step: &TaskStep) -> bool {
        let is_new = self.view.task(id).is_none();
        let Some(task) = self.task(id) else { return false };
        self.mark_changed(task.service);
        // The change may be rejected when it is applied. That produces no event, so we keep the
        // service dirty for the next pass.
        self.carry.services.insert(task.service);
        let mut next = Task::clone(&task);
        next.meta.updated = self.now;
        step.apply_to(&mut next, self.now, self.view.index());
        let dropped = is_new && !next.should_run();
        self.tasks.insert(id, (!dropped).then(|| Arc::new(next)));
        is_new
    }

    fn step_node(&mut self, id: NodeId, step: &NodeStep) {
        let Some(node) = self.node(id) else { return };
        let mut next = Node::clone(node);
        step.apply_to(&mut next);
        self.nodes.insert(id, Arc::new(next));
        self.touched_nodes.insert(id);
    }

    fn step_service(&mut self, id: ServiceId, step: &ServiceStep) {
        let Some(service) = self.service(id) else { return };
        let mut next = Service::clone(&service);
        step.apply_to(&mut next);
        self.services.insert(id, Arc::new(next));
        self.mark_changed(id);
    }
}

/// Groups the tasks of all services. One scan of all tasks is cheaper than a lookup per task.
fn slots_by_service(view: &View) -> BTreeMap<ServiceId, Rc<Slots>> {
    let mut tasks: BTreeMap<ServiceId, Vec<Arc<Task>>> = BTreeMap::new();
    for task in view.tasks() {
        tasks.entry(task.service).or_default().push(Arc::clone(task));
    }
    tasks.into_iter().map(|(service, tasks)| (service, Rc::new(Slots::new(tasks)))).collect()
}

/// Returns the desired state that stops a task. One that never had a node is not worth keeping as history.
pub(crate) fn stopped_state(task: &Task) -> DesiredState {
    if task.status.state < TaskState::Assigned { DesiredState::Remove } else { DesiredState::Shutdown }
}
