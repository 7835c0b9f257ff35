//! Computes the cgroup of a container that names its own parent.
//!
//! Where systemd owns the cgroup tree, the parent is a slice, and the container gets a scope in it.
//! Elsewhere the parent is a path from the root. As in Docker, a missing parent is created and is
//! never removed. The container's record holds the path, so recovery and removal need no search.

use std::path::Path;

use super::scope;

/// The cgroup of a container inside a scope of its own. Other containers' cgroups end with an ID.
const IN_OWN_SCOPE: &str = "/container";

/// systemd puts `_` before a cgroup name that could be mistaken for a file of one of these.
const ESCAPED_NAMES: [&str; 9] = ["blkio", "cgroup", "cpu", "cpuacct", "cpuset", "devices", "io", "memory", "pids"];

/// Returns the cgroup of the container `name` below `parent`, or `None` if `parent` is empty.
/// `own` is the node's cgroup outside the systemd scope.
///
/// # Errors
/// Fails if the host cannot use the parent.
pub(crate) fn container_group(parent: &str, own: &str, name: &str, uses_systemd: bool) -> Result<Option<String>, String> {
    if parent.is_empty() {
        return Ok(None);
    }
    if uses_systemd {
        let slice = slice_path(parent).ok_or_else(|| {
            format!("cannot use the parent cgroup `{parent}`: systemd manages this host's cgroups, so name a slice such as batch.slice")
        })?;
        return Ok(Some(format!("{slice}{own}-{name}.scope{IN_OWN_SCOPE}")));
    }
    let path: String = parent.split('/').filter(|part| !["", "."].contains(part)).flat_map(|part| ["/", part]).collect();
    // Recovery kills the cgroups below the node's own that it does not know.
    if Path::new(&path).starts_with(own) || scope::contains(&path) || path.split('/').any(|part| part == "..") {
        return Err(format!("cannot use the parent cgroup `{parent}`: choose a path without `..` that is outside the node's own cgroup"));
    }
    Ok(Some(format!("{path}{own}-{name}")))
}

/// Returns the cgroup of a slice, in whose name each dash adds a level: `a-b.slice` is in `a.slice`.
fn slice_path(slice: &str) -> Option<String> {
    let name = slice.strip_suffix(".slice")?;
    if name == "-" {
        return Some(String::new());
    }
    let is_valid = name.split('-').all(|part| !part.is_empty() && part.chars().all(|c| c.is_ascii_alphanumeric() || "_.:".contains(c)));
    let level = |end: usize| {
        let level = &name[..end];
        format!("/{}{level}.slice", if level.starts_with(['_', '.']) || ESCAPED_NAMES.contains(&level) { "_" } else { "" })
    };
    is_valid.then(|| name.match_indices('-').map(|(end, _)| end).chain([name.len()]).map(level).collect())
}

/// Returns the cgroup of the scope that holds only this container, if it has one.
pub(super) fn own_scope(group: &str) -> Option<&str> {
    group.strip_suffix(IN_OWN_SCOPE)
}

/// Returns the names of the slice and of the scope that a scope's cgroup stands for.
pub(super) fn units(scope: &str) -> (&str, &str) {
    let mut names = scope.rsplit('/').filter(|name| !name.is_empty()).map(|name| name.strip_prefix('_').unwrap_or(name));
    let unit = names.next().unwrap_or_default();
    (names.next().unwrap_or("-.slice"), unit)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn group(parent: &str, uses_systemd: bool) -> Result<Option<String>, String> {
        container_group(parent, "/cluster-a", "web-1", uses_systemd)
    }

    #[test]
    fn without_systemd_the_parent_is_a_path_outside_the_nodes_cgroup() {
        assert_eq!(group("", false), Ok(None));
        for (parent, path) in [("/x/y", "/x/y"), ("x//./y/", "/x/y"), ("/", ""), ("/cluster-ab", "/cluster-ab"), ("x.slice", "/x.slice")] {
            let found = group(parent, false).unwrap().unwrap();
            assert_eq!((own_scope(&found), &found), (None, &format!("{path}/cluster-a-web-1")));
        }
        for parent in ["cluster-a", "/cluster-a/x", "/x/../..", scope::CGROUP] {
            assert!(group(parent, false).is_err(), "{parent}");
        }
    }

    #[test]
    fn with_systemd_the_parent_is_a_slice_in_which_the_container_has_a_scope() {
        for (slice, path) in [("x.slice", "/x.slice"), ("x-y.slice", "/x.slice/x-y.slice"), ("-.slice", ""), ("io.slice", "/_io.slice")] {
            let found = group(slice, true).unwrap().unwrap();
            assert_eq!(found, format!("{path}/cluster-a-web-1.scope/container"));
            assert_eq!(own_scope(&found).map(units), Some((slice, "cluster-a-web-1.scope")));
        }
        assert_eq!(units(scope::CGROUP), ("system.slice", "cluster-containers.scope"));
        for parent in ["/x", "/x.slice", ".slice", "x--y.slice", "x-.slice", "$(x).slice"] {
            assert!(group(parent, true).unwrap_err().contains("name a slice"), "{parent}");
        }
    }
}
