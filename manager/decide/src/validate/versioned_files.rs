//! Validates secrets and configs: their names, their data and their paths in a container.

use std::collections::BTreeSet;

use cluster_types::bytes::format_bytes;
use cluster_types::{ContainerSpec, FileKind, MountKind, limits};

use super::syntax::{self, Quoted};
use super::{Problems, mounts};
use crate::base::template;

pub(super) fn name(problems: &mut Problems, name: &str) {
    if !syntax::is_file_name(name) {
        let most = limits::MAX_NAME_LENGTH;
        let rule = format!("use 1 to {most} letters, digits, `-`, `_` and `.`, starting and ending with a letter or digit");
        problems.add("name", format!("{} is not a valid name: {rule}", Quoted(name)));
    }
}

pub(super) fn content(problems: &mut Problems, kind: FileKind, is_template: bool, data: &[u8]) {
    let (size, most) = (data.len(), kind.max_bytes());
    // An empty config is allowed, because an application may only need the file to exist. An empty
    // secret is a mistake.
    if data.is_empty() && kind == FileKind::Secret {
        problems.add("data", "must not be empty");
    } else if size > most {
        let (size, most) = (format_bytes(size as u64), format_bytes(most as u64));
        problems.add("data", format!("is {size}, but a {} can be at most {most}", kind.noun()));
    }
    if is_template {
        match std::str::from_utf8(data) {
            Err(_) => problems.add("data", "must be UTF-8 text to be used as a template"),
            Ok(text) => template::problem(text).into_iter().for_each(|problem| problems.add("data", problem)),
        }
    }
}

/// Validates the targets and modes of a container's secrets and configs. Each file needs its own
/// path, where nothing else is mounted. A config that populates a volume must use that volume's
/// path.
pub(super) fn check(problems: &mut Problems, container: &ContainerSpec) {
    let volumes = container.mounts.iter().filter(|mount| matches!(mount.kind, MountKind::Volume(_)));
    let volumes: BTreeSet<&str> = volumes.map(|mount| mount.target.as_str()).collect();
    let mut taken: BTreeSet<Vec<&str>> = container.mounts.iter().map(|mount| mounts::components(&mount.target)).collect();
    for (place, value) in container.values.iter().enumerate() {
        problems.within(&format!("values[{place}]"), |problems| {
            mounts::target(problems, &value.target);
            if value.fills {
                if !volumes.contains(value.target.as_str()) {
                    problems.add("target", format!("no volume is mounted at {} for {value} to populate", Quoted(&value.target)));
                }
            } else if !taken.insert(mounts::components(&value.target)) {
                problems.add("target", format!("{} is already in use: choose another target for {value}", Quoted(&value.target)));
            }
            if value.mode > 0o777 {
                problems.add("mode", "must be from 0 to 777 (octal)");
            }
        });
    }
}
