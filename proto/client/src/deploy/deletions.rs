//! Names the files that a deploy deletes from the volumes of uploaded directories.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Component, PathBuf};

use cluster_api::pb;
use cluster_compose::stack::Stack;
use cluster_types::{ContainerSpec, FileMount, Upload, UploadStorage};

use crate::{Client, Failure, ServiceView};

/// The number of files that one warning names.
const MAX_NAMED_FILES: usize = 100;

/// Returns a warning for each writable directory that lacks files which were uploaded before.
pub(super) async fn warnings(client: &Client, stack: &Stack, deployed: &BTreeMap<String, ServiceView>) -> Result<Vec<String>, Failure> {
    let (mut warnings, mut seen) = (Vec::new(), BTreeSet::new());
    for spec in stack.services.iter().map(|service| &service.spec) {
        let Some(old) = deployed.get(&spec.name).map(|view| &view.spec().task.container) else { continue };
        for (target, upload) in spec.task.container.uploads() {
            let Some(before) = old.upload(target).filter(|before| may_delete(before, upload) && seen.insert(&upload.source)) else {
                continue;
            };
            if !before.image.is_empty() {
                let source = &upload.source;
                let unknown =
                    format!("the files that {source} no longer has will be deleted from its volume; it is too large to list them");
                warnings.extend((upload.overwrite_ms > 0).then_some(unknown));
                continue;
            }
            let is_kept = local_files(stack, &spec.task.container, target, upload)?;
            let files = files_in(&deployed_archive(client, old, target, before).await?).map_err(|error| unreadable(upload, &error))?;
            warnings.extend(describe(upload, &Vec::from_iter(files.into_iter().filter(|path| !is_kept(path)))));
        }
    }
    Ok(warnings)
}

fn may_delete(old: &Upload, new: &Upload) -> bool {
    let is_changed = old.source == new.source && old.digest != new.digest && !new.digest.is_empty();
    is_changed && !old.is_file && !new.is_file && new.storage != UploadStorage::Private
}

fn chunks<'c>(container: &'c ContainerSpec, target: &'c str, upload: &Upload) -> impl Iterator<Item = &'c FileMount> + use<'c> {
    container.values.iter().filter(move |value| value.target == target).skip(upload.baseline_chunks as usize)
}

/// Returns a function that tells whether the new upload has a path.
fn local_files(stack: &Stack, new: &ContainerSpec, target: &str, upload: &Upload) -> Result<impl Fn(&PathBuf) -> bool + use<>, Failure> {
    let content = |chunk: &FileMount| stack.values.iter().find(|file| (file.kind, &file.name) == (chunk.kind, &chunk.name));
    let archive: Vec<u8> = chunks(new, target, upload).filter_map(content).flat_map(|file| file.data.iter().copied()).collect();
    let files = files_in(&archive).map_err(|error| unreadable(upload, &error))?;
    // A large directory has no archive in memory.
    let directory = upload.image.split('@').next().and_then(|image| stack.upload_images.get(image)).map(PathBuf::from);
    let is_unknown = archive.is_empty() && directory.is_none();
    let is_on_disk = move |path: &PathBuf| directory.as_ref().is_some_and(|directory| directory.join(path).symlink_metadata().is_ok());
    Ok(move |path: &PathBuf| is_unknown || files.contains(path) || is_on_disk(path))
}

async fn deployed_archive(client: &Client, old: &ContainerSpec, target: &str, upload: &Upload) -> Result<Vec<u8>, Failure> {
    let mut archive = Vec::new();
    for chunk in chunks(old, target, upload) {
        let request = pb::ReadConfigRequest { reference: chunk.object.to_string(), number: chunk.number };
        archive.extend(client.read(client.control().read_config(request)).await?.data);
    }
    Ok(archive)
}

/// Returns the paths of everything in a tar archive but its directories.
fn files_in(archive: &[u8]) -> io::Result<BTreeSet<PathBuf>> {
    let (mut archive, mut files) = (tar::Archive::new(archive), BTreeSet::new());
    for entry in archive.entries()? {
        let entry = entry?;
        if !entry.header().entry_type().is_dir() {
            files.insert(entry.path()?.components().filter(|part| *part != Component::CurDir).collect());
        }
    }
    Ok(files)
}

fn unreadable(upload: &Upload, error: &io::Error) -> Failure {
    Failure::usage(format!("cannot compare {} with its last upload: {error}", upload.source))
}

fn describe(upload: &Upload, deleted: &[PathBuf]) -> Option<String> {
    let names = Vec::from_iter(deleted.iter().take(MAX_NAMED_FILES).map(|path| path.display().to_string().escape_debug().to_string()));
    let rest = deleted.len().checked_sub(MAX_NAMED_FILES + 1).map(|more| format!(" and {} more", more + 1)).unwrap_or_default();
    let condition = if upload.overwrite_ms > 0 { "even if containers have changed them" } else { "unless containers have written there" };
    let source = &upload.source;
    (!names.is_empty()).then(|| format!("these files will be deleted from the volume of {source}, {condition}: {}{rest}", names.join(", ")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_list_of_deleted_files_ends_with_their_number() {
        let upload = Upload { source: "data".to_owned(), ..Upload::default() };
        let warning = |count| describe(&upload, &Vec::from_iter((0..count).map(|number| PathBuf::from(format!("f{number}")))));
        assert_eq!(warning(0), None);
        assert!(warning(100).unwrap().ends_with("f98, f99") && warning(103).unwrap().ends_with("f99 and 3 more"));
    }
}
