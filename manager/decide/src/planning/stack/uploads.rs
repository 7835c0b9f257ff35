//! Chooses the volume for each uploaded file or directory, and decides when its content has changed.
//!
//! The client knows how the project's mounts relate to each other, but not where earlier deploys
//! have put the data. Existing data wins where a mount can show it, and `left_behind` reports the rest.

pub(super) mod left_behind;

use std::collections::BTreeSet;

use cluster_state::View;
use cluster_types::backup::SCRATCH_LABEL;
use cluster_types::compose::upload::{COPY_LABEL, COPY_SUFFIX, COPY_UNCHANGED, FILE_NAME, object_name, shared_volume_name};
use cluster_types::{ContainerSpec, FileMount, Mount, MountKind, STACK_LABEL, ServiceSpec, Upload, UploadStorage, VolumeMount, stack_of};

use crate::queries::file_copies;
use crate::validate::Problem;

/// A volume, and a path within it.
#[derive(Debug, Default, PartialEq, Eq)]
struct Location {
    /// The volume's name, or empty if each container has its own.
    volume: String,
    subpath: String,
    is_copy: bool,
}

/// The local paths that services mount from a volume of their own, as pairs of project and path.
pub(super) type MountedPaths = BTreeSet<(String, String)>;

pub(super) fn mounted_paths<'s>(specs: impl Iterator<Item = &'s ServiceSpec>) -> MountedPaths {
    let uploads = specs.flat_map(|spec| spec.task.container.uploads()).filter(|(_, upload)| upload.storage == UploadStorage::Shared);
    uploads.map(|(_, upload)| (upload.project.clone(), upload.source.clone())).collect()
}

/// Completes the uploads of a service that replaces `old`. `mounted` has the paths that are mounted
/// after the deploy. Returns warnings for the user.
pub(super) fn complete(
    view: &View,
    mounted: &MountedPaths,
    old: Option<&ServiceSpec>,
    new: &mut ServiceSpec,
) -> Result<Vec<String>, Problem> {
    let container = &mut new.task.container;
    let targets: Vec<String> = container.uploads().map(|(target, _)| target.clone()).collect();
    for (old, target) in old.iter().flat_map(|old| targets.iter().map(|target| (&old.task.container, target))) {
        keep_content(old, container, target).map_err(|reason| Problem { field: new.name.clone(), reason })?;
    }
    let warnings = locate(view, mounted, container);
    for (old, target) in old.iter().flat_map(|old| targets.iter().map(|target| (&old.task.container, target))) {
        add_baseline(old, container, target);
    }
    Ok(warnings)
}

/// Mounts each upload of a container that is created outside a deploy from its volume.
pub fn locate_uploads(view: &View, container: &mut ContainerSpec) {
    if container.uploads().next().is_some() {
        locate(view, &mounted_paths(real_services(view)), container);
    }
}

/// Returns the services other than trials, whose uploads are mounted from scratch volumes.
fn real_services(view: &View) -> impl Iterator<Item = &ServiceSpec> {
    view.services().map(|service| &*service.spec).filter(|spec| !spec.labels.contains_key(SCRATCH_LABEL))
}

/// Mounts each upload from its volume. Returns a warning for each one that stays apart from the
/// directory that contains it.
fn locate(view: &View, mounted: &MountedPaths, container: &mut ContainerSpec) -> Vec<String> {
    let uploads: Vec<(String, Upload)> = container.uploads().map(|(target, upload)| (target.clone(), upload.clone())).collect();
    let mut warnings = Vec::new();
    for (target, upload) in uploads {
        let (wanted, stored) = (wanted_location(&upload), stored_location(view, mounted, &upload));
        if let (UploadStorage::Nested { directory, .. }, Some(stored)) = (&upload.storage, stored.as_ref().filter(|it| **it != wanted)) {
            warnings.push(format!(
                "{} keeps its data in volume {}, so the mounts of {directory} do not show that data",
                upload.source, stored.volume
            ));
        }
        mount(container, target, &upload, stored.unwrap_or(wanted));
    }
    warnings
}

fn wanted_location(upload: &Upload) -> Location {
    match &upload.storage {
        UploadStorage::Private => Location::default(),
        UploadStorage::PerNode => copy_location(upload),
        UploadStorage::Shared => own_location(upload),
        UploadStorage::Nested { directory, subpath } => nested_location(upload, directory, subpath),
    }
}

fn nested_location(upload: &Upload, directory: &str, subpath: &str) -> Location {
    Location { volume: shared_volume_name(&upload.project, directory, false), subpath: subpath.to_owned(), is_copy: false }
}

fn own_location(upload: &Upload) -> Location {
    let subpath = if upload.is_file { FILE_NAME } else { "" }.to_owned();
    Location { volume: shared_volume_name(&upload.project, &upload.source, upload.is_file), subpath, is_copy: false }
}

fn copy_location(upload: &Upload) -> Location {
    Location { volume: object_name(&upload.project, &upload.source, COPY_SUFFIX), subpath: FILE_NAME.to_owned(), is_copy: true }
}

/// Returns the location at which containers may already have written to the upload's path.
fn stored_location(view: &View, mounted: &MountedPaths, upload: &Upload) -> Option<Location> {
    if upload.storage == UploadStorage::Private {
        return None;
    }
    let exists = |location: &Location| view.volumes_named(&location.volume).any(|it| !location.is_copy || file_copies::is_changed(it));
    let is_same = |other: &Upload| (&other.project, &other.source, other.is_file) == (&upload.project, &upload.source, upload.is_file);
    let containers = real_services(view).map(|spec| &spec.task.container);
    let deployed =
        containers.flat_map(|it| it.uploads().filter(|(_, other)| is_same(other)).filter_map(|(target, _)| location_at(it, target)));
    let own = [own_location(upload)].into_iter().chain(upload.is_file.then(|| copy_location(upload)));
    deployed.chain(own).chain(outer_locations(view, mounted, upload)).find(exists)
}

/// Returns the locations of a shared directory inside the volumes of the directories around it, the
/// outermost first. Directories that are still mounted are left out, because the client considers those.
fn outer_locations(view: &View, mounted: &MountedPaths, upload: &Upload) -> Vec<Location> {
    if upload.is_file || upload.storage != UploadStorage::Shared {
        return Vec::new();
    }
    let unmounted =
        outer_directories(&upload.source).filter(|(directory, _)| !mounted.contains(&(upload.project.clone(), (*directory).to_owned())));
    // The directory `api` of the project `shop` gets the same volume name as `.` of `shop_api`.
    let is_own = |location: &Location| {
        view.volumes_named(&location.volume).all(|it| stack_of(&it.labels).is_none_or(|stack| stack == upload.project))
    };
    unmounted.map(|(directory, subpath)| nested_location(upload, directory, subpath)).filter(is_own).collect()
}

/// Returns each directory around a local path, with the path within it. The outermost comes first.
fn outer_directories(source: &str) -> impl Iterator<Item = (&str, &str)> {
    let project_directory = (!matches!(source.split('/').next(), Some("." | ".."))).then_some((".", source));
    let outer = source.match_indices('/').map(|(at, _)| (&source[..at], &source[at + 1..]));
    // The volume of `..` has the same name as that of `.`, so its content is not known.
    project_directory.into_iter().chain(outer.filter(|(directory, _)| !directory.ends_with("..")))
}

fn location_at(container: &ContainerSpec, target: &str) -> Option<Location> {
    let MountKind::Volume(volume) = &container.mounts.iter().find(|mount| mount.target == target)?.kind else { return None };
    let options = container.compose.as_ref().and_then(|options| options.mounts.get(target));
    let subpath = options.map(|options| options.subpath.clone()).unwrap_or_default();
    Some(Location { volume: volume.name.clone(), subpath, is_copy: volume.is_copy() }).filter(|_| !volume.name.is_empty())
}

/// Replaces whatever is mounted at `target` with the location. The configs then populate it.
fn mount(container: &mut ContainerSpec, target: String, upload: &Upload, Location { volume, subpath, is_copy }: Location) {
    let copy = is_copy.then(|| (COPY_LABEL.to_owned(), COPY_UNCHANGED.to_owned()));
    let labels = copy.into_iter().chain([(STACK_LABEL.to_owned(), upload.project.clone())]).collect();
    let kind = MountKind::Volume(VolumeMount { name: volume, no_copy: true, labels, ..VolumeMount::default() });
    container.values.iter_mut().filter(|value| value.target == target).for_each(|value| value.fills = true);
    if let Some(options) = &mut container.compose {
        options.mounts.remove(&target);
        if !subpath.is_empty() {
            options.mounts.entry(target.clone()).or_default().subpath = subpath;
        }
    }
    // All uploads move to the end, so that the order does not depend on which ones are files.
    container.mounts.retain(|mount| mount.target != target);
    container.mounts.push(Mount { kind, target, read_only: upload.read_only, sharing: Default::default() });
}

fn values_at<'c>(container: &'c ContainerSpec, target: &'c str) -> impl Iterator<Item = &'c FileMount> {
    container.values.iter().filter(move |value| value.target == target)
}

/// Keeps the deployed content if the local files are the same, or if a writable path is missing on
/// this machine, as data directories often are. The tasks are then not replaced.
fn keep_content(old: &ContainerSpec, new: &mut ContainerSpec, target: &str) -> Result<(), String> {
    let Some(upload) = new.compose.as_mut().and_then(|options| options.uploads.get_mut(target)) else { return Ok(()) };
    let is_missing = upload.digest.is_empty();
    let is_kept = |old: &&Upload| {
        old.source == upload.source && (old.digest == upload.digest || is_missing && upload.storage != UploadStorage::Private)
    };
    let Some(kept) = old.upload(target).filter(is_kept) else {
        let was_file = old.upload(target).map_or_else(|| values_at(old, target).any(|value| !value.fills), |old| old.is_file);
        let reason = format!("{} does not exist, but it is mounted as a file at {target}: restore it, or remove the mount", upload.source);
        return if is_missing && was_file { Err(reason) } else { Ok(()) };
    };
    let storage = if is_missing { &kept.storage } else { &upload.storage }.clone();
    *upload = Upload { storage, read_only: upload.read_only, overwrite_ms: upload.overwrite_ms, ..kept.clone() };
    new.values.retain(|value| value.target != target);
    new.values.extend(values_at(old, target).cloned());
    Ok(())
}

/// Passes on the archive that populated a volume before uploads existed.
fn add_baseline(old: &ContainerSpec, new: &mut ContainerSpec, target: &str) {
    if old.upload(target).is_some() || location_at(old, target).is_none_or(|location| Some(location) != location_at(new, target)) {
        return;
    }
    let Some(upload) = new.compose.as_mut().and_then(|options| options.uploads.get_mut(target)) else { return };
    let baseline: Vec<FileMount> = values_at(old, target).cloned().collect();
    upload.baseline_chunks = u32::try_from(baseline.len()).unwrap_or_default();
    new.values.splice(0..0, baseline);
}

#[cfg(test)]
mod tests;
