//! Converts bind mounts whose source is relative to the Compose file. Those files exist only on the
//! user's machine, so they are uploaded with the stack.
//!
//! Configs carry the content, unless it is so large that it needs an image. The managers choose the
//! volume for each [`Upload`], because only they know where earlier deploys have put its data.

use std::collections::BTreeMap;
use std::path::Path;

use cluster_types::compose::dns_label;
use cluster_types::compose::upload::{object_name, shared_volume_name};
use cluster_types::{FileKind, FileMount, Mount, MountKind, MountOptions, STACK_LABEL, Upload, UploadStorage, VolumeMount};

use super::local_paths::{is_local, within};
use super::{Converter, LocalTree, MAX_UPLOAD_BYTES, StackFile};
use crate::limits::MAX_LOCAL_PATHS;
use crate::model::{self, Service};
use crate::path::{file_name, relative};

/// The mounts, secrets and configs collected for a service so far.
#[derive(Default)]
pub(super) struct ConvertedMounts {
    pub(super) mounts: Vec<Mount>,
    pub(super) values: Vec<FileMount>,
    pub(super) options: BTreeMap<String, MountOptions>,
    pub(super) uploads: BTreeMap<String, Upload>,
    /// The total size of the configs that hold local files.
    bytes: usize,
}

impl Converter<'_> {
    pub(super) fn upload_bind_mount(&mut self, path: &str, key: &str, mount: &model::Mount, converted: &mut ConvertedMounts) {
        let Some(local) = self.paths.get(&mount.source) else {
            let what = format!("the project mounts more than {MAX_LOCAL_PATHS} local paths");
            return self.error(path, what, "mount the directories that contain them instead");
        };
        let source = relative(&self.loaded.directory, &mount.source);
        let tree = match &local.tree {
            Ok(None) if !creates_source(mount) => {
                return self.error(path, format!("the bind mount source {source} does not exist"), "create it, or remove the mount");
            }
            Ok(tree) => tree.as_ref(),
            Err(reason) => return self.error(path, format!("cannot read {source}: {reason}"), ""),
        };
        let mut upload = Upload {
            project: self.loaded.project.name.clone(),
            source,
            digest: tree.map(|tree| tree.digest.clone()).unwrap_or_default(),
            is_file: local.is_file(),
            read_only: mount.read_only,
            storage: local.storage.clone(),
            ..Upload::default()
        };
        if let Some(other) = &local.namesake {
            let what = format!("{} and {other} would both be stored as {}", upload.source, object_name(&upload.project, other, ""));
            self.error(path, what, "rename one of them");
        }
        self.explain_upload(path, mount, &upload);
        if !upload.is_file {
            converted.mounts.push(directory_mount(&upload, &mount.target));
        }
        if let Some(tree) = tree
            && !self.add_configs(key, &upload, tree, &mount.target, converted)
        {
            upload.image = format!("{}-files:{}", dns_label(&upload.project), object_name(&upload.project, &upload.source, ""));
            self.stack.upload_images.insert(upload.image.clone(), mount.source.clone());
        }
        // A small file that nothing can write to is an ordinary config.
        if !upload.is_file || !upload.image.is_empty() || upload.storage != UploadStorage::Private {
            converted.uploads.insert(mount.target.clone(), upload);
        }
    }

    /// Makes the writes to a directory visible through the read-only mounts of the directories
    /// around it, by mounting it there too.
    pub(super) fn mount_writable_subdirectories(&mut self, path: &str, key: &str, service: &Service, converted: &mut ConvertedMounts) {
        let paths = self.paths;
        let is_private = |mount: &&model::Mount| paths.get(&mount.source).is_some_and(|local| local.storage == UploadStorage::Private);
        let writable = || paths.iter().filter(|(_, local)| local.storage == UploadStorage::Shared && local.can_share_with(service));
        for outer in service.volumes.iter().filter(|mount| is_local(mount)).filter(is_private) {
            for (source, subpath) in writable().filter_map(|(source, _)| Some((source, within(&outer.source, source)?))) {
                let target = format!("{}/{subpath}", outer.target.trim_end_matches('/'));
                let covers =
                    |other: &Mount| within(&outer.target, &other.target).is_some() && Path::new(&target).starts_with(&other.target);
                if !converted.mounts.iter().any(covers) {
                    self.upload_bind_mount(path, key, &model::Mount { source: source.clone(), target, ..outer.clone() }, converted);
                }
            }
        }
    }

    /// Adds the configs that hold a file or a directory's archive. Returns false if it is too large.
    fn add_configs(&mut self, key: &str, upload: &Upload, tree: &LocalTree, target: &str, converted: &mut ConvertedMounts) -> bool {
        let (chunk_bytes, room) = (FileKind::Config.max_bytes(), MAX_UPLOAD_BYTES - converted.bytes);
        let Some(data) = tree.data.as_ref().filter(|data| data.len() <= if tree.is_file { room.min(chunk_bytes) } else { room }) else {
            return false;
        };
        converted.bytes += data.len();
        if tree.is_file {
            let config = self.add_config(object_name(&upload.project, &format!("{key}_{}", upload.source), ""), data, target);
            converted.values.push(FileMount { uid: tree.owner.0, gid: tree.owner.1, mode: tree.mode & 0o777, ..config });
            return true;
        }
        for (number, chunk) in (1..).zip(data.chunks(chunk_bytes)) {
            let suffix = if number == 1 { ".tar".to_owned() } else { format!(".tar.{number}") };
            let config = self.add_config(object_name(&upload.project, &upload.source, &suffix), chunk, target);
            converted.values.push(FileMount { fills: true, ..config });
        }
        true
    }

    /// Adds a config, unless another service has already added it, and returns its mount.
    fn add_config(&mut self, name: String, data: &[u8], target: &str) -> FileMount {
        let mount = FileMount::newest(FileKind::Config, &name, target);
        if self.stack.values.iter().all(|value| (value.kind, &value.name) != (FileKind::Config, &name)) {
            let (labels, data) = (BTreeMap::new(), data.to_vec());
            self.stack.values.push(StackFile { kind: FileKind::Config, name, labels, is_template: false, data });
        }
        mount
    }

    /// Tells the user where the files end up, because that differs from a single host.
    fn explain_upload(&mut self, path: &str, mount: &model::Mount, upload: &Upload) {
        let Upload { project, source, .. } = upload;
        let place = match &upload.storage {
            UploadStorage::Private => "each container gets a read-only copy".to_owned(),
            UploadStorage::PerNode => "each node gets a copy, and once a container changes it, the service stays on that node".to_owned(),
            UploadStorage::Shared => {
                format!("it is kept in the volume {}, on one node", shared_volume_name(project, source, upload.is_file))
            }
            UploadStorage::Nested { directory, .. } => format!("it is a part of {directory}, and its services run on the same node"),
        };
        if !upload.digest.is_empty() {
            return self.note(path, format!("{source} is uploaded: {place}"));
        }
        let note = self.loaded.diagnostic(path, format!("{source} does not exist locally, so it starts as an empty directory: {place}"));
        self.stack.notes.push(note.help(looks_like_file(mount).then(|| "if it should be a file, create it and deploy again".to_owned())));
    }
}

fn directory_mount(upload: &Upload, target: &str) -> Mount {
    let is_shared = upload.storage == UploadStorage::Shared || !upload.read_only;
    let name = if is_shared { shared_volume_name(&upload.project, &upload.source, false) } else { String::new() };
    let labels = [(STACK_LABEL.to_owned(), upload.project.clone())].into();
    let kind = MountKind::Volume(VolumeMount { name, no_copy: true, labels, ..VolumeMount::default() });
    Mount { kind, target: target.to_owned(), read_only: upload.read_only, sharing: Default::default() }
}

fn creates_source(mount: &model::Mount) -> bool {
    mount.bind.as_ref().is_some_and(|bind| bind.create_host_path)
}

fn looks_like_file(mount: &model::Mount) -> bool {
    let name = file_name(&mount.target);
    name.trim_start_matches('.').contains('.') && !name.ends_with(".d")
}

/// Returns whether a missing path on a host is created as a directory. Docker always does that. A
/// file is often on only some hosts of a cluster, and a directory must not take its place on the rest.
pub(super) fn creates_directory(mount: &model::Mount) -> bool {
    creates_source(mount) && !looks_like_file(mount)
}
