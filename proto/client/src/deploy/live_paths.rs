//! Refuses to replace a file or a directory that a service can write to on its host with an upload of the same path.
//! This happens when a project's own file is deployed after the project was adopted from Docker.

use std::collections::BTreeMap;
use std::path::Path;

use cluster_compose::stack::Stack;
use cluster_types::adoption::PLACEMENT_LABEL;
use cluster_types::{Mount, MountKind, ServiceSpec, Upload, UploadStorage};

use crate::{Failure, ServiceView};

pub(super) fn check(stack: &Stack, deployed: &BTreeMap<String, ServiceView>) -> Result<(), Failure> {
    let specs = || stack.services.iter().map(|service| &service.spec);
    let is_adopted = |spec: &&ServiceSpec| deployed.get(&spec.name).is_some_and(|view| view.spec().labels.contains_key(PLACEMENT_LABEL));
    let written = Vec::from_iter(specs().filter(is_adopted).flat_map(|spec| &spec.task.container.mounts).filter(|mount| !mount.read_only));
    for spec in specs() {
        let old = deployed.get(&spec.name).map(|view| &view.spec().task.container.mounts[..]);
        for (target, upload) in spec.task.container.uploads() {
            if let Some(path) = live_path(old, &written, target, upload) {
                return Err(refusal(&spec.name, path, &upload.source));
            }
        }
    }
    Ok(())
}

/// Returns the writable path of which an upload would be a copy. `old` has the mounts of its service unless that is new,
/// and `written` has the mounts that the adopted services can write to after the deploy.
fn live_path<'m>(old: Option<&'m [Mount]>, written: &[&'m Mount], target: &str, upload: &Upload) -> Option<&'m str> {
    let relative = upload.source.trim_start_matches("./").trim_start_matches("../");
    let is_writable = upload.storage != UploadStorage::Private;
    let mut written = written.iter().filter_map(|mount| bind_source(mount));
    let path = match old {
        Some(old) => {
            let mount = old.iter().find(|mount| mount.target == target)?;
            let path = bind_source(mount).filter(|path| relative == "." || Path::new(path).ends_with(relative))?;
            (is_writable && !mount.read_only || written.any(|other| other == path)).then_some(path)
        }
        None => written.find(|path| is_writable && Path::new(path).ends_with(relative)),
    };
    path.filter(|_| upload.overwrite_ms == 0)
}

fn bind_source(mount: &Mount) -> Option<&str> {
    let MountKind::Bind { source } = &mount.kind else { return None };
    Some(source)
}

fn refusal(service: &str, path: &str, source: &str) -> Failure {
    Failure::new("E0420", format!("the stack can write to {path} on its host, and {service} would get a copy of {source} instead"))
        .cause("a copy of files in use can be corrupt, and lacks all later writes")
        .fix(format!("to keep the data, mount it by its absolute path: {path}"))
        .fix("if no container needs to change it, mount it read-only in all services")
        .fix(format!("to use a copy, stop the service, and then deploy with: --overwrite {source}"))
        .note("Nothing was changed.")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reader_or_a_new_service_gets_no_copy_of_what_another_service_writes() {
        let kind = MountKind::Bind { source: "/srv/shop/data".to_owned() };
        let writer = Mount { kind, target: "/data".to_owned(), read_only: false, sharing: Default::default() };
        let reader = [Mount { read_only: true, ..writer.clone() }];
        for (old, storage) in [(Some(&reader[..]), UploadStorage::Private), (None, UploadStorage::Shared)] {
            let upload = |source: &str| Upload { source: source.to_owned(), storage: storage.clone(), ..Upload::default() };
            assert_eq!(live_path(old, &[&writer], "/data", &upload("./data")), Some("/srv/shop/data"));
            assert_eq!(live_path(old, &[&writer], "/data", &upload("./other")), None);
            assert_eq!(live_path(old, &[], "/data", &upload("./data")), None);
        }
    }
}
