//! Refuses to replace a file or a directory that a service can write to on its host with an upload of the same path.
//! This happens when a project's own file is deployed after the project was adopted from Docker.

use std::collections::BTreeMap;
use std::path::Path;

use cluster_compose::stack::Stack;
use cluster_types::{Mount, MountKind, Upload, UploadStorage};

use crate::{Failure, ServiceView};

pub(super) fn check(stack: &Stack, deployed: &BTreeMap<String, ServiceView>) -> Result<(), Failure> {
    let specs = || stack.services.iter().map(|service| &service.spec);
    let written = Vec::from_iter(specs().flat_map(|spec| &spec.task.container.mounts).filter(|mount| !mount.read_only));
    for spec in specs() {
        let old = deployed.get(&spec.name).map_or(&[][..], |view| &view.spec().task.container.mounts);
        for (target, upload) in spec.task.container.uploads() {
            if let Some(path) = live_path(old, &written, target, upload) {
                return Err(refusal(&spec.name, path, &upload.source));
            }
        }
    }
    Ok(())
}

/// Returns the writable path of which an upload would be a copy. `old` has the deployed mounts of its service, and `written`
/// has the mounts that the stack can write to after the deploy.
fn live_path<'m>(old: &'m [Mount], written: &[&Mount], target: &str, upload: &Upload) -> Option<&'m str> {
    let (mount, relative) =
        (old.iter().find(|mount| mount.target == target)?, upload.source.trim_start_matches("./").trim_start_matches("../"));
    let path = bind_source(mount).filter(|path| relative == "." || Path::new(path).ends_with(relative))?;
    let is_writable = upload.storage != UploadStorage::Private && !mount.read_only;
    (upload.overwrite_ms == 0 && (is_writable || written.iter().any(|other| bind_source(other) == Some(path)))).then_some(path)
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
    fn a_reader_gets_no_copy_of_what_another_service_writes() {
        let kind = MountKind::Bind { source: "/srv/shop/data".to_owned() };
        let writer = Mount { kind, target: "/data".to_owned(), read_only: false, sharing: Default::default() };
        let reader = [Mount { read_only: true, ..writer.clone() }];
        let upload = |source: &str| Upload { source: source.to_owned(), storage: UploadStorage::Private, ..Upload::default() };
        assert_eq!(live_path(&reader, &[&writer], "/data", &upload("./data")), Some("/srv/shop/data"));
        assert_eq!(live_path(&reader, &[&writer], "/data", &upload("./other")), None);
        assert_eq!(live_path(&reader, &[], "/data", &upload("./data")), None);
    }
}
