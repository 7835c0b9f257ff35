//! Populates a volume that exists but is still empty. The first container to mount a volume may have
//! had nothing at its mount point, while a later one has the files that both need.
//!
//! Other containers may be using the volume, so the files are copied to a private directory first,
//! and are then moved in without replacing anything.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{MetadataExt as _, chown};
use std::path::Path;

use rustix::fs::{CWD, RenameFlags, renameat_with, syncfs};
use rustix::io::Errno;

use super::copy::copy_directory;

/// Copies `image` into the data of the volume in `directory` if that data is empty. Also finishes an
/// earlier copy that was interrupted. The caller holds the volume's lock.
pub(super) fn fill_if_empty(directory: &Path, image: Option<&Path>) -> io::Result<()> {
    let [data, partial, complete] = ["data", "next", "ready"].map(|name| directory.join(name));
    if let Some(image) = image.filter(|_| !complete.is_dir())
        && fs::read_dir(&data)?.next().is_none()
    {
        // A user may have set the owner of the empty volume, and that choice is kept.
        let (source, target) = (fs::metadata(image)?, fs::metadata(&data)?);
        if (target.uid(), target.gid(), target.mode() & 0o7777) == (0, 0, 0o755) {
            chown(&data, Some(source.uid()), Some(source.gid()))?;
            fs::set_permissions(&data, source.permissions())?;
        }
        if fs::read_dir(image)?.next().is_none() {
            return Ok(());
        }
        if partial.exists() {
            fs::remove_dir_all(&partial)?;
        }
        fs::create_dir(&partial)?;
        copy_directory(image, &partial)?;
        syncfs(File::open(&partial)?)?;
        fs::rename(&partial, &complete)?;
    }
    if complete.is_dir() { move_entries(&complete, &data) } else { Ok(()) }
}

fn move_entries(from: &Path, to: &Path) -> io::Result<()> {
    for entry in fs::read_dir(from)?.collect::<io::Result<Vec<_>>>()? {
        match renameat_with(CWD, entry.path(), CWD, to.join(entry.file_name()), RenameFlags::NOREPLACE) {
            Ok(()) | Err(Errno::EXIST) => {}
            Err(error) => return Err(error.into()),
        }
    }
    fs::remove_dir_all(from)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_empty_volume_gets_the_files_and_the_owner_of_the_image() {
        let directory = tempfile::tempdir().unwrap();
        let [data, image] = ["data", "image"].map(|name| directory.path().join(name));
        for path in [&data, &image] {
            fs::create_dir(path).unwrap();
            rustix::fs::chmod(path, rustix::fs::Mode::from_raw_mode(0o755)).unwrap();
        }
        chown(&image, Some(1500), None).unwrap();
        for content in ["first", "second"] {
            fs::write(image.join("app.css"), content).unwrap();
            fill_if_empty(directory.path(), Some(&image)).unwrap();
        }
        assert_eq!((fs::read_to_string(data.join("app.css")).unwrap().as_str(), fs::metadata(&data).unwrap().uid()), ("first", 1500));
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 2);
    }
}
