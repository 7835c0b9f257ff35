//! Validates mounts: paths must be absolute and free of `..`, and must not cover the runtime's own
//! mounts.

use std::collections::BTreeSet;

use cluster_types::{Mount, MountKind, Propagation};

use super::syntax::{self, Quoted};
use super::{Problems, volumes};
use crate::base::template;

/// Top-level directories that cannot contain a mount target. The runtime mounts them and masks some
/// of their paths, and another mount inside them could undo that masking.
const KERNEL_MOUNTS: [&str; 2] = ["proc", "sys"];
/// The longest path that the kernel accepts.
const MAX_PATH_BYTES: usize = 4_095;

pub(super) fn check(problems: &mut Problems, mounts: &[Mount]) {
    let mut targets = BTreeSet::new();
    for (place, mount) in mounts.iter().enumerate() {
        problems.within(&format!("mounts[{place}]"), |problems| {
            source(problems, &mount.kind);
            if mount.sharing.propagation != Propagation::Private && !matches!(mount.kind, MountKind::Bind { .. }) {
                problems.add("sharing", "only a bind mount can have a propagation: remove that option");
            }
            if !mount.may_cover_kernel_path() {
                target(problems, &mount.target);
            }
            if !targets.insert(components(&mount.target)) {
                problems.add("target", format!("{} is already the target of another mount", Quoted(&mount.target)));
            }
        });
    }
}

fn source(problems: &mut Problems, kind: &MountKind) {
    match kind {
        MountKind::Bind { source } => {
            if let Some(problem) = template::problem(source) {
                problems.add("source", problem);
            } else if let Err(reason) = check_path(source) {
                problems.add("source", format!("{} {reason}", Quoted(source)));
            }
        }
        MountKind::Volume(volume) => volumes::mount(problems, volume),
        MountKind::Tmpfs { size, mode } => {
            if *size == Some(0) {
                problems.add("size", "must be greater than 0: omit it to use half of the host's memory");
            }
            if mode.is_some_and(|mode| mode > 0o7777) {
                problems.add("mode", "must be from 0 to 7777 (octal)");
            }
        }
    }
}

/// Validates a mount target.
pub(super) fn target(problems: &mut Problems, target: &str) {
    let components = components(target);
    if let Err(reason) = check_path(target) {
        problems.add("target", format!("{} {reason}", Quoted(target)));
    } else if components.is_empty() {
        problems.add("target", "cannot be `/`, which is the container's root file system");
    } else if components == ["dev"] {
        problems.add("target", "cannot be `/dev`, which holds the container's devices: use a bind mount, or a path such as /dev/shm");
    } else if KERNEL_MOUNTS.contains(&components[0]) {
        problems
            .add("target", format!("{} is not allowed: only bind mounts can cover /sys and files such as /proc/meminfo", Quoted(target)));
    }
}

/// Checks that a path is absolute, has no `..` or NUL, and is not too long.
pub(super) fn check_path(path: &str) -> Result<(), &'static str> {
    if !path.starts_with('/') {
        return Err("is not an absolute path: it must start with /");
    }
    if path.split('/').any(|part| part == "..") {
        return Err("must not contain `..`");
    }
    if syntax::has_nul(path) {
        return Err("must not contain a NUL character");
    }
    if path.len() > MAX_PATH_BYTES { Err("exceeds the maximum path length") } else { Ok(()) }
}

/// Returns a path's components, without empty and `.` components.
pub(super) fn components(path: &str) -> Vec<&str> {
    path.split('/').filter(|part| !part.is_empty() && *part != ".").collect()
}
