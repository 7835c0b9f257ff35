//! Finds data that a deploy hides: volumes that no service mounts, although they store a path that
//! overlaps a mounted one. With Docker, the containers would see those files.

use std::collections::BTreeSet;

use cluster_state::View;
use cluster_types::compose::upload::{COPY_LABEL, is_upload_volume, object_name, shared_volume_name};
use cluster_types::{ContainerSpec, FileKind, MountKind, Named, NamedKind, ServiceSpec, Upload, stack_of};

use super::{copy_location, location_at, outer_directories};
use crate::queries::file_copies;
use crate::queries::users::{may_expand_to, may_use_volume, services_using};
use crate::queries::volumes::node_of;

/// Returns a warning for each such volume. `specs` are the services of `stack` after the deploy.
pub(in crate::planning::stack) fn warnings(view: &View, stack: &str, specs: &[&ServiceSpec]) -> BTreeSet<String> {
    let containers = || specs.iter().map(|spec| &spec.task.container);
    let mounted: BTreeSet<&String> = containers().flat_map(|container| container.volumes()).map(|volume| &volume.name).collect();
    let may_have_data = |volume: &Named| !volume.labels.contains_key(COPY_LABEL) || file_copies::is_changed(volume);
    let unused =
        view.named_of(NamedKind::Volume, "").filter(|it| is_upload_volume(&it.name) && !mounted.contains(&it.name) && may_have_data(it));
    let warning = |volume: &Named| {
        let upload = containers().flat_map(|container| container.uploads()).find(|(_, upload)| overlaps(upload, volume));
        let source =
            upload.map(|(_, upload)| &upload.source).or_else(|| containers().find_map(|it| read_only_target(stack, it, volume)))?;
        Some(format!(
            "{source} does not show what containers have written to volume {0}, which no service mounts; \
             save its files with `cluster volume export -o FILE {0}`, and remove it if you no longer need them",
            volume.name
        ))
    };
    unused.filter_map(|volume| warning(volume)).collect()
}

/// Returns a warning for each mount that gets another volume or a path of the host, and leaves its data in one that nothing mounts.
pub(in crate::planning::stack) fn exchanged(view: &View, specs: &[&ServiceSpec]) -> Vec<String> {
    let is_mounted = |name: &str| specs.iter().any(|spec| may_use_volume(view, spec, name));
    let with_data = || view.named_of(NamedKind::Volume, "").filter(|it| node_of(it).is_some() && !file_copies::is_unchanged(it));
    let warning = |old: &ServiceSpec, new: &ServiceSpec, target: &String| {
        let (from, to) = (location_at(&old.task.container, target)?.volume, shown_at(&new.task.container, target)?);
        let hidden = with_data().filter(|it| may_expand_to(view, old, &from, &it.name) && !is_mounted(&it.name));
        let hidden = hidden.filter(|_| location_at(&new.task.container, target).is_none_or(|it| it.volume != from));
        let names = Vec::from_iter(BTreeSet::from_iter(hidden.map(|it| it.name.as_str()))).join(", ");
        (!names.is_empty())
            .then(|| format!("{target} of service {} will show {to}; what containers have written there stays in volume {names}", new.name))
    };
    let of_service = |new: &ServiceSpec| {
        let old = view.service_by_name(&new.name).map(|service| &*service.spec);
        let written = old.into_iter().flat_map(|old| old.task.container.mounts.iter().filter(|it| !it.read_only).map(move |it| (old, it)));
        written.filter_map(|(old, mount)| warning(old, new, &mount.target)).collect::<Vec<_>>()
    };
    specs.iter().flat_map(|spec| of_service(spec)).collect()
}

fn shown_at(container: &ContainerSpec, target: &str) -> Option<String> {
    match &container.mounts.iter().find(|mount| mount.target == target)?.kind {
        MountKind::Bind { source } => Some(format!("{source} of its host")),
        _ => Some(format!("volume {}", location_at(container, target)?.volume)),
    }
}

/// Returns a warning if a new service gets a new volume while the stack has data that nothing mounts. After
/// `down` or a rename, no earlier spec tells whether the service had that data.
pub(in crate::planning::stack) fn unclaimed(view: &View, stack: &str, specs: &[&ServiceSpec]) -> Option<String> {
    let volumes = || view.named_of(NamedKind::Volume, "").filter(|it| node_of(it).is_some() && !file_copies::is_unchanged(it));
    let new_volume = |spec: &&ServiceSpec| {
        let mut written = spec.task.container.writable_volumes().chain(file_copies::writable(spec));
        let new = written.find(|mount| !volumes().any(|it| may_expand_to(view, spec, &mount.name, &it.name)))?;
        Some(format!("service {} starts with the new volume {}", spec.name, new.name))
    };
    let start = specs.iter().filter(|spec| view.service_by_name(&spec.name).is_none()).find_map(new_volume)?;
    let is_mounted = |name: &str| {
        specs.iter().any(|spec| may_use_volume(view, spec, name))
            || services_using(view, name).any(|service| stack_of(&service.spec.labels) != Some(stack))
    };
    let unused = volumes().filter(|it| stack_of(&it.labels) == Some(stack) && !is_mounted(&it.name));
    let names = Vec::from_iter(BTreeSet::from_iter(unused.map(|it| it.name.as_str()))).join(", ");
    (!names.is_empty()).then(|| format!("{start}, and no service mounts the stack's earlier data, which stays in volume {names}"))
}

/// Returns where a container mounts the file that a volume stores, if it does so read-only. Such a
/// mount is an ordinary config, whose name has the service's key between the stack and the path.
fn read_only_target<'c>(stack: &str, container: &'c ContainerSpec, volume: &Named) -> Option<&'c String> {
    let name = volume.name.strip_prefix(stack).filter(|_| stack_of(&volume.labels) == Some(stack))?;
    let path = name.strip_suffix(".copy").or_else(|| name.strip_suffix(".file"))?;
    let config = container.values.iter().find(|value| value.kind == FileKind::Config && !value.fills && value.name.ends_with(path))?;
    Some(&config.target)
}

/// Returns whether a volume stores the upload's path, a directory around it, or a path inside it.
fn overlaps(upload: &Upload, volume: &Named) -> bool {
    let Upload { project, source, is_file, .. } = upload;
    let own = [shared_volume_name(project, source, *is_file), copy_location(upload).volume];
    let outer = outer_directories(source).map(|(directory, _)| shared_volume_name(project, directory, false));
    let is_inner = !is_file && volume.name.starts_with(&(object_name(project, source, "") + "_"));
    match stack_of(&volume.labels) {
        Some(stack) if stack != project => false,
        // A restore of a removed volume does not bring back its labels.
        stack => own.into_iter().chain(outer).any(|name| name == volume.name) || is_inner && stack.is_some(),
    }
}
