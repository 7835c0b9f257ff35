//! Finds the files that containers have written outside their volumes. New containers do not have them.

use std::collections::BTreeSet;
use std::path::Path;

use cluster_types::{FileKind, FileMount};
use serde_json::Value;

use super::draft::{Planner, Subject};
use super::{Layer, ValueCopy};
use crate::json::{container_name, items, text};

/// The paths whose content is not meant to last, or is Docker's own.
const TEMPORARY: [&str; 12] = [
    "/tmp",
    "/run",
    "/var/run",
    "/var/tmp",
    "/var/cache",
    "/var/lock",
    "/var/lib/nginx",
    "/dev",
    "/proc",
    "/sys",
    "/sbin/docker-init",
    "/usr/sbin/docker-init",
];
const CACHE_DIRECTORIES: [&str; 2] = ["__pycache__", ".cache"];
const SECRETS_DIRECTORY: &str = "/run/secrets/";
/// The number of paths that are named for one container.
const MAX_NAMED_PATHS: usize = 5;
/// The kind of a change that has removed a file.
const DELETED: u64 = 2;

impl Planner<'_> {
    pub(super) fn add_layers(&mut self, subject: &mut Subject<'_>) {
        let mut secrets = BTreeSet::new();
        for (host, container) in subject.member.running().filter(|_| !subject.is_replaced) {
            let (id, name) = (text(&container["Id"]), container_name(container));
            let changes = host.insides.get(id).map_or(&Value::Null, |(changes, _)| changes);
            if let Some(error) = changes.as_str() {
                self.draft.losses.push(format!("{name} on {}: unknown, because {error}", host.name));
            }
            let paths = written_paths(subject, container, changes);
            let lasting = Vec::from_iter(paths.iter().copied().filter(|path| !is_temporary(Path::new(path))));
            if let Some(recorded) = self.draft.plan.containers.iter_mut().find(|recorded| recorded.id == id) {
                let files = paths.iter().filter_map(|path| path.strip_prefix(SECRETS_DIRECTORY));
                secrets.extend(files.clone());
                recorded.secrets = files.map(|file| (format!("{SECRETS_DIRECTORY}{file}"), String::new())).collect();
                recorded.has_files = !lasting.is_empty();
            }
            if lasting.is_empty() {
                continue;
            }
            let rest = lasting.len().checked_sub(MAX_NAMED_PATHS + 1).map(|more| format!(" and {} more", more + 1)).unwrap_or_default();
            let kept = if subject.member.service.is_some() {
                let image = format!("cluster-adopt/{}:{id:.12}", cluster_compose::stack::service_name(&subject.unit.stack(), subject.key));
                self.draft.plan.layers.push(Layer { node: host.node, container: id.to_owned(), image: image.clone() });
                format!("the image {image}")
            } else {
                "the stopped container".to_owned()
            };
            let named = lasting[..lasting.len().min(MAX_NAMED_PATHS)].join(", ");
            self.draft.losses.push(format!("{name} on {}: {named}{rest} (Docker keeps them in {kept} until the finish)", host.name));
        }
        // Compose copies the secrets that come from variables into the container.
        for file in secrets {
            let (name, path) =
                (format!("{}_{}_{}", subject.unit.stack(), subject.key, file.replace('/', "_")), format!("{SECRETS_DIRECTORY}{file}"));
            let mount = FileMount::newest(FileKind::Secret, &name, &path);
            let mounted = subject.source().map(|source| (source, path));
            self.add_value(subject, &mount, ValueCopy { kind: FileKind::Secret, name, id: String::new(), mounted, image: String::new() });
        }
    }
}

/// Returns the changed paths that have no changed path below them, and that were not created as mount points.
fn written_paths<'c>(subject: &Subject<'_>, container: &Value, changes: &'c Value) -> Vec<&'c str> {
    let all = || items(changes).iter().map(|change| (text(&change["Path"]), change["Kind"] == DELETED));
    let parents = BTreeSet::from_iter(all().filter_map(|(path, _)| Path::new(path).parent()));
    let template = subject.member.service.map_or(&Value::Null, |service| &service["Spec"]["TaskTemplate"]["ContainerSpec"]);
    let files =
        ["Secrets", "Configs"].into_iter().flat_map(|list| items(&template[list])).map(|reference| text(&reference["File"]["Name"]));
    let mounts = items(&container["Mounts"]).iter().map(|mount| text(&mount["Destination"]));
    let in_memory = crate::json::entries(&container["HostConfig"]["Tmpfs"]).map(|(target, _)| target.as_str());
    let created = mounts.chain(files).chain(in_memory).chain([text(&container["Config"]["WorkingDir"])]);
    let created = Vec::from_iter(created.map(|target| Path::new("/").join(target)));
    let is_written = |path: &Path| !parents.contains(path) && created.iter().all(|target| !target.starts_with(path));
    let mut paths = Vec::from_iter(all().filter(|(path, is_deleted)| !is_deleted && is_written(Path::new(path))).map(|(path, _)| path));
    paths.sort_unstable();
    paths
}

fn is_temporary(path: &Path) -> bool {
    TEMPORARY.iter().any(|directory| path.starts_with(directory))
        || path.iter().any(|name| CACHE_DIRECTORIES.iter().any(|cache| name == *cache))
}
