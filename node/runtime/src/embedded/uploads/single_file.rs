//! The volume of an uploaded file stores it under a fixed name, which containers mount. Data that an
//! import or a restore brings under another name would be ignored, and the upload would be mounted.

use std::fs::{self, File};
use std::io;
use std::path::Path;

use cluster_types::compose::upload::FILE_NAME;

use super::manifest::Manifest;

/// Returns whether a volume's directory is named like that of an uploaded file.
pub(super) fn is_file_volume(directory: &Path) -> bool {
    directory.extension().is_some_and(|kind| kind == "copy" || kind == "file")
}

/// Returns whether a container has mounted a volume as an uploaded file.
pub(crate) fn is_mounted_as_file(directory: &Path) -> bool {
    is_file_volume(directory) && Manifest::load(directory).is_ok_and(|manifest| !manifest.mounted.is_empty())
}

/// Gives the only file in `data` the name that containers mount. Returns whether there is such a file now.
pub(crate) fn rename_single_file(data: &Path) -> io::Result<bool> {
    let is_file = |path: &Path| path.symlink_metadata().is_ok_and(|metadata| metadata.is_file());
    if is_file(&data.join(FILE_NAME)) {
        return Ok(true);
    }
    match fs::read_dir(data)?.take(2).collect::<io::Result<Vec<_>>>()?.as_slice() {
        [only] if is_file(&only.path()) => {
            fs::rename(only.path(), data.join(FILE_NAME))?;
            File::open(data)?.sync_all().map(|()| true)
        }
        _ => Ok(false),
    }
}
