//! Anonymous volumes of a stack: mounts without a name, and the paths that an image declares with
//! `VOLUME`.
//!
//! Compose passes such a volume from one container to the next. Here each gets a name that includes
//! the replica's slot, and then behaves as an ordinary volume: it is listed, it binds its replica
//! to a node, and only a user can remove it. As with Compose, a service that is removed and created
//! again gets new volumes.

use std::sync::Arc;

use cluster_state::View;
use cluster_types::volume::{ANONYMOUS_LABEL, is_node_local};
use cluster_types::{
    Author, ContainerSpec, IdStream, Meta, Mount, MountKind, Named, NamedContent, NamedKind, Node, NodeState, STACK_LABEL, Service,
    ServiceSpec, Task, Volume, VolumeMount,
};

use super::{StackService, StackSpec};
use crate::base::constraint;
use crate::base::stack_objects::belongs_to;
use crate::base::template::TemplateContext;
use crate::queries::users::may_expand_to;
use crate::storage::volume::renames::RESTORE_AUTHOR;
use crate::validate;

/// The maximum characters of the service name and of the path in a volume name. With the checksum
/// and the slot, the name stays within 63 characters.
const SERVICE_CHARACTERS: usize = 26;
const PATH_CHARACTERS: usize = 16;
/// How many of the successive names of a path are searched for earlier volumes.
const SEARCHED_GENERATIONS: usize = 32;

impl StackSpec {
    /// Names the anonymous volumes of all services. Returns warnings for the user.
    pub fn name_volumes(&mut self, view: &View) -> Vec<String> {
        let stack = &self.name;
        let name = |service: &mut StackService| {
            let old = view.service_by_name(&service.spec.name).filter(|old| belongs_to(old, stack));
            name_volumes(view, stack, service, old.map(|old| &**old))
        };
        self.services.iter_mut().flat_map(name).collect()
    }
}

fn name_volumes(view: &View, stack: &str, desired: &mut StackService, old: Option<&Service>) -> Vec<String> {
    let kept: Vec<String> = old.iter().flat_map(|old| anonymous(&old.spec)).map(|(mount, _)| mount.target.clone()).collect();
    // If the image cannot be inspected, the service keeps its current volumes.
    let declared = desired.image_volumes.clone().unwrap_or_else(|| kept.clone());
    let (mut targets, mut added): (Vec<String>, Vec<String>) =
        ephemeral_paths(&desired.spec.task.container, &declared).into_iter().partition(|target| kept.contains(target));
    added.sort();
    let (service, paths) = (desired.spec.name.clone(), added.join(", "));
    let warning = format!(
        "{service} keeps {paths} in an anonymous volume, which ties each replica to its node. If the data is disposable, mount a tmpfs there"
    );
    targets.extend(added);
    targets.sort();
    let mut warnings: Vec<String> = (!paths.is_empty()).then_some(warning).into_iter().collect();
    for target in &targets {
        let current = old.and_then(|old| anonymous(&old.spec).find(|(mount, _)| mount.target == *target));
        let (name, warning) = current.map_or_else(|| choose_name(view, &desired.spec, target), |(_, volume)| (volume.name.clone(), None));
        warnings.extend(warning);
        name_volume(stack, &mut desired.spec, target, name);
    }
    warnings
}

/// Returns the name for the volume of a new mount, with a warning if the path has had volumes before.
/// One that a user has restored is used again, unless another one may have newer data.
fn choose_name(view: &View, spec: &ServiceSpec, target: &str) -> (String, Option<String>) {
    let service = &spec.name;
    let volumes = |name: &str| Vec::from_iter(view.named_of(NamedKind::Volume, "").filter(|it| may_expand_to(view, spec, name, &it.name)));
    let (mut free, mut earlier) = (None, Vec::new());
    // A removal frees a name, so further volumes can follow the first free one.
    for (generation, name) in (0..usize::MAX).map(|generation| (generation, volume_name(spec, target, generation))) {
        match volumes(&name) {
            _ if free.is_some() && generation >= SEARCHED_GENERATIONS => break,
            found if found.is_empty() => free = free.or(Some(name)),
            found => earlier.push((name, found)),
        }
    }
    if let [(name, found)] = earlier.as_slice()
        && let Some(restored) = found.iter().find(|volume| volume.author.by == RESTORE_AUTHOR)
    {
        return (name.clone(), Some(format!("{service} starts with the restored volume {} at {target}", restored.name)));
    }
    let names = Vec::from_iter(earlier.iter().filter_map(|(_, found)| Some(found.first()?.name.as_str()))).join(" or ");
    let warning = format!(
        "{service} starts with a new anonymous volume at {target}: to use the earlier data, mount the external volume {names} there"
    );
    (free.unwrap_or_default(), (!earlier.is_empty()).then_some(warning))
}

/// Returns the paths at which a container gets a volume that is deleted with the container: its
/// writable anonymous volume mounts, and the image's `declared` volumes that nothing is mounted on.
#[must_use]
pub fn ephemeral_paths(container: &ContainerSpec, declared: &[String]) -> Vec<String> {
    let is_unnamed = |mount: &&Mount| match &mount.kind {
        MountKind::Volume(volume) => volume.name.is_empty() && is_node_local(&volume.options) && !mount.read_only,
        MountKind::Bind { .. } | MountKind::Tmpfs { .. } => false,
    };
    let mut paths: Vec<String> = container.mounts.iter().filter(is_unnamed).map(|mount| mount.target.clone()).collect();
    let taken = container.mounts.iter().map(|mount| &mount.target).chain(container.values.iter().map(|value| &value.target));
    let mut taken: Vec<String> = taken.map(|target| normalize(target)).collect();
    for path in declared.iter().filter(|path| validate::is_mount_target(path)).map(|path| normalize(path)) {
        if !taken.contains(&path) {
            taken.push(path.clone());
            paths.push(path);
        }
    }
    paths
}

/// Names the volume at `target`, and adds the mount if only the image declares it.
fn name_volume(stack: &str, spec: &mut ServiceSpec, target: &str, name: String) {
    let mounts = &mut spec.task.container.mounts;
    if mounts.iter().all(|mount| mount.target != target) {
        mounts.push(Mount {
            kind: MountKind::Volume(VolumeMount::default()),
            target: target.to_owned(),
            read_only: false,
            sharing: Default::default(),
        });
    }
    if let Some(Mount { kind: MountKind::Volume(volume), .. }) = mounts.iter_mut().find(|mount| mount.target == target) {
        volume.name = name;
        volume.labels.extend([(ANONYMOUS_LABEL.to_owned(), String::new()), (STACK_LABEL.to_owned(), stack.to_owned())]);
    }
}

/// Returns a name such as `shop-db_data-1f3a09c2-{{.Task.Slot}}`. Stored data is found by this
/// name, so the scheme must never change.
fn volume_name(spec: &ServiceSpec, target: &str, generation: usize) -> String {
    let path = normalize(target);
    let fnv = |sum: u32, byte: u8| (sum ^ u32::from(byte)).wrapping_mul(0x0100_0193);
    let salt = if generation == 0 { String::new() } else { format!("\0{generation}") };
    let checksum = format!("{}:{path}{salt}", spec.name).bytes().fold(0x811c_9dc5, fnv);
    let service: String = spec.name.chars().take(SERVICE_CHARACTERS).collect();
    let directory = path.rsplit('/').next().unwrap_or_default();
    let directory: String = directory.chars().filter(|c| c.is_ascii_alphanumeric() || "-_".contains(*c)).take(PATH_CHARACTERS).collect();
    // A global service needs no slot in the name, because it has separate volumes on each node.
    let slot = if spec.mode.is_global() { "" } else { "-{{.Task.Slot}}" };
    format!("{service}_{directory}-{checksum:08x}{slot}")
}

fn normalize(path: &str) -> String {
    path.split('/').filter(|part| !["", "."].contains(part)).flat_map(|part| ["/", part]).collect()
}

fn anonymous(spec: &ServiceSpec) -> impl Iterator<Item = (&Mount, &VolumeMount)> {
    spec.task.container.mounts.iter().filter_map(|mount| match &mount.kind {
        MountKind::Volume(volume) if volume.is_anonymous() => Some((mount, volume)),
        MountKind::Volume(_) | MountKind::Bind { .. } | MountKind::Tmpfs { .. } => None,
    })
}

/// Returns the service's tasks that should run and are on nodes that are not down.
fn placed<'v>(view: &'v View, service: &Service) -> impl Iterator<Item = (&'v Arc<Task>, &'v Arc<Node>)> {
    let tasks = view.tasks_of_service(service.id).filter(|task| task.should_run());
    tasks.filter_map(|task| Some((task, view.node(task.node?)?))).filter(|(_, node)| node.status.state != NodeState::Down)
}

/// Returns the volumes to create when `spec` adds anonymous volumes to a running service. Each is
/// placed on its replica's node, so that the next task starts there and takes over the current
/// container's data at that path.
pub(super) fn inherited(view: &View, old: &Service, spec: &ServiceSpec, author: &Author, ids: &mut IdStream) -> Vec<Named> {
    let mut volumes: Vec<Named> = Vec::new();
    // Skip global services, because their tasks stay on their nodes anyway.
    let added = anonymous(spec).filter(|(mount, _)| !spec.mode.is_global() && !old.spec.task.container.mounts.contains(mount));
    for (_, mount) in added {
        for (task, node) in
            placed(view, old).filter(|(_, node)| node.is_schedulable() && constraint::is_eligible(node, &spec.task.placement))
        {
            let name = TemplateContext { service: old.id, spec, task, node: Some(node) }.fill(&mount.name).into_owned();
            if view.volumes_named(&name).next().is_none() && volumes.iter().all(|volume| volume.name != name) {
                let content = NamedContent::Volume(Volume { node: Some(node.id), options: mount.options.clone(), ..Volume::default() });
                let (labels, author) = (mount.labels.clone(), author.clone());
                volumes.push(Named { meta: Meta::default(), id: ids.next_id(), name, labels, author, content });
            }
        }
    }
    volumes
}

#[cfg(test)]
mod tests;
