//! Files that a bind mount names relative to the compose file. They are on the user's host alone, so they travel with the stack.
//!
//! A file becomes a config. A folder becomes a volume that begins with its files: where all containers only read it, one that lives and dies with
//! its task, so that another content replaces the tasks; else one with a name, which keeps what they write, whatever becomes of the folder.

use cluster_types::{Mount, MountKind, STACK_LABEL, ValueKind, ValueMount, VolumeMount, limits};

use super::{Found, MOST_BYTES, Maker, StackValue};
use crate::model;
use crate::path::{last, relative};

/// What a service has in its file system, as far as it is known.
#[derive(Default)]
pub(super) struct Taken {
    pub(super) mounts: Vec<Mount>,
    pub(super) values: Vec<ValueMount>,
    /// Of the files that travel.
    pub(super) bytes: usize,
}

impl Maker<'_> {
    pub(super) fn travel(&mut self, path: &str, key: &str, mount: &model::Mount, taken: &mut Taken) {
        let name = relative(&self.loaded.folder, &mount.source);
        match self.luggage.look(&mount.source) {
            Ok(Found::File(data, runs)) => self.file(path, &format!("{key}_{name}"), mount, (data, runs), taken),
            Ok(Found::Folder) => self.folder(path, &name, mount, true, taken),
            Ok(Found::Nothing) if makes_folder(mount) => {
                self.note(path, format!("there is no {name}: the containers get an empty folder"));
                self.folder(path, &name, mount, false, taken);
            }
            Ok(Found::Nothing) => self.problem(path, format!("there is no {name}"), "make it, or leave the mount out"),
            Err(why) => self.problem(path, format!("{name} cannot be read: {why}"), ""),
        }
    }

    fn file(&mut self, path: &str, name: &str, mount: &model::Mount, (data, runs): (Vec<u8>, bool), taken: &mut Taken) {
        let source = relative(&self.loaded.folder, &mount.source);
        self.note(path, format!("{source} travels as a config: the containers cannot write it"));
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
                    let help = "mount a volume of the project, and bring the files there with `cluster cp`; or name a folder of the hosts by its whole path";
                    return self.problem(path, format!("{name} cannot travel: {why}"), help);
                }
            }
            self.note(
                path,
                match is_written {
                    true => format!("{name} becomes the volume {volume}, which begins with its files"),
                    false => format!("the files of {name} travel as a config: the containers cannot write them"),
                },
            );
        }
        let labels = [(STACK_LABEL.to_owned(), self.loaded.project.name.clone())].into();
        let kind = MountKind::Volume(VolumeMount { name: volume, no_copy: true, labels, ..VolumeMount::default() });
        taken.mounts.push(Mount { kind, target: mount.target.clone(), read_only: mount.read_only });
    }

    /// A tar is cut where a config ends.
    fn tar(&mut self, name: &str, target: &str, volume: &str, tar: &[u8], taken: &mut Taken) {
        taken.bytes += tar.len();
        for (number, piece) in (1..).zip(tar.chunks(ValueKind::Config.most_bytes())) {
            let suffix = if number == 1 { ".tar".to_owned() } else { format!(".tar.{number}") };
            let name = self.named(name, &suffix);
            taken.values.push(ValueMount { fills: true, ..ValueMount::newest(ValueKind::Config, &name, target) });
            self.pack(name, piece.to_vec(), Some(volume.to_owned()).filter(|volume| !volume.is_empty()));
        }
    }

    /// Several services may take the same files along.
    fn pack(&mut self, name: String, data: Vec<u8>, volume: Option<String>) {
        if self.stack.values.iter().all(|value| value.name != name) {
            let value = StackValue { kind: ValueKind::Config, name, labels: Default::default(), is_template: false, data, volume };
            self.stack.values.push(value);
        }
    }

    /// In compose all services see what one of them writes.
    fn is_written(&self, source: &str) -> bool {
        let mut mounts = self.loaded.project.services.values().flat_map(|service| &service.volumes);
        mounts.any(|mount| mount.kind == "bind" && mount.source == source && !mount.read_only)
    }

    /// The name of what is at a path, in the cluster. Names have 63 characters: of a long one the end says most, and a sum of all tells it from
    /// others.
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
            let help = "mount a folder of the hosts, or build the files into the image";
            self.problem(&format!("{path}.volumes"), format!("its files have more than {} MiB together", MOST_BYTES >> 20), help);
        }
    }
}

/// Docker makes a folder where nothing is, also in the place of a file that was forgotten. Such a container would not start, or worse.
fn makes_folder(mount: &model::Mount) -> bool {
    let name = last(&mount.target);
    let is_file = name.trim_start_matches('.').contains('.') && !name.ends_with(".d");
    !is_file && mount.bind.as_ref().is_some_and(|bind| bind.create_host_path)
}
