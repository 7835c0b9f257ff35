//! Decides how each local path that the project mounts is stored. With Docker, all mounts of a path
//! and of the paths around it show the same files, so the decision considers all services.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use cluster_types::UploadStorage;
use cluster_types::compose::upload::object_name;

use super::{LocalFiles, LocalTree, docker};
use crate::limits::MAX_LOCAL_PATHS;
use crate::model::{Mount, Service};
use crate::path::relative;

/// The mounted local paths, by absolute path.
pub(super) type LocalPaths = BTreeMap<String, LocalPath>;

/// A local path that at least one service mounts.
pub(super) struct LocalPath {
    /// Its content, or `None` if it does not exist.
    pub(super) tree: Result<Option<LocalTree>, String>,
    pub(super) storage: UploadStorage,
    /// The services that mount it writable.
    writers: BTreeSet<Placement>,
    /// Another path that would share its configs and volumes, as `a/b` does with `a_b`.
    pub(super) namesake: Option<String>,
}

/// What restricts the nodes of a service.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Placement {
    is_global: bool,
    constraints: Vec<String>,
}

/// The mounts of one path, each with the key of its service.
type Users<'a> = Vec<(&'a String, &'a Service, &'a Mount)>;

impl LocalPath {
    pub(super) fn is_file(&self) -> bool {
        self.tree.as_ref().is_ok_and(|tree| tree.as_ref().is_some_and(|tree| tree.is_file))
    }

    /// Returns whether this is a writable directory whose volume `service` can use too.
    pub(super) fn can_share_with(&self, service: &Service) -> bool {
        let other = Placement::of(service);
        !self.is_file() && !self.writers.is_empty() && self.writers.iter().all(|writer| writer.can_meet(&other))
    }
}

impl Placement {
    fn of(service: &Service) -> Self {
        let deploy = service.deploy.as_ref();
        let constraints = deploy.map(|deploy| deploy.placement.constraints.clone()).unwrap_or_default();
        Self { is_global: deploy.is_some_and(|deploy| deploy.mode.starts_with("global")), constraints }
    }

    /// Returns whether two services are sure to find a node in common.
    fn can_meet(&self, other: &Self) -> bool {
        self == other || !self.is_global && !other.is_global && (self.constraints.is_empty() || other.constraints.is_empty())
    }
}

/// Returns whether a mount refers to a path on the user's machine.
pub(super) fn is_local(mount: &Mount) -> bool {
    mount.kind == "bind" && mount.is_relative && !docker::is_socket(mount)
}

/// Returns the path of `inner` within `outer`, if it is strictly inside.
pub(super) fn within<'a>(outer: &str, inner: &'a str) -> Option<&'a str> {
    Path::new(inner).strip_prefix(outer).ok()?.to_str().filter(|rest| !rest.is_empty())
}

/// Reads each local path once, and decides where it is stored. `directory` is the project's. Paths
/// beyond the limit are left out.
pub(super) fn read<'a>(
    project: &str,
    services: impl Iterator<Item = (&'a String, &'a Service)>,
    directory: &str,
    files: &dyn LocalFiles,
) -> LocalPaths {
    let mut users: BTreeMap<&String, Users<'_>> = BTreeMap::new();
    for (key, service) in services {
        for mount in service.volumes.iter().filter(|mount| is_local(mount)) {
            users.entry(&mount.source).or_default().push((key, service, mount));
        }
    }
    let (mut paths, mut names) = (LocalPaths::new(), BTreeMap::new());
    // A directory sorts before the paths inside it, and the outermost one comes first.
    for (source, users) in users.into_iter().take(MAX_LOCAL_PATHS) {
        let tree = files.read_tree(source);
        let is_home =
            |path: &LocalPath| path.storage == UploadStorage::Shared && users.iter().all(|(_, service, _)| path.can_share_with(service));
        let home = paths.iter().find_map(|(outer, path)| Some((outer, within(outer, source).filter(|_| is_home(path))?)));
        let storage = match home {
            Some((outer, subpath)) => UploadStorage::Nested { directory: relative(directory, outer), subpath: subpath.to_owned() },
            None => own_storage(tree.as_ref().ok().and_then(Option::as_ref), &users),
        };
        let writers = users.iter().filter(|(.., mount)| !mount.read_only).map(|(_, service, _)| Placement::of(service)).collect();
        let (path, name) = (LocalPath { tree, storage, writers, namesake: None }, relative(directory, source));
        let namesake = names.insert((object_name(project, &name, ""), path.is_file()), name);
        paths.insert(source.clone(), LocalPath { namesake, ..path });
    }
    paths
}

/// Most files without `:ro` are configuration that nothing writes to, and they must not tie their
/// services to one node. A file is shared from the start only if it looks like a channel between
/// services: it is empty, or only some of them may write to it.
fn own_storage(tree: Option<&LocalTree>, users: &Users<'_>) -> UploadStorage {
    let readers = users.iter().filter(|(.., mount)| mount.read_only).count();
    let can_meet = |(key, service, _): &(&String, &Service, &Mount)| {
        users.iter().any(|(other, ..)| other != key) && users.iter().all(|(_, other, _)| Placement::of(other) == Placement::of(service))
    };
    match tree.filter(|tree| tree.is_file) {
        _ if readers == users.len() => UploadStorage::Private,
        Some(file) if users.first().is_some_and(can_meet) && (readers > 0 || file.data.as_ref().is_some_and(Vec::is_empty)) => {
            UploadStorage::Shared
        }
        Some(_) => UploadStorage::PerNode,
        None => UploadStorage::Shared,
    }
}
