//! Plans stack deployments: computes the changes that make services and networks match the compose
//! files, ordered so that they fit in one log entry, along with a summary for users. Called by the
//! control API for both plans and deploys.
//!
//! Objects in a stack carry its label, as with Docker's tools. Each change is tried on a copy of
//! the state, so a plan can be applied unless a concurrent change comes first.

mod anonymous;
mod baseline;
mod compose;
mod networks;
mod obsolete;
mod restore;
mod retry;
pub(crate) mod routes;
mod uploads;

use std::collections::BTreeMap;
use std::sync::Arc;

use cluster_state::{State, View};
use cluster_types::compose::dns_label;
use cluster_types::{
    Author, Change, Entry, EntryMode, FileKind, FileMount, IdStream, Meta, Mount, MountKind, Named, NamedAttachment, NamedContent,
    NamedStep, Network, NetworkAttachment, NetworkSpec, Object, ObjectKey, Rejection, RequestId, STACK_LABEL, Service, ServiceMode,
    ServiceSpec, VersionedFile, bug,
};

use crate::base::stack_objects::belongs_to;
use crate::base::stale::needs_restart;
use crate::networking::network;
use crate::planning::fields::{FieldChange, changes};
use crate::validate::{self, Problem};

pub use self::baseline::Baseline;
pub(crate) use self::restore::{Restoration, SecretVersions, restore};

pub use anonymous::ephemeral_paths;
pub use uploads::locate_uploads;

/// The label that records the replica count that the compose files last requested. Manual scaling
/// is preserved as long as the files request the same count.
const REQUESTED_REPLICAS_LABEL: &str = "cluster.stack.replicas";

/// The desired state of a stack.
#[derive(Debug, Clone, Default)]
pub struct StackSpec {
    /// The stack's name.
    pub name: String,
    /// The networks to create if they are missing.
    pub networks: Vec<NetworkSpec>,
    /// The stack's services.
    pub services: Vec<StackService>,
    /// Whether to keep the stack's existing services that are not listed.
    pub keeps_others: bool,
    /// The names of the services to keep even if `keeps_others` is false.
    pub kept_services: Vec<String>,
    /// If set, enables pruning and lists the secrets and configs to keep. The stack's other secrets
    /// and configs, and its networks that are not in `networks`, are removed once nothing needs
    /// them. If `None`, nothing is pruned.
    pub prune_except: Option<Vec<(FileKind, String)>>,
}

impl StackSpec {
    /// Returns whether a deploy keeps an existing service of the stack that is not listed.
    #[must_use]
    pub fn keeps(&self, service: &Service) -> bool {
        self.keeps_others || self.kept_services.contains(&service.spec.name)
    }
}

/// A service of a stack.
#[derive(Debug, Clone, Default)]
pub struct StackService {
    /// The service's spec, without networks.
    pub spec: ServiceSpec,
    /// The service's networks.
    pub networks: Vec<NamedAttachment>,
    /// Whether an existing service keeps its replica count, because the files do not set one.
    pub keeps_scale: bool,
    /// Whether an existing service gets the requested replica count even if that count has not changed.
    pub forces_scale: bool,
    /// The paths that its image declares with `VOLUME`, or `None` if the image could not be
    /// inspected.
    pub image_volumes: Option<Vec<String>>,
    /// The services whose anonymous volumes this service mounts too, each with whether the mounts
    /// are read-only.
    pub volumes_from: BTreeMap<String, bool>,
    /// Whether the stack's files can build the image, even if this deploy does not.
    pub has_build: bool,
    /// Whether the service is a job that nothing waits for, and that may never exit.
    pub is_background: bool,
}

/// The changes that a deploy makes.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Plan {
    /// The changes to propose, as one log entry.
    pub changes: Vec<Change>,
    /// A description of each change for users, in the same order. Changes that only mark or unmark
    /// an object as obsolete have no description.
    pub steps: Vec<PlanStep>,
    /// Whether there are changes that no step shows: the marks of obsolete objects, or the inputs of a release.
    pub changes_records: bool,
}

impl Plan {
    /// Returns the services that the plan creates or updates.
    pub fn services(&self) -> impl Iterator<Item = &Arc<Service>> {
        self.changes.iter().filter_map(|change| match change {
            Change::Create(Object::Service(service)) | Change::Update { object: Object::Service(service), .. } => Some(service),
            _ => None,
        })
    }
}

/// A change to one object.
#[derive(Debug, Clone, PartialEq)]
pub struct PlanStep {
    /// The object's key.
    pub key: ObjectKey,
    /// The object's type, for display.
    pub noun: &'static str,
    /// The object's name.
    pub name: String,
    /// The action.
    pub action: StepAction,
}

/// The action performed on an object.
#[derive(Debug, Clone, PartialEq)]
pub enum StepAction {
    /// The object is created.
    Create,
    /// These fields change.
    Update(Vec<FieldChange>),
    /// The object is removed.
    Remove,
}

/// Plans the changes that reach the desired state. The plan is empty if the stack is up to date.
/// `seed` generates the IDs of new objects.
pub fn plan(view: &View, desired: &StackSpec, author: &Author, seed: u128) -> Result<Plan, Vec<Problem>> {
    let mut draft = StackDraft::new(view, &desired.name, IdStream::new(0, seed));
    for spec in &desired.networks {
        draft.network(spec);
    }
    // Remove services first, because new services may need their ports and names.
    for service in view.services().filter(|service| belongs_to(service, &desired.name)) {
        let wanted = desired.services.iter().find(|wanted| wanted.spec.name == service.spec.name);
        if wanted.map_or(!desired.keeps(service), |wanted| is_recreated(&service.spec, &wanted.spec)) {
            let remove = Change::Remove { key: ObjectKey::Service(service.id), expect: None };
            draft.push(remove, service.spec.name.clone(), StepAction::Remove);
        }
    }
    for service in &desired.services {
        draft.service(service, author);
    }
    if bug!(DeployCutShort) {
        draft.plan.changes.pop();
    }
    if draft.problems.is_empty() {
        draft.validate_references();
    }
    if !draft.problems.is_empty() {
        return Err(draft.problems);
    }
    let marks = obsolete::marks(&draft.state.view(), desired);
    draft.plan.changes_records = !marks.is_empty();
    draft.plan.changes.extend(marks);
    Ok(draft.plan)
}

/// Returns whether a service becomes a job or stops being one, which no update can do. In a Compose
/// file, a change to `restart` or `depends_on` is enough for that.
fn is_recreated(old: &ServiceSpec, new: &ServiceSpec) -> bool {
    new.compose().is_some() && old.mode.is_job() != new.mode.is_job() && old.mode.is_global() == new.mode.is_global()
}

/// Returns the state as it will be after the named secrets and configs are written, and the steps
/// that write them. All names are validated first, so that none is written if a later one is
/// invalid.
pub fn with_versioned_files(
    view: &View,
    stack: &str,
    values: &[(FileKind, String)],
    seed: u128,
) -> Result<(View, Vec<PlanStep>), Vec<Problem>> {
    let mut draft = StackDraft::new(view, stack, IdStream::new(1, seed));
    for (kind, name) in values {
        let known = draft.state.view().named_by_name((*kind).into(), name).cloned();
        let (id, newest) = match known.as_deref() {
            Some(named) => (named.id, named.latest_version()),
            None => {
                let content = NamedContent::Value(VersionedFile { kind: *kind, is_template: false, versions: Vec::new() });
                let (id, labels, author) = (draft.ids.next_id(), [(STACK_LABEL.to_owned(), stack.to_owned())].into(), Author::default());
                let named = Named { meta: Meta::default(), id, name: name.clone(), labels, author, content };
                if !draft.record_problems(name, validate::named(&named)) {
                    continue;
                }
                draft.push(Change::Create(Object::Named(Arc::new(named))), name.clone(), StepAction::Create);
                (id, 0)
            }
        };
        let write = NamedStep::Write { number: newest + 1, author: Author::default(), data: vec![0].into() };
        draft.push(Change::Named(id, write), name.clone(), StepAction::Update(Vec::new()));
    }
    if !draft.problems.is_empty() {
        return Err(draft.problems);
    }
    let mut steps = draft.plan.steps;
    // Do not report a newly created object again as updated.
    steps.dedup_by(|next, step| next.key == step.key);
    Ok((draft.state.view(), steps))
}

struct StackDraft<'a> {
    stack: &'a str,
    state: State,
    ids: IdStream,
    plan: Plan,
    problems: Vec<Problem>,
}

impl<'a> StackDraft<'a> {
    fn new(view: &View, stack: &'a str, ids: IdStream) -> Self {
        Self { stack, state: view.fork(), ids, plan: Plan::default(), problems: Vec::new() }
    }

    fn push(&mut self, change: Change, name: String, action: StepAction) {
        let (key, index) = (change.key(), self.state.index().0 + 1);
        let known = |state: &State| match key {
            ObjectKey::Named(id) => state.view().named(id).map_or("object", |named| named.content.kind().noun()),
            _ => key.kind().noun(),
        };
        let at = self.state.view().time();
        let entry = Entry { request: RequestId::from_bits(u128::from(index)), at, mode: EntryMode::Each, changes: vec![change.clone()] };
        match self.state.apply(index, &entry).outcomes.into_iter().find_map(Result::err) {
            None => {
                self.plan.changes.push(change);
                let noun = known(&self.state);
                self.plan.steps.push(PlanStep { key, noun, name, action });
            }
            Some(refused) => self.refused(&name, &refused),
        }
    }

    fn refused(&mut self, name: &str, refused: &Rejection) {
        self.problem(name, refused.to_string());
    }

    fn problem(&mut self, name: &str, reason: String) {
        self.problems.push(Problem { field: name.to_owned(), reason });
    }

    fn record_problems(&mut self, name: &str, problems: Vec<Problem>) -> bool {
        let is_sound = problems.is_empty();
        self.problems.extend(problems.into_iter().map(|problem| Problem { field: format!("{name}.{}", problem.field), ..problem }));
        is_sound
    }

    /// Creates a network if it is missing. An existing network is left unchanged, because its
    /// members would lose their addresses.
    fn network(&mut self, spec: &NetworkSpec) {
        let view = self.state.view();
        if view.network_by_name(&spec.name).is_some() || !self.record_problems(&spec.name, validate::network(spec)) {
            return;
        }
        match network::subnet(&view, spec) {
            Ok(subnet) => {
                let id = self.ids.next_id();
                let network = Network {
                    meta: Meta::default(),
                    id,
                    spec: spec.clone(),
                    subnet,
                    blocks: Default::default(),
                    names: Default::default(),
                };
                self.push(Change::Create(Object::Network(Arc::new(network))), spec.name.clone(), StepAction::Create);
            }
            Err(problem) => drop(self.record_problems(&spec.name, vec![problem])),
        }
    }

    /// Validates references after all changes are applied, because the stack's services may swap
    /// ports.
    fn validate_references(&mut self) {
        let view = self.state.view();
        for service in Vec::from_iter(self.plan.services().cloned()) {
            self.record_problems(&service.spec.name, validate::service_in_cluster(&view, &service.spec, Some(service.id)));
        }
    }

    fn service(&mut self, desired: &StackService, author: &Author) {
        let (view, name) = (self.state.view(), &desired.spec.name);
        let mut spec = desired.spec.clone();
        for NamedAttachment { network, aliases, address } in &desired.networks {
            // The networks of other stacks have hyphens where Compose has underscores.
            match view.network_by_name(network).or_else(|| view.network_by_name(&dns_label(network))) {
                Some(found) => {
                    spec.task.networks.push(NetworkAttachment { network: found.id, aliases: aliases.clone(), address: *address });
                }
                None => {
                    return self
                        .problem(name, format!("network {network} does not exist: create it with `cluster network create {network}`"));
                }
            }
        }
        // Published ports and outgoing connections use the first network, which must not be internal.
        spec.task.networks.sort_by_key(|attachment| view.network(attachment.network).is_some_and(|network| network.spec.internal));
        let old = view.service_by_name(name).cloned();
        if old.as_ref().is_some_and(|old| !belongs_to(old, self.stack)) {
            return self.problem(name, "a service with this name already exists and does not belong to this stack".to_owned());
        }
        if let Some(reason) = old.is_none().then(|| validate::namesake(&view, &spec)).flatten() {
            return self.problem(name, reason);
        }
        if let (false, ServiceMode::Replicated { replicas }) = (desired.keeps_scale, spec.mode) {
            spec.labels.insert(REQUESTED_REPLICAS_LABEL.to_owned(), replicas.to_string());
        }
        if let Some(old) = &old {
            keep_volume_seeds(&view, &old.spec, &mut spec);
            spec.mode = if desired.forces_scale { spec.mode } else { mode(&old.spec, &spec) };
            spec.task.force_update = old.spec.task.force_update;
        }
        // Normalize the order, so that an irrelevant reordering is not a change.
        spec.task.container.values.sort_by_key(|value| value.fills.then(|| value.target.clone()));
        if old.as_ref().is_some_and(|old| !needs_restart(&old.spec, &spec) && retry::is_needed(&view, old)) {
            spec.task.force_update += 1;
        }
        crate::services::autoscale::keep_count(old.as_ref().map(|old| &*old.spec), &mut spec);
        self.write_service(old, spec, author);
    }

    /// Creates or updates a service, unless it has that spec already.
    fn write_service(&mut self, old: Option<Arc<Service>>, spec: ServiceSpec, author: &Author) {
        let (view, name) = (self.state.view(), &spec.name.clone());
        let problems = old.as_ref().map_or_else(|| validate::service(&spec), |old| validate::update(&old.spec, &spec));
        if !self.record_problems(name, problems) {
            return;
        }
        match old {
            None => {
                let service = Service::new(self.ids.next_id(), spec, author.clone());
                self.push(Change::Create(Object::Service(Arc::new(service))), name.clone(), StepAction::Create);
            }
            Some(old) if *old.spec != spec => {
                for volume in anonymous::inherited(&view, &old, &spec, author, &mut self.ids) {
                    let name = volume.name.clone();
                    self.push(Change::Create(Object::Named(Arc::new(volume))), name, StepAction::Create);
                }
                let fields = changes(Some(&old.spec), &spec);
                let object = Object::Service(Arc::new(Service::new(old.id, spec, author.clone())));
                self.push(Change::Update { object, expect: old.meta.version }, name.clone(), StepAction::Update(fields));
            }
            Some(_) => {}
        }
    }
}

/// Keeps the old spec's initial contents for volumes that already exist. Such a volume is already
/// populated, so changed initial contents must not cause its tasks to be replaced. Uploads are
/// different, because nodes merge them into their volumes.
fn keep_volume_seeds(view: &View, old: &ServiceSpec, new: &mut ServiceSpec) {
    let uploaded: Vec<String> = new.task.container.uploads().map(|(target, _)| target.clone()).collect();
    let (mounts, values) = (&new.task.container.mounts, &mut new.task.container.values);
    let is_there = |mount: &&Mount| match &mount.kind {
        _ if uploaded.contains(&mount.target) => false,
        MountKind::Volume(volume) => view.volumes_named(&volume.name).next().is_some() && old.task.container.mounts.contains(mount),
        MountKind::Bind { .. } | MountKind::Tmpfs { .. } => false,
    };
    let targets: Vec<&str> = mounts.iter().filter(is_there).map(|mount| mount.target.as_str()).collect();
    let stays = |value: &FileMount| value.fills && targets.contains(&value.target.as_str());
    values.retain(|value| !stays(value));
    values.extend(old.task.container.values.iter().filter(|value| stays(value)).cloned());
}

/// Returns the mode to deploy. Manual scaling is preserved unless the files request a different
/// count than before.
fn mode(old: &ServiceSpec, new: &ServiceSpec) -> ServiceMode {
    let asked = new.labels.get(REQUESTED_REPLICAS_LABEL);
    match (old.mode, new.mode) {
        (ServiceMode::Replicated { .. }, ServiceMode::Replicated { .. })
            if asked.is_none() || asked == old.labels.get(REQUESTED_REPLICAS_LABEL) =>
        {
            old.mode
        }
        (_, mode) => mode,
    }
}

#[cfg(test)]
mod tests;
