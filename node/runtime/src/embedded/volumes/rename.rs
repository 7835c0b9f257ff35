//! Renames the directories of volumes to complete a restore. Imports in progress fail, no other data
//! is deleted, and a request that is repeated or arrives late has no effect.

use std::fs::File;
use std::io;
use std::path::Path;

use rustix::fs::{CWD, RenameFlags, renameat_with};

use super::{Shared, cancel_imports, container_using, failed, validate_name};
use crate::record::private_dir;
use crate::usage::now_ns;
use crate::{RuntimeError, UPLOAD_RECORD, mark_upload_record_as_restored};

/// Gives the directory of volume `from` the name `to`. `is_replaced` says whether it holds the data
/// that a restore has replaced, or the restored data.
pub(crate) fn rename(shared: &Shared, from: &str, to: &str, is_replaced: bool) -> Result<(), RuntimeError> {
    let (directory, _entries) = (&shared.config.volumes_dir, shared.volume_entries.blocking_lock());
    let (source, destination) = (directory.join(validate_name(from)?), directory.join(validate_name(to)?));
    let is_done = destination.exists() && (is_replaced || !source.exists());
    if !is_done {
        if let Some(user) = [from, to].into_iter().find_map(|name| container_using(shared, name)) {
            return Err(RuntimeError::Failed(format!("{user} is still using the volume")));
        }
        [from, to].into_iter().try_for_each(|name| cancel_imports(directory, name)).map_err(failed("cancel an import"))?;
        let renamed = if is_replaced { set_aside(&source, &destination) } else { adopt(&source, &destination) };
        renamed.map_err(failed("rename the volume's directory"))?;
    }
    File::open(directory).and_then(|directory| directory.sync_all()).map_err(failed("write the volume"))
}

fn set_aside(source: &Path, destination: &Path) -> io::Result<()> {
    // The destination must exist afterwards, or a late request would take the restored data.
    if source.exists() { rename_directory(source, destination) } else { private_dir(&destination.join("data")) }
}

fn adopt(source: &Path, destination: &Path) -> io::Result<()> {
    // An earlier request to overwrite uploaded files was not meant for this data.
    let record = source.join(UPLOAD_RECORD);
    if record.exists() {
        mark_upload_record_as_restored(&record)?;
    }
    if source.exists() && destination.exists() {
        let mut aside = destination.as_os_str().to_owned();
        aside.push(format!("-found-{}", now_ns() / 1_000_000_000));
        tracing::warn!(directory = %aside.display(), "keeping data that the managers have no record of under another name");
        rename_directory(destination, Path::new(&aside))?;
    }
    rename_directory(source, destination)
}

fn rename_directory(from: &Path, to: &Path) -> io::Result<()> {
    Ok(renameat_with(CWD, from, CWD, to, RenameFlags::NOREPLACE)?)
}
