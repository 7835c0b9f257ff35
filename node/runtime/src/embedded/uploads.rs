//! Provides the files that were uploaded from the user's machine: pulls the images of large ones,
//! merges uploads into their volumes, and notices when a container changes a per-node copy.

mod conflicts;
mod manifest;
mod merge;
mod open_files;
pub(super) mod single_file;
mod source;
#[cfg(test)]
mod tests;
mod tree;

use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use cluster_types::compose::upload::{FILE_NAME, IMAGE_PATH};
use cluster_types::{ContainerPhase, ContainerSpec, Mount, MountKind, Payload, Upload};

use super::Shared;
use super::container::Container;
use crate::record::{LayerSubtree, Record};
use crate::usage::now_ns;
use crate::{ImageLease, RuntimeError, spec};
pub(super) use manifest::record_import;
pub use manifest::{UPLOAD_RECORD, mark_upload_record_as_restored};
use merge::Merge;
use source::Source;

/// The directory of a volume's data, within the volume's own directory.
const DATA: &str = "data";
/// How often the per-node copies of a running container are checked for writes.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// How long a request to overwrite is valid. The spec that has it can return much later, through a rollback.
const OVERWRITE_LIFETIME: Duration = Duration::from_secs(15 * 60);
/// The number of skipped edits that a task reports.
const MAX_REPORTED_EDITS: usize = 10;

/// The images that hold a container's large uploads.
#[derive(Default)]
pub(super) struct Images {
    pub(super) ids: Vec<String>,
    /// The location of each upload, by the target of its mount.
    pub(super) trees: BTreeMap<String, LayerSubtree>,
    pub(super) leases: Vec<ImageLease>,
}

pub(super) async fn pull(shared: &Shared, container: &ContainerSpec) -> Result<Images, RuntimeError> {
    let mut images = Images::default();
    for (target, upload) in container.uploads().filter(|(_, upload)| !upload.image.is_empty()) {
        let (image, lease) = shared.config.images.ensure(&upload.image).await?;
        images.trees.insert(target.clone(), LayerSubtree { layers: image.layers, source: IMAGE_PATH.to_owned() });
        images.ids.push(image.id);
        images.leases.push(lease);
    }
    Ok(images)
}

/// Merges the container's uploads into their named volumes. `values` are the contents of its configs.
pub(super) async fn merge_all(container: &Arc<Container>, values: &[Payload]) -> Result<(), String> {
    if container.record.config.spec.container.uploads().next().is_none() {
        return Ok(());
    }
    let (container, values) = (Arc::clone(container), values.to_vec());
    let merge = move || {
        let (record, mut skipped) = (&container.record, Vec::new());
        for mount in &spec::wanted_mounts(record) {
            let Some((upload, directory)) = record.config.spec.container.upload(&mount.target).zip(volume_directory(record, mount)) else {
                continue;
            };
            let paths = merge_one(record, &mount.target, upload, &directory, &values);
            let paths = paths.map_err(|error| format!("cannot store the uploaded {}: {error}", upload.source))?;
            skipped.extend(paths.iter().map(|path| Path::new(&upload.source).iter().chain(path).collect::<PathBuf>()));
        }
        container.set_skipped_edits(skipped.iter().take(MAX_REPORTED_EDITS).map(|path| path.display().to_string()).collect());
        Ok(())
    };
    cluster_async::spawn_blocking(merge).await.unwrap_or_else(|error| Err(error.to_string()))
}

fn merge_one(record: &Record, target: &str, upload: &Upload, directory: &Path, values: &[Payload]) -> std::io::Result<Vec<PathBuf>> {
    let configs = record.config.spec.container.values.iter().zip(values).filter(|(config, _)| config.target == target);
    let configs: Vec<_> = configs.collect();
    let (baseline, current) = configs.split_at(configs.len().min(upload.baseline_chunks as usize));
    let source = match (record.trees.get(target).and_then(|tree| tree.layers.last()), current) {
        (Some(layer), _) => Some(Source::Layer(layer.join(IMAGE_PATH))),
        (None, []) => None,
        (None, [(config, content)]) if upload.is_file => Some(Source::File(content.bytes(), source::access_of(config))),
        (None, chunks) => Some(Source::archive(chunks)),
    };
    let subpath = record.config.mount_options(target).map_or("", |options| &options.subpath);
    let is_recent = Duration::from_nanos(now_ns()).saturating_sub(Duration::from_millis(upload.overwrite_ms)) < OVERWRITE_LIFETIME;
    let merge = Merge {
        directory,
        path: Path::new(DATA).iter().chain(Path::new(subpath)).collect(),
        user: format!("{} {target}", record.config.service),
        digest: &upload.digest,
        overwrite_ms: if is_recent { upload.overwrite_ms } else { 0 },
        source,
        baseline: (!baseline.is_empty()).then(|| Source::archive(baseline)),
    };
    merge.run()
}

/// Returns the directory of the named volume that a mount refers to.
fn volume_directory(record: &Record, mount: &Mount) -> Option<PathBuf> {
    let MountKind::Volume(volume) = &mount.kind else { return None };
    spec::is_volume_name(&volume.name).then(|| record.volumes.join(&volume.name))
}

/// Returns the names of the container's per-node copies that are not known to be changed.
fn unchanged_copies(container: &Container) -> Vec<String> {
    let copies = container.record.config.spec.container.volumes().filter(|volume| volume.is_copy() && spec::is_volume_name(&volume.name));
    let is_known = |name: &String| container.observed().container.changed_volumes.contains(name);
    copies.map(|volume| volume.name.clone()).filter(|name| !is_known(name)).collect()
}

/// Records which of the container's per-node copies differ from their uploads.
pub(super) async fn check_copies(container: &Container) {
    for name in unchanged_copies(container) {
        let directory = container.record.volumes.join(&name);
        match cluster_async::spawn_blocking(move || merge::is_changed(&directory, &Path::new(DATA).join(FILE_NAME))).await {
            Ok(Ok(true)) => container.add_changed_volume(&name),
            Ok(Err(error)) => tracing::warn!(%error, volume = name, "cannot compare a file with its upload"),
            Ok(Ok(false)) | Err(_) => {}
        }
    }
}

/// Checks the per-node copies of a running container whenever their metadata changes.
pub(super) fn watch_copies(shared: &Arc<Shared>, container: &Arc<Container>) {
    if unchanged_copies(container).is_empty() {
        return;
    }
    let (shared, container) = (Arc::downgrade(shared), Arc::clone(container));
    cluster_async::spawn(async move {
        let mut seen = Vec::new();
        while container.phase() == ContainerPhase::Running {
            let (names, Some(shared)) = (unchanged_copies(&container), shared.upgrade()) else { return };
            let metadata = |name: &String| std::fs::symlink_metadata(container.record.volumes.join(name).join(DATA).join(FILE_NAME)).ok();
            let current: Vec<_> = names.iter().filter_map(metadata).map(|file| (file.len(), file.ctime(), file.ctime_nsec())).collect();
            if current != seen {
                seen = current;
                check_copies(&container).await;
                shared.notify(container.record.config.task);
            }
            drop(shared);
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    });
}
