//! Refuses to replace a file or a directory that a service can write to on its host with an upload of the same path.
//! This happens when a project's own file is deployed after the project was adopted from Docker.

use std::collections::BTreeMap;
use std::path::Path;

use cluster_compose::stack::Stack;
use cluster_types::{Mount, MountKind, Upload, UploadStorage};

use crate::{Failure, ServiceView};

pub(super) fn check(stack: &Stack, deployed: &BTreeMap<String, ServiceView>) -> Result<(), Failure> {
    for spec in stack.services.iter().map(|service| &service.spec) {
        let mounts = deployed.get(&spec.name).into_iter().flat_map(|view| &view.spec().task.container.mounts);
        let mut uploads = mounts.filter_map(|mount| Some((mount, spec.task.container.upload(&mount.target)?)));
        if let Some((path, source)) = uploads.find_map(|(mount, upload)| Some((live_path(mount, upload)?, &upload.source))) {
            let failure =
                Failure::new("E0420", format!("{} can write to {path} on its host, and would get a copy of {source} instead", spec.name));
            return Err(failure
                .cause("a copy of files in use can be corrupt, and lacks all later writes")
                .fix(format!("to keep the data, mount it by its absolute path: {path}"))
                .fix("if no container needs to change it, mount it read-only")
                .fix(format!("to use a copy, stop the service, and then deploy with: --overwrite {source}"))
                .note("Nothing was changed."));
        }
    }
    Ok(())
}

fn live_path<'m>(mount: &'m Mount, upload: &Upload) -> Option<&'m str> {
    let MountKind::Bind { source } = &mount.kind else { return None };
    let relative = upload.source.trim_start_matches("./").trim_start_matches("../");
    let is_same = relative == "." || Path::new(source).ends_with(relative);
    (is_same && !mount.read_only && upload.storage != UploadStorage::Private && upload.overwrite_ms == 0).then_some(source)
}
