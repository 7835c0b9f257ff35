//! Handles bind mounts whose source is relative to the Compose file. Those files exist only on the
//! user's machine, so they are uploaded with the stack.
//!
//! A file becomes a config. A directory becomes a volume that is initialized with the directory's
//! files. If all containers mount the directory read-only, each task gets its own anonymous volume,
//! and changing the local files replaces the tasks. Otherwise the directory becomes a named volume,
//! which keeps the containers' writes even if the local files change.

use std::collections::BTreeMap;

use cluster_types::{FileKind, FileMount, Mount, MountKind, MountOptions, STACK_LABEL, VolumeMount, limits};

use super::{Converter, LocalEntry, MAX_UPLOAD_BYTES, StackFile};
use crate::model;
use crate::path::{file_name, relative};

/// The mounts, secrets and configs collected for a service so far.
#[derive(Default)]
pub(super) struct ConvertedMounts {
    pub(super) mounts: Vec<Mount>,
    pub(super) values: Vec<FileMount>,
    pub(super) options: BTreeMap<String, MountOptions>,
    /// The total size of the files to upload.
    pub(super) bytes: usize,
}

impl Converter<'_> {
    pub(super) fn upload_bind_mount(&mut self, path: &str, key: &str, mount: &model::Mount, taken: &mut ConvertedMounts) {
        let name = relative(&self.loaded.directory, &mount.source);
        match self.luggage.read_entry(&mount.source) {
            Ok(LocalEntry::File(data, runs)) => self.upload_file(path, &format!("{key}_{name}"), mount, (data, runs), taken),
            Ok(LocalEntry::Directory) => self.upload_directory(path, &name, mount, true, taken),
            Ok(LocalEntry::Missing) if creates_directory(mount) => {
                self.note(
                    path,
                    format!(
                        "{name} does not exist locally: the containers get an empty volume on \
                 their host, and nothing is written to the local path"
                    ),
                );
                self.upload_directory(path, &name, mount, false, taken);
            }
            Ok(LocalEntry::Missing) => {
                self.error(path, format!("the bind mount source {name} does not exist"), "create it, or remove the mount")
            }
            Err(why) => self.error(path, format!("cannot read {name}: {why}"), ""),
        }
    }

    fn upload_file(&mut self, path: &str, name: &str, mount: &model::Mount, (data, runs): (Vec<u8>, bool), taken: &mut ConvertedMounts) {
        let source = relative(&self.loaded.directory, &mount.source);
        self.note(path, format!("{source} is uploaded to the cluster as a config and mounted read-only"));
        self.check_size(path, FileKind::Config, data.len());
        taken.bytes += data.len();
        let name = self.object_name(name, "");
        let value = FileMount::newest(FileKind::Config, &name, &mount.target);
        taken.values.push(FileMount { mode: if runs { 0o555 } else { value.mode }, ..value });
        self.add_config(name, data, None);
    }

    fn upload_directory(&mut self, path: &str, name: &str, mount: &model::Mount, is_there: bool, taken: &mut ConvertedMounts) {
        let is_written = self.is_mounted_writable(&mount.source);
        let volume = if is_written { self.object_name(name, ".folder") } else { String::new() };
        if is_there {
            match self.luggage.tar_directory(&mount.source, !is_written) {
                Ok(tar) => self.add_tar_configs(name, &mount.target, &volume, &tar, taken),
                Err(why) => {
                    let help = "mount a named volume and copy the files into it with `cluster cp`, or \
                     mount a directory on the hosts by its absolute path";
                    return self.error(path, format!("cannot upload {name}: {why}"), help);
                }
            }
            self.note(
                path,
                match is_written {
                    true => format!("{name} becomes the volume {volume}, which is initialized with the directory's files"),
                    false => format!("the files in {name} are uploaded to the cluster as a config and mounted read-only"),
                },
            );
        }
        let labels = [(STACK_LABEL.to_owned(), self.loaded.project.name.clone())].into();
        let kind = MountKind::Volume(VolumeMount { name: volume, no_copy: true, labels, ..VolumeMount::default() });
        taken.mounts.push(Mount { kind, target: mount.target.clone(), read_only: mount.read_only });
    }

    /// Splits a tar archive into configs of at most the maximum config size.
    fn add_tar_configs(&mut self, name: &str, target: &str, volume: &str, tar: &[u8], taken: &mut ConvertedMounts) {
        taken.bytes += tar.len();
        for (number, piece) in (1..).zip(tar.chunks(FileKind::Config.max_bytes())) {
            let suffix = if number == 1 { ".tar".to_owned() } else { format!(".tar.{number}") };
            let name = self.object_name(name, &suffix);
            taken.values.push(FileMount { fills: true, ..FileMount::newest(FileKind::Config, &name, target) });
            self.add_config(name, piece.to_vec(), Some(volume.to_owned()).filter(|volume| !volume.is_empty()));
        }
    }

    /// Adds a config, unless another service has already added the same one.
    fn add_config(&mut self, name: String, data: Vec<u8>, volume: Option<String>) {
        if self.stack.values.iter().all(|value| value.name != name) {
            let value = StackFile { kind: FileKind::Config, name, labels: Default::default(), is_template: false, data, volume };
            self.stack.values.push(value);
        }
    }

    /// Returns whether any service mounts `source` writable. With Docker Compose, those writes
    /// would be visible to every service that mounts the same directory.
    fn is_mounted_writable(&self, source: &str) -> bool {
        let mut mounts = self.loaded.project.services.values().flat_map(|service| &service.volumes);
        mounts.any(|mount| mount.kind == "bind" && mount.source == source && !mount.read_only)
    }

    /// Derives the name of a cluster object from a path. Names are limited to 63 characters. A
    /// longer name is shortened to a hash of the whole name plus the name's last characters, which
    /// are the most informative part.
    fn object_name(&self, path: &str, suffix: &str) -> String {
        let plain = |c: char| if c.is_ascii_alphanumeric() || "-_.".contains(c) { c } else { '_' };
        let whole: String = format!("{}_{path}", self.loaded.project.name).chars().map(plain).collect();
        let name = format!("{}{suffix}", whole.trim_matches(['-', '_', '.']));
        if name.len() <= limits::MAX_NAME_LENGTH {
            return name;
        }
        let sum = name.bytes().fold(0xcbf2_9ce4_8422_2325_u64, |sum, byte| (sum ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3));
        let end: String = name.chars().skip(name.len() - 46).collect();
        format!("{sum:016x}{}", end.trim_start_matches(['-', '_', '.']))
    }

    pub(super) fn check_upload_size(&mut self, path: &str, taken: &ConvertedMounts) {
        if taken.bytes > MAX_UPLOAD_BYTES {
            let help = "mount a directory that exists on the hosts, or build the files into the image";
            self.error(
                &format!("{path}.volumes"),
                format!("the local files that this service mounts exceed {} MiB in total", MAX_UPLOAD_BYTES >> 20),
                help,
            );
        }
    }
}

/// Returns whether a missing bind mount source should be treated as an empty directory. Docker
/// always creates a directory, which breaks the container if the user actually forgot a file. To
/// avoid that, this returns false if the target looks like a file name.
pub(super) fn creates_directory(mount: &model::Mount) -> bool {
    let name = file_name(&mount.target);
    let is_file = name.trim_start_matches('.').contains('.') && !name.ends_with(".d");
    !is_file && mount.bind.as_ref().is_some_and(|bind| bind.create_host_path)
}
