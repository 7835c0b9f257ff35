//! Volume-aware scheduling: a task runs on the node that has its volumes' data. A new volume is
//! created on the task's node in the same plan. If standalone containers already have a volume with
//! that name, the task goes to their node and takes over the data.
//!
//! Each node has its own copy of a global service's volumes. A task waits for a volume on a lost
//! node, unless its service allows a fresh volume. It also waits for a volume that is being moved,
//! which no task can use in the meantime, and for one whose data is missing from its node.

use std::collections::BTreeMap;
use std::sync::Arc;

use cluster_types::host_use::tying_path;
use cluster_types::volume::is_node_local;
use cluster_types::{
    Cause, Change, DesiredState, IdStream, Meta, Named, NamedContent, NamedId, NamedStep, Node, NodeId, NodeLossPolicy, NodeState,
    ONE_OFF_LABEL, Object, ServiceMode, ServiceSpec, Task, TaskStep, Volume, VolumeMount, bug,
};

use crate::base::draft::Draft;
use crate::base::node_loss::{is_lost, replacement_time};
use crate::base::template::TemplateContext;
use crate::base::{constraint, stop_timeout};
use crate::queries::holds::report_empty_start;
use crate::queries::sharing::shares_data;
use crate::queries::{backups, file_copies, host_ties, standbys, users};
use cluster_types::Obstacle;

/// The volumes that this pass has created or placed, by name and ID.
pub(super) type PlacedVolumes = BTreeMap<(String, NamedId), Volume>;

/// A volume that restricts a task to certain nodes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct VolumeAffinity {
    /// The volume's name, or the host path.
    pub(super) volume: String,
    /// The nodes that have the volume. Empty while it is being moved.
    pub(super) nodes: Vec<NodeId>,
    /// The volume's location, for display after "is on".
    pub(super) place: String,
    /// Whether the task may run on the volume's node even if that node is paused or drained. This
    /// is allowed when the task's predecessor was stopped for a volume move that was then canceled.
    pub(super) returns: bool,
    /// What has the data.
    pub(super) storage: Storage,
}

/// The kinds of data that restrict a task to certain nodes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Storage {
    /// A volume of the cluster.
    Volume,
    /// A volume that was created for standalone containers, and that no task has used yet.
    Standalone,
    /// A path of the host, to which the named service has written.
    HostPath(String),
}

/// The volumes of one task, including the changes of this pass.
pub(super) struct TaskVolumes<'a> {
    pub(super) draft: &'a Draft<'a>,
    pub(super) placed: &'a mut PlacedVolumes,
    pub(super) spec: &'a ServiceSpec,
    pub(super) task: &'a Task,
}

impl TaskVolumes<'_> {
    /// Returns the volume affinities of a task that has no node yet.
    pub(super) fn affinities(&self) -> Vec<VolumeAffinity> {
        let affinity =
            |mount: &VolumeMount| if mount.is_copy() { self.copy_affinity(mount) } else { self.affinity(mount, &self.name(mount)) };
        let mut affinities = Vec::from_iter(self.spec.task.container.volumes().filter_map(affinity));
        affinities.extend(self.host_path_affinity(&affinities));
        affinities
    }

    /// Restricts a task to the node that has the data of its host paths. `volumes` are its other affinities.
    fn host_path_affinity(&self, volumes: &[VolumeAffinity]) -> Option<VolumeAffinity> {
        // A one-off container may have a read-only mount of its service's path.
        let origin = self.spec.labels.get(ONE_OFF_LABEL).and_then(|name| self.draft.view.service_by_name(name));
        let (path, slot) = (tying_path(self.spec).or_else(|| tying_path(&origin?.spec))?, self.task.slot);
        let suits = |node: &NodeId| {
            let is_eligible = self.draft.node(*node).is_none_or(|node| constraint::is_eligible(node, &self.spec.task.placement));
            is_eligible && volumes.iter().all(|volume| volume.nodes.contains(node))
        };
        let node = host_ties::own_node(self.draft.view, self.spec, slot)
            .or_else(|| host_ties::node_of_sibling(self.draft, self.spec, slot).filter(suits))?;
        // Only a restore takes a volume off a lost node, and only a user gives it a standby. Both name the data to run on.
        let may_fail_over = is_lost(self.draft.node(node)) || !self.spec.settings.standbys.is_empty();
        if may_fail_over && !volumes.is_empty() {
            return None;
        }
        let storage = Storage::HostPath(self.spec.labels.get(ONE_OFF_LABEL).unwrap_or(&self.spec.name).clone());
        Some(VolumeAffinity { volume: path.to_owned(), nodes: vec![node], place: self.hostname(&node), returns: false, storage })
    }

    /// Returns the nodes that a one-off container prefers if it can write to an uploaded file: those
    /// of its service's tasks, so that it changes the copy that they use.
    pub(super) fn one_off_preference(&self) -> Option<VolumeAffinity> {
        let view = self.draft.view;
        let service = view.service_by_name(self.spec.labels.get(ONE_OFF_LABEL)?)?;
        let volume = file_copies::copies(self.spec).next()?.name.clone();
        let nodes = view.tasks_of_service(service.id).filter(|task| task.should_run()).filter_map(|task| task.node).collect();
        Some(VolumeAffinity {
            volume,
            nodes,
            place: format!("the nodes of {}", service.spec.name),
            returns: false,
            storage: Storage::Volume,
        })
    }

    /// Restricts a task to the nodes on which containers have changed an uploaded file, if any.
    fn copy_affinity(&self, mount: &VolumeMount) -> Option<VolumeAffinity> {
        let name = mount.name.as_str();
        match self.volumes_named(name).first() {
            None => return self.existing_data_affinity(name),
            Some((_, volume)) if !volume.each_node => return self.affinity(mount, name),
            Some(_) => {}
        }
        if let Some(waiting) = self.transit_affinity(name, self.draft.view.volumes_named(name).filter_map(|it| it.content.volume())) {
            return Some(waiting);
        }
        let nodes = Some(file_copies::changed_nodes(self.draft, name)).filter(|nodes| !nodes.is_empty() && !self.spec.mode.is_global())?;
        let names: Vec<String> = nodes.iter().map(|node| self.hostname(node)).collect();
        Some(VolumeAffinity { volume: name.to_owned(), nodes, place: names.join(" and "), returns: false, storage: Storage::Volume })
    }

    fn hostname(&self, id: &NodeId) -> String {
        let hostname = self.draft.node(*id).map(|node| node.description.hostname.clone());
        hostname.filter(|name| !name.is_empty()).unwrap_or_else(|| id.short())
    }

    /// Excludes all nodes while one of the volumes with a name is being moved or restored.
    fn transit_affinity<'v>(&self, name: &str, mut volumes: impl Iterator<Item = &'v Volume>) -> Option<VolumeAffinity> {
        let to = volumes.find_map(|volume| {
            let is_renaming = |node: &NodeId| volume.pending.is_some() && !is_lost(self.draft.node(*node));
            volume.moving.as_ref().map(|moving| moving.to).or(volume.node.filter(is_renaming))
        })?;
        let place = format!("its way to {}", self.hostname(&to));
        Some(VolumeAffinity { volume: name.to_owned(), nodes: Vec::new(), place, returns: false, storage: Storage::Volume })
    }

    fn affinity(&self, mount: &VolumeMount, name: &str) -> Option<VolumeAffinity> {
        let found = self.volumes_named(name);
        let hostname = |id: &NodeId| self.hostname(id);
        if let Some(waiting) = self.transit_affinity(name, found.iter().map(|(_, volume)| volume)) {
            return Some(waiting);
        }
        let is_free =
            |(id, volume): &(NamedId, Volume)| !is_node_local(&volume.options) || volume.node.is_none() || self.may_abandon(*id, volume);
        let is_own = self.spec.mode.is_global() && found.iter().all(|(_, volume)| volume.each_node);
        if found.iter().all(|(_, volume)| volume.node.is_none()) {
            let options = found.first().map_or(&mount.options, |(_, volume)| &volume.options);
            return is_node_local(options).then(|| self.existing_data_affinity(name).or_else(|| self.common_affinity(mount)))?;
        }
        if is_own || found.iter().any(is_free) || bug!(VolumeMoves) {
            return None;
        }
        let all = || found.iter().filter_map(|(_, volume)| volume.node).collect();
        let nodes: Vec<NodeId> = self.node_of_last_used_copy(name).map_or_else(all, |node| vec![node]);
        let names: Vec<String> = nodes.iter().map(hostname).collect();
        let returns = found.iter().all(|(id, volume)| self.returns_after_canceled_move(*id, volume));
        Some(VolumeAffinity { volume: name.to_owned(), nodes, place: names.join(" and "), returns, storage: Storage::Volume })
    }

    /// Returns where the task's predecessor used one of several copies that a global service has left.
    fn node_of_last_used_copy(&self, name: &str) -> Option<NodeId> {
        let copies = Some(users::leftover_copies(self.draft.view, name)).filter(|copies| !copies.is_empty())?;
        let used = |other: &&Arc<Task>| other.slot == self.task.slot && copies.iter().any(|copy| other.volumes.contains(&copy.id));
        self.draft.view.tasks_of_service(self.task.service).filter(used).max_by_key(|other| other.meta.created)?.node
    }

    /// Restricts a task to the nodes that already have data under this name: a volume of standalone
    /// containers, or a directory that was found. A global service is not restricted, because it has a
    /// separate volume on each node.
    fn existing_data_affinity(&self, name: &str) -> Option<VolumeAffinity> {
        let has_standalone = |node: &Node| node.description.standalone.volumes.contains(name);
        let has_found = |node: &Node| node.found_volumes.contains(name) && node.status.state != NodeState::Down;
        let holders: Vec<&Arc<Node>> = self.draft.view.nodes().filter(|node| has_standalone(node) || has_found(node)).collect();
        let nodes: Vec<NodeId> = holders.iter().filter(|_| !self.spec.mode.is_global()).map(|node| node.id).collect();
        let place = nodes.iter().map(|node| self.hostname(node)).collect::<Vec<_>>().join(" and ");
        let storage = if holders.iter().all(|node| has_standalone(node)) { Storage::Standalone } else { Storage::Volume };
        (!nodes.is_empty()).then(|| VolumeAffinity { volume: name.to_owned(), nodes, place, returns: false, storage })
    }

    /// Restricts the first user of a Compose volume to the nodes that its other users can run on.
    /// They would otherwise never reach the volume.
    fn common_affinity(&self, mount: &VolumeMount) -> Option<VolumeAffinity> {
        if self.spec.compose().is_none() || self.spec.mode.is_global() || mount.is_anonymous() {
            return None;
        }
        let is_constrained = |spec: &ServiceSpec| spec.name != self.spec.name && !spec.task.placement.constraints.is_empty();
        let uses = |spec: &ServiceSpec| spec.task.container.volumes().any(|other| other.name == mount.name);
        let users: Vec<&ServiceSpec> =
            self.draft.view.services().map(|service| &*service.spec).filter(|spec| is_constrained(spec) && uses(spec)).collect();
        let place = format!("a node that {} can run on", users.first()?.name);
        let suits =
            |node: &&Arc<Node>| users.iter().copied().chain([self.spec]).all(|spec| constraint::is_eligible(node, &spec.task.placement));
        let nodes: Vec<NodeId> = self.draft.nodes().filter(suits).map(|node| node.id).collect();
        (!nodes.is_empty()).then(|| VolumeAffinity { volume: self.name(mount), nodes, place, returns: false, storage: Storage::Volume })
    }

    /// Returns the reason if the task must wait, although its volumes' node could run it.
    pub(super) fn blocker(&self) -> Option<Obstacle> {
        self.blocked_by_set().or_else(|| self.blocked_by_missing_data()).or_else(|| self.blocked_by_writer())
    }

    fn blocked_by_set(&self) -> Option<Obstacle> {
        let view = self.draft.view;
        let mut names = self.spec.task.container.volumes().map(|mount| self.name(mount));
        let name = names.find(|name| view.volumes_named(name).any(|named| view.is_held(named.id)))?;
        let mut nodes = view.volumes_named(&name).filter_map(|named| named.content.volume()?.node);
        if let Some(node) = nodes.find(|node| is_lost(self.draft.node(*node))) {
            let text = format!("volume {name} is on {}, which is down", self.hostname(&node));
            return Some(Obstacle::new(Cause::Volume(name.clone()), text));
        }
        Some(Obstacle::new(Cause::VolumeInUse, format!("waiting for volume {name} to be converted or to change over to its standby")))
    }

    fn blocked_by_missing_data(&self) -> Option<Obstacle> {
        self.spec.task.container.volumes().find_map(|mount| {
            let name = Some(self.name(mount)).filter(|name| !users::may_start_empty(self.draft.view, self.spec, name))?;
            let is_needed = |volume: &&Volume| !volume.each_node || self.task.node.is_none() || self.task.node == volume.node;
            let volumes = self.draft.view.volumes_named(&name).filter_map(|named| named.content.volume()).filter(is_needed);
            let mut nodes = volumes.filter(|volume| volume.is_missing && volume.moving.is_none()).filter_map(|volume| volume.node);
            let node = nodes.find(|node| !is_lost(self.draft.node(*node)))?;
            let text = format!("the data of volume {name} is missing on {}; see `cluster status`", self.hostname(&node));
            Some(Obstacle::new(Cause::Volume(name.clone()), text))
        })
    }

    /// Returns the reason if the task must wait for a stopping task that may still write to one of
    /// its volumes. Tasks of other slots that should keep running do not block it, because they
    /// share the volume. A task that is only being prepared never waits, and neither does one of a
    /// service whose containers tolerate other writers.
    fn blocked_by_writer(&self) -> Option<Obstacle> {
        let may_wait = |_: &&VolumeMount| self.task.desired == DesiredState::Running && !shares_data(self.draft.view, self.spec);
        self.spec.task.container.writable_volumes().filter(may_wait).find_map(|mount| {
            let name = self.name(mount);
            let writer = self.volumes_named(&name).iter().find_map(|(id, volume)| self.writer(*id, volume))?;
            let service = self.draft.view.service(writer.service);
            let writer = service.map_or_else(|| format!("task {}", writer.id.short()), |service| writer.name(&service.spec.name));
            Some(Obstacle::new(Cause::VolumeInUse, format!("waiting for {writer} to stop, because it uses volume {name}")))
        })
    }

    fn writer(&self, id: NamedId, volume: &Volume) -> Option<Arc<Task>> {
        let is_own = !volume.each_node || self.task.node == volume.node;
        let node = volume.node.filter(|node| is_own && self.draft.node(*node).is_some_and(|node| node.is_schedulable()))?;
        let is_same_slot = |other: &Task| (other.service, other.slot) == (self.task.service, self.task.slot);
        let excludes = |other: &Arc<Task>| other.id != self.task.id && (is_same_slot(other) || !other.should_run());
        let writes = |other: &Arc<Task>| other.volumes.contains(&id) && excludes(other) && stop_timeout::may_run(self.draft, other);
        self.draft.tasks_on(node).into_iter().find(writes)
    }

    /// Returns the changes that place the task's volumes on its node.
    pub(super) fn assign(&mut self, node: NodeId) -> Vec<Change> {
        let mut ids = IdStream::new(self.draft.view.index().0, self.task.id.bits());
        let (mut changes, mut given) = (Vec::new(), Vec::new());
        for mount in self.spec.task.container.volumes() {
            let name = self.name(mount);
            let (id, volume, change) = self.assign_volume(mount, &name, node, ids.next_id());
            // Only a volume that is given up gets another node here.
            let given_up = self.draft.view.named(id).filter(|_| change.is_some());
            changes.extend(change);
            changes.extend(given_up.into_iter().flat_map(|named| report_empty_start(self.draft.view, named, self.draft.now)));
            given.push(id);
            self.placed.insert((name, id), volume);
        }
        if !given.is_empty() {
            changes.push(Change::Task(self.task.id, TaskStep::Volumes(given)));
        }
        changes
    }

    /// Returns the volume that a mount gets on a node, and the change that creates or places it.
    fn assign_volume(&self, mount: &VolumeMount, name: &str, node: NodeId, id: NamedId) -> (NamedId, Volume, Option<Change>) {
        let found = self.volumes_named(name);
        let is_here = |volume: &Volume| volume.node == Some(node) || !is_node_local(&volume.options);
        if let Some((id, volume)) = found.iter().find(|(_, volume)| is_here(volume)) {
            return (*id, volume.clone(), None);
        }
        if let Some((id, volume)) = found.into_iter().find(|(_, volume)| !volume.each_node) {
            return (id, Volume { node: Some(node), ..volume }, Some(Change::Named(id, NamedStep::Place(node))));
        }
        let is_on_node = is_node_local(&mount.options);
        let each_node = is_on_node && (self.spec.mode.is_global() || mount.is_copy());
        let volume = Volume { node: is_on_node.then_some(node), each_node, options: mount.options.clone(), ..Volume::default() };
        let author = users::creator(self.spec);
        let content = NamedContent::Volume(volume.clone());
        let named = Named { meta: Meta::default(), id, name: name.to_owned(), labels: mount.labels.clone(), author, content };
        (id, volume, Some(Change::Create(Object::Named(Arc::new(named)))))
    }

    fn name(&self, mount: &VolumeMount) -> String {
        let node = self.task.node.and_then(|node| self.draft.node(node)).map(|node| &**node);
        let name = TemplateContext { service: self.task.service, spec: self.spec, task: self.task, node }.fill(&mount.name).into_owned();
        // Replace unsafe characters, because the name becomes a directory name and a template can
        // insert arbitrary label values.
        name.replace(|c: char| !c.is_ascii_alphanumeric() && !"-_.".contains(c), "-")
    }

    /// Returns the volumes with a name. This pass's changes override the state.
    fn volumes_named(&self, name: &str) -> Vec<(NamedId, Volume)> {
        let known = self.draft.view.volumes_named(name).filter_map(|named| Some((named.id, named.content.volume()?.clone())));
        let mut found: BTreeMap<NamedId, Volume> = known.collect();
        let ids = [u128::MIN, u128::MAX].map(|bits| (name.to_owned(), NamedId::from_bits(bits)));
        let [first, last] = ids;
        found.extend(self.placed.range(first..=last).map(|((_, id), volume)| (*id, volume.clone())));
        found.into_iter().collect()
    }

    /// Returns whether a task may return to the node of a volume whose move was canceled. This is
    /// allowed until the node's drain deadline. Job tasks may not return, because the drain that
    /// stopped them would stop them again.
    fn returns_after_canceled_move(&self, id: NamedId, volume: &Volume) -> bool {
        if !matches!(self.spec.mode, ServiceMode::Replicated { .. }) {
            return false;
        }
        let node = volume.node.filter(|_| volume.returned).and_then(|node| self.draft.node(node));
        let is_open = node.is_some_and(|node| node.spec.drain.deadline.is_none_or(|at| at > self.draft.now));
        is_open && self.draft.view.volume_user(id).is_none()
    }

    /// Returns whether the service may continue without the volume's data: the volume's node has
    /// been lost for long enough, and no other task uses the volume. This reads the view and not
    /// the draft, so the decisions of this pass affect it only in the next pass.
    fn may_abandon(&self, id: NamedId, volume: &Volume) -> bool {
        let (view, policy) = (self.draft.view, self.spec.task.on_node_lost);
        let awaits_data = || volume.pending.is_some() || backups::recovery(view).is_some() || standbys::is_protected(view, id);
        let is_allowed = || view.named(id).is_some_and(|named| users::may_start_empty(view, self.spec, &named.name));
        if volume.each_node || !is_allowed() || awaits_data() {
            return false;
        }
        let is_over = match volume.node.and_then(|node| view.node(node)) {
            Some(node) if node.status.state != NodeState::Down => false,
            Some(node) => replacement_time(policy, node.status.since).is_some_and(|at| at <= self.draft.now),
            None => true,
        };
        is_over && view.volume_user(id).is_none()
    }
}

/// Returns whether a task must wait for its node because one of its volumes or host paths is there.
pub(super) fn binds_to_node(draft: &Draft<'_>, task: &Task) -> bool {
    let is_fresh =
        || draft.service(task.service).is_some_and(|service| matches!(service.spec.task.on_node_lost, NodeLossPolicy::Fresh { .. }));
    (draft.view.pinning_volume(task).is_some() && !is_fresh()) || host_ties::is_tied(draft.view, task)
}

#[cfg(test)]
mod tests;
