//! Handles bind mounts whose source is relative to the Compose file. Those files exist only on the
//! user's machine, so they are uploaded with the stack.
//!
//! A file becomes a config. A directory becomes a volume that is initialized with its files. If all
//! containers mount it read-only, the volume is anonymous and belongs to one task, so changing the
//! files replaces the tasks. Otherwise it is a named volume, which keeps the containers' writes
//! even if the local directory changes.

use cluster_types::{Mount, MountKind, STACK_LABEL, ValueKind, ValueMount, VolumeMount, limits};

use super::{Found, MOST_BYTES, Maker, StackValue};
use crate::model;
use crate::path::{last, relative};

/// The mounts, secrets and configs collected for a service so far.
#[derive(Default)]
pub(super) struct Taken {
    pub(super) mounts: Vec<Mount>,
    pub(super) values: Vec<ValueMount>,
    /// The total size of the files to upload.
    pub(super) bytes: usize,
}

impl Maker<'_> {
    pub(super) fn travel(&mut self, path: &str, key: &str, mount: &model::Mount, taken: &mut Taken) {
        let name = relative(&self.loaded.folder, &mount.source);
        match self.luggage.look(&mount.source) {
            Ok(Found::File(data, runs)) => self.file(path, &format!("{key}_{name}"), mount, (data, runs), taken),
            Ok(Found::Folder) => self.folder(path, &name, mount, true, taken),
            Ok(Found::Nothing) if makes_folder(mount) => {
                self.note(
                    path,
                    format!(
                        "{name} does not exist locally: the containers get an empty volume on \
                 their host, and nothing is written to this directory"
                    ),
                );
                self.folder(path, &name, mount, false, taken);
            }
            Ok(Found::Nothing) => {
                self.problem(path, format!("the bind mount source {name} does not exist"), "create it, or remove the mount")
            }
            Err(why) => self.problem(path, format!("cannot read {name}: {why}"), ""),
        }
    }

    fn file(&mut self, path: &str, name: &str, mount: &model::Mount, (data, runs): (Vec<u8>, bool), taken: &mut Taken) {
        let source = relative(&self.loaded.folder, &mount.source);
        self.note(path, format!("{source} is uploaded to the cluster as a config and mounted read-only"));
        self.fits(path, ValueKind::Config, data.len());
        taken.bytes += data.len();
        let name = self.named(name, "");
        let value = ValueMount::newest(ValueKind::Config, &name, &mount.target);
        taken.values.push(ValueMount { mode: if runs { 0o555 } else { value.mode }, ..value });
        self.pack(name, data, None);
    }

    fn folder(&mut self, path: &str, name: &str, mount: &model::Mount, is_there: bool, taken: &mut Taken) {
        let is_written = self.is_written(&mount.source);
        let volume = if is_written { self.named(name, ".folder") } else { String::new() };
        if is_there {
            match self.luggage.pack(&mount.source, !is_written) {
                Ok(tar) => self.tar(name, &mount.target, &volume, &tar, taken),
                Err(why) => {
                    let help = "mount a named volume and copy the files into it with `cluster cp`, or \
                     mount a directory on the hosts by its absolute path";
                    return self.problem(path, format!("cannot upload {name}: {why}"), help);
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
    fn tar(&mut self, name: &str, target: &str, volume: &str, tar: &[u8], taken: &mut Taken) {
        taken.bytes += tar.len();
        for (number, piece) in (1..).zip(tar.chunks(ValueKind::Config.most_bytes())) {
            let suffix = if number == 1 { ".tar".to_owned() } else { format!(".tar.{number}") };
            let name = self.named(name, &suffix);
            taken.values.push(ValueMount { fills: true, ..ValueMount::newest(ValueKind::Config, &name, target) });
            self.pack(name, piece.to_vec(), Some(volume.to_owned()).filter(|volume| !volume.is_empty()));
        }
    }

    /// Adds a config, unless another service has already added the same one.
    fn pack(&mut self, name: String, data: Vec<u8>, volume: Option<String>) {
        if self.stack.values.iter().all(|value| value.name != name) {
            let value = StackValue { kind: ValueKind::Config, name, labels: Default::default(), is_template: false, data, volume };
            self.stack.values.push(value);
        }
    }

    /// Returns whether any service mounts `source` writable. In Compose, all services see those
    /// writes.
    fn is_written(&self, source: &str) -> bool {
        let mut mounts = self.loaded.project.services.values().flat_map(|service| &service.volumes);
        mounts.any(|mount| mount.kind == "bind" && mount.source == source && !mount.read_only)
    }

    /// Derives the name of a cluster object from a path. Names are limited to 63 characters, so a
    /// longer one is replaced by a hash of the whole name followed by its end, which is the most
    /// informative part.
    fn named(&self, path: &str, suffix: &str) -> String {
        let plain = |c: char| if c.is_ascii_alphanumeric() || "-_.".contains(c) { c } else { '_' };
        let whole: String = format!("{}_{path}", self.loaded.project.name).chars().map(plain).collect();
        let name = format!("{}{suffix}", whole.trim_matches(['-', '_', '.']));
        if name.len() <= limits::NAME_CHARACTERS {
            return name;
        }
        let sum = name.bytes().fold(0xcbf2_9ce4_8422_2325_u64, |sum, byte| (sum ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3));
        let end: String = name.chars().skip(name.len() - 46).collect();
        format!("{sum:016x}{}", end.trim_start_matches(['-', '_', '.']))
    }

    pub(super) fn bounded(&mut self, path: &str, taken: &Taken) {
        if taken.bytes > MOST_BYTES {
            let help = "mount a directory that exists on the hosts, or build the files into the image";
            self.problem(
                &format!("{path}.volumes"),
                format!("the local files that this service mounts exceed {} MiB in total", MOST_BYTES >> 20),
                help,
            );
        }
    }
}

/// Returns whether a missing source should become an empty directory. Docker always creates one,
/// even in place of a forgotten file, which breaks the container; so a target that looks like a
/// file is excluded.
fn makes_folder(mount: &model::Mount) -> bool {
    let name = last(&mount.target);
    let is_file = name.trim_start_matches('.').contains('.') && !name.ends_with(".d");
    !is_file && mount.bind.as_ref().is_some_and(|bind| bind.create_host_path)
}
