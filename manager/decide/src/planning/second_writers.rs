//! Refuses the changes that would give some data a writer that nobody has declared: another stack, or a
//! second instance of a database. A writer that exists already stays, so that its service can be updated.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cluster_state::View;
use cluster_types::adoption::{ADOPTION_LABEL, Step};
use cluster_types::host_use::written_paths;
use cluster_types::spec::DATABASE_LABEL;
use cluster_types::volume::is_node_local;
use cluster_types::{Change, Mount, MountKind, NamedKind, ONE_OFF_LABEL, ObjectKey, ServiceMode, ServiceSpec, VolumeMount, stack_of};

use super::release::Refusal;
use super::stack::Plan;
use crate::base::constraint::is_eligible;
use crate::base::template::has_field;
use crate::queries::adoptions;
use crate::queries::replacements::is_live;
use crate::queries::users::may_expand_to;
use crate::storage::writers::{is_engine_data, is_engine_directory, is_sole_writer, stores_data};

/// The specs of all services after a change, by name.
type Specs = BTreeMap<String, Arc<ServiceSpec>>;

/// Checks the services that a plan creates or updates.
///
/// # Errors
/// One of them would be an undeclared second writer.
pub fn check_plan(view: &View, plan: &Plan) -> Result<(), Refusal> {
    let mut after = current_specs(view);
    for change in &plan.changes {
        if let Change::Remove { key: ObjectKey::Service(id), .. } = change
            && let Some(removed) = view.service(*id)
        {
            after.remove(&removed.spec.name);
        }
    }
    after.extend(plan.services().map(|service| (service.spec.name.clone(), Arc::clone(&service.spec))));
    plan.services().filter(|service| has_data(&service.spec)).try_for_each(|service| check(view, &after, &service.spec))
}

/// Checks a service that is created or updated by itself.
///
/// # Errors
/// It would be an undeclared second writer.
pub fn check_service(view: &View, spec: &ServiceSpec) -> Result<(), Refusal> {
    if has_data(spec) { check(view, &current_specs(view), spec) } else { Ok(()) }
}

/// Makes the files of running database servers read-only for a one-off container, because any command may start
/// another server. Returns a warning for each such mount.
pub fn protect_databases(view: &View, spec: &mut ServiceSpec) -> Vec<String> {
    if !spec.labels.contains_key(ONE_OFF_LABEL) || is_declared_harmless(spec) {
        return Vec::new();
    }
    let servers = view.services().map(|service| &*service.spec).filter(|it| is_server(it) && is_running(view, &it.name));
    let mut in_use = BTreeMap::new();
    for server in servers.filter(|server| has_data(server)) {
        let mounts = server.task.container.mounts.iter().filter(|mount| is_engine_data(server, mount) && is_engine_directory(mount));
        in_use.extend(mounts.filter_map(|mount| place(server, mount)).map(|place| (place, &server.name)));
    }
    let (wanted, mut warnings) = (spec.clone(), Vec::new());
    for (mount, actual) in wanted.task.container.mounts.iter().zip(&mut spec.task.container.mounts) {
        if let Some(((data, _), name)) = place(&wanted, mount).and_then(|place| Some((place, *in_use.get(&place)?))) {
            warnings.push(format!("{data} is read-only while {name} runs on it; to write to it, use: cluster exec {name} COMMAND"));
            actual.read_only = true;
        }
    }
    warnings
}

fn current_specs(view: &View) -> Specs {
    view.services().map(|service| (service.spec.name.clone(), Arc::clone(&service.spec))).collect()
}

fn check(view: &View, after: &Specs, new: &ServiceSpec) -> Result<(), Refusal> {
    // A one-off container may write where its service does.
    let origin = new.labels.get(ONE_OFF_LABEL);
    let old = view.service_by_name(origin.unwrap_or(&new.name)).map(|service| &*service.spec);
    // An adoption continues the writers that Docker has run.
    if old.is_none() && is_being_adopted(view, new) {
        return Ok(());
    }
    let change = Writer { view, after, old, new };
    change.check_owners()?;
    if origin.is_some() {
        return change.check_one_off();
    }
    change.check_replicas()?;
    change.check_copies()?;
    change.check_twins()
}

/// The plan of an adoption precedes its record, and marks its specs instead.
fn is_being_adopted(view: &View, spec: &ServiceSpec) -> bool {
    let adoption = stack_of(&spec.labels).and_then(|stack| adoptions::of_stack(view, stack));
    spec.labels.contains_key(ADOPTION_LABEL) || adoption.is_some_and(|it| it.step != Step::Switched && !it.step.is_final())
}

/// A service that stores data, before and after a change.
struct Writer<'w> {
    view: &'w View,
    after: &'w Specs,
    old: Option<&'w ServiceSpec>,
    new: &'w ServiceSpec,
}

impl Writer<'_> {
    /// A stack's mount carries the stack's label, unless the file declares the volume as external.
    fn check_owners(&self) -> Result<(), Refusal> {
        let is_known = |name: &str| self.old.is_some_and(|old| written_volumes(old).any(|volume| volume.name == name));
        for mount in written_volumes(self.new).filter(|mount| !is_known(&mount.name)) {
            let Some(stack) = stack_of(&mount.labels) else { continue };
            if let Some((volume, owner)) = self.other_owner(mount, stack) {
                return Err(Refusal::new(
                    format!("{} would write to the data of the stack {owner}, to which the volume {volume} belongs", self.new.name),
                    format!(
                        "to use that data, declare the volume with `external: true`; to give {stack} an empty volume of its own, \
                         remove the volume's `name`, or put ${{COMPOSE_PROJECT_NAME}} in it"
                    ),
                ));
            }
        }
        Ok(())
    }

    /// Returns a volume that a mount stands for and the stack that owns it, unless that is `stack`.
    fn other_owner(&self, mount: &VolumeMount, stack: &str) -> Option<(String, String)> {
        let mut is_own = false;
        for named in self.view.named_of(NamedKind::Volume, "").filter(|it| may_expand_to(self.view, self.new, &mount.name, &it.name)) {
            match stack_of(&named.labels) {
                Some(owner) if owner != stack => return Some((named.name.clone(), owner.to_owned())),
                Some(_) => is_own = true,
                None => {}
            }
        }
        if is_own || has_field(&mount.name) {
            return None;
        }
        // A volume has no label before its first task, or if a user has created or imported it.
        let mounts = self.after.values().flat_map(|spec| spec.task.container.volumes()).filter(|other| other.name == mount.name);
        let owner = mounts.filter_map(|other| stack_of(&other.labels)).find(|owner| *owner != stack)?;
        Some((mount.name.clone(), owner.to_owned()))
    }

    fn check_replicas(&self) -> Result<(), Refusal> {
        let shared_before = self.old.map(|old| self.shared_by_replicas(old)).unwrap_or_default();
        let Some(data) = self.shared_by_replicas(self.new).into_iter().find(|data| !shared_before.contains(data)) else { return Ok(()) };
        if !self.is_database(self.new) {
            return Ok(());
        }
        let name = &self.new.name;
        Err(Refusal::new(
            format!("several replicas of {name} would write to {data}, which corrupts a database"),
            format!(
                "keep one replica, or give each its own volume with {{{{.Task.Slot}}}} in its name; {}",
                if_it_is_no_database(self.new)
            ),
        ))
    }

    /// Returns the volumes and host paths to which several replicas of a service can write at once.
    fn shared_by_replicas<'s>(&self, spec: &'s ServiceSpec) -> Vec<&'s str> {
        let ServiceMode::Replicated { replicas } = spec.mode else { return Vec::new() };
        if spec.autoscale().map_or(replicas, |policy| policy.max.into()) < 2 {
            return Vec::new();
        }
        let is_alone_on_node = spec.task.placement.max_per_node == 1;
        let is_per_node = |name: &str| self.view.volumes_named(name).filter_map(|it| it.content.volume()).any(|it| it.each_node);
        let is_shared = |mount: &&Mount| match &mount.kind {
            MountKind::Volume(volume) if !is_node_local(&volume.options) => volume.options.get("type").is_none_or(|kind| kind != "tmpfs"),
            MountKind::Volume(volume) => !is_alone_on_node && !is_per_node(&volume.name),
            MountKind::Bind { .. } | MountKind::Tmpfs { .. } => !is_alone_on_node,
        };
        let mounts = spec.task.container.mounts.iter().filter(is_shared).filter(|mount| !self.is_common_directory(spec, mount));
        mounts.filter_map(source).filter(|source| !source.contains(".Task.")).collect()
    }

    /// Returns whether another server of the stack writes to the same host path, as for logs or uploads.
    fn is_common_directory(&self, spec: &ServiceSpec, mount: &Mount) -> bool {
        let (MountKind::Bind { source }, Some(stack)) = (&mount.kind, stack_of(&spec.labels)) else { return false };
        let is_sibling = |other: &ServiceSpec| other.name != spec.name && stack_of(&other.labels) == Some(stack) && is_server(other);
        !is_engine_data(spec, mount)
            && self.after.values().any(|other| is_sibling(other) && written_paths(other).any(|path| path == source))
    }

    /// A database is the only writer of its files. Neither the image, the command nor the mount point of another service
    /// shows what that would write.
    fn check_copies(&self) -> Result<(), Refusal> {
        for other in self.after.values().filter(|other| other.name != self.new.name) {
            let Some(data) = self.data_served_by_both(self.new, other) else { continue };
            let earlier = self.old.zip(self.view.service_by_name(&other.name));
            if earlier.is_none_or(|(old, other)| self.data_served_by_both(old, &other.spec).is_none()) {
                return Err(Refusal::new(
                    format!("{} and {} would both write to {data}, which corrupts a database", self.new.name, other.name),
                    format!(
                        "give one of them data of its own, mount it read-only, or stop the other first; if one of them is no \
                         database, give it the label {DATABASE_LABEL}=false"
                    ),
                ));
            }
        }
        Ok(())
    }

    /// Returns a volume or host path to which a server would write beside `other`, if one of them has a database in it.
    fn data_served_by_both<'s>(&self, one: &'s ServiceSpec, other: &'s ServiceSpec) -> Option<&'s str> {
        let data = written_database(one, other).or_else(|| written_database(other, one))?;
        let is_running_once = other.labels.contains_key(ONE_OFF_LABEL) && is_running(self.view, &other.name);
        (is_server(one) && (is_server(other) || is_running_once) && self.may_meet(one, other)).then_some(data)
    }

    fn may_meet(&self, one: &ServiceSpec, other: &ServiceSpec) -> bool {
        self.view.nodes().any(|node| is_eligible(node, &one.task.placement) && is_eligible(node, &other.task.placement))
    }

    /// A second copy of a stack has the same host paths as the first. Unlike volumes, they have no owner.
    fn check_twins(&self) -> Result<(), Refusal> {
        let paths = BTreeSet::from_iter(written_paths(self.new));
        let is_known = self.old.is_some_and(|old| BTreeSet::from_iter(written_paths(old)) == paths);
        let has_named_volume = written_volumes(self.new).any(|volume| !volume.is_anonymous());
        let Some(path) = paths.iter().find(|path| !has_field(path)).filter(|_| !is_known && !has_named_volume) else { return Ok(()) };
        let is_twin = |other: &&Arc<ServiceSpec>| {
            let is_other_stack = stack_of(&other.labels) != stack_of(&self.new.labels);
            is_other_stack
                && BTreeSet::from_iter(written_paths(other)) == paths
                && self.may_meet(self.new, other)
                && self.is_database(other)
        };
        let Some(twin) = self.after.values().find(is_twin).filter(|_| self.is_database(self.new)) else { return Ok(()) };
        Err(Refusal::new(
            format!("{} could write to {path} on the same host as {}, which corrupts a database", self.new.name, twin.name),
            format!("give it another path, or constrain the two to different hosts; {}", if_it_is_no_database(self.new)),
        ))
    }

    /// A one-off container that only adds options to the command of its service starts that server again.
    fn check_one_off(&self) -> Result<(), Refusal> {
        let Some(service) = self.old.and_then(|old| self.view.service_by_name(&old.name)) else { return Ok(()) };
        let (own, theirs) = (&self.new.task.container, &service.spec.task.container);
        let is_option = |argument: &String| argument.starts_with('-');
        let added = own.args.strip_prefix(theirs.args.as_slice()).unwrap_or(&own.args);
        let is_same_server = own.command == theirs.command && added.first().map_or(own.args == theirs.args, is_option);
        if !is_same_server || !is_running(self.view, &service.spec.name) || !self.is_database(&service.spec) {
            return Ok(());
        }
        let is_shared = |data: &&str| theirs.mounts.iter().filter_map(source).any(|other| other == *data);
        let Some(data) = own.mounts.iter().filter_map(source).find(is_shared) else { return Ok(()) };
        let name = &service.spec.name;
        Err(Refusal::new(
            format!("a second instance of {name} would write to {data}, which corrupts a database"),
            format!("name the command to run, or use the running container: cluster exec {name} COMMAND"),
        ))
    }

    fn is_database(&self, spec: &ServiceSpec) -> bool {
        let stack = self.after.iter().filter(|(_, other)| stack_of(&other.labels) == stack_of(&spec.labels));
        is_sole_writer(self.view, spec, &stack.map(|(name, other)| (name.clone(), Arc::clone(other))).collect())
    }
}

fn if_it_is_no_database(spec: &ServiceSpec) -> String {
    match spec.compose() {
        Some(_) => format!("if it is no database, add the label {DATABASE_LABEL}=false to its `labels`"),
        None => format!("if it is no database, give the service the label {DATABASE_LABEL}=false"),
    }
}

fn is_server(spec: &ServiceSpec) -> bool {
    !spec.mode.is_job() && spec.mode.tasks() != Some(0) && !spec.labels.contains_key(ONE_OFF_LABEL)
}

/// Returns a volume or host path in which `owner` keeps a database, and to which `writer` can write.
fn written_database<'s>(owner: &'s ServiceSpec, writer: &ServiceSpec) -> Option<&'s str> {
    let is_written = |files: &(&str, &str)| writer.task.container.mounts.iter().any(|mount| place(writer, mount) == Some(*files));
    let files = owner.task.container.mounts.iter().filter(|mount| is_engine_data(owner, mount)).filter_map(|mount| place(owner, mount));
    let (data, _) = files.filter(|(data, _)| !has_field(data)).find(is_written)?;
    (!is_declared_harmless(writer)).then_some(data)
}

fn is_declared_harmless(spec: &ServiceSpec) -> bool {
    matches!(spec.declared_database(), Ok(Some(false)))
}

/// Returns the volume or the host path in which a mount stores data, and the directory within it.
fn place<'s>(spec: &'s ServiceSpec, mount: &'s Mount) -> Option<(&'s str, &'s str)> {
    let options = spec.compose().and_then(|options| options.mounts.get(&mount.target));
    Some((source(mount)?, options.map_or("", |options| &options.subpath)))
}

fn is_running(view: &View, service: &str) -> bool {
    view.service_by_name(service).is_some_and(|service| view.tasks_of_service(service.id).any(|task| is_live(task)))
}

fn has_data(spec: &ServiceSpec) -> bool {
    spec.task.container.mounts.iter().any(stores_data)
}

/// Returns the volume or the host path in which a mount stores data.
fn source(mount: &Mount) -> Option<&str> {
    match &mount.kind {
        MountKind::Volume(VolumeMount { name, .. }) | MountKind::Bind { source: name } if stores_data(mount) => Some(name),
        _ => None,
    }
}

fn written_volumes(spec: &ServiceSpec) -> impl Iterator<Item = &VolumeMount> {
    spec.task.container.mounts.iter().filter_map(|mount| match &mount.kind {
        MountKind::Volume(volume) if stores_data(mount) => Some(volume),
        _ => None,
    })
}

#[cfg(test)]
mod tests;
