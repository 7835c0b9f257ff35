//! Validates the settings that only containers from Compose files have.

use cluster_types::compose::{is_resolvable_name, is_tmpfs_option};
use cluster_types::{ComposeOptions, MountOptions, TaskSpec};

use super::Problems;
use super::syntax::{self, Quoted};

pub(super) fn check(problems: &mut Problems, task: &TaskSpec, options: &ComposeOptions) {
    if options.container_prefix.len() > 253 {
        problems.add("container_prefix", "must be at most 253 characters");
    }
    for name in options.links.iter().flat_map(|(alias, target)| [alias, target]).filter(|name| !is_resolvable_name(name)) {
        problems.add("links", format!("{} is not a valid DNS name", Quoted(name)));
    }
    if !options.cpuset.chars().all(|c| c.is_ascii_digit() || "-,".contains(c)) {
        problems.add("cpuset", format!("{} is not a valid list of CPUs: use a list such as 0-2,5", Quoted(&options.cpuset)));
    }
    let limit = u64::try_from(options.memory_and_swap).unwrap_or_default();
    if options.memory_and_swap < -1 || (1..task.limits.memory).contains(&limit) {
        problems.add("memory_and_swap", "must be at least the memory limit, or -1 for unlimited swap");
    }
    if !(-1000..=1000).contains(&options.oom_score) {
        problems.add("oom_score", format!("{} is out of range: must be from -1000 to 1000", options.oom_score));
    }
    for (key, rule) in options.cgroup.problems() {
        problems.add(key, rule);
    }
    for (target, options) in &options.mounts {
        problems.within(&format!("mounts[{}]", Quoted(target)), |problems| mount(problems, options));
    }
}

fn mount(problems: &mut Problems, MountOptions { subpath, tmpfs, creates_source: _ }: &MountOptions) {
    if subpath.starts_with('/') || subpath.split('/').any(|part| part == "..") || syntax::has_nul(subpath) {
        problems.add("subpath", format!("{} must be a relative path without `..`", Quoted(subpath)));
    }
    for option in tmpfs.iter().filter(|option| !is_tmpfs_option(option)) {
        problems
            .add("tmpfs", format!("{} is not a supported option: use a mount flag such as exec, or uid, gid or nr_inodes", Quoted(option)));
    }
}
