//! The forms in which an upload reaches a node.

use std::fs::{self, File, Permissions};
use std::io::{self, Read};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, chown};
use std::path::{Path, PathBuf};

use cluster_archive::inventory::Access;
use cluster_types::{FileMount, Payload};

use crate::shim::copy_volume;

/// The content of an uploaded file or directory.
pub(super) enum Source<'a> {
    /// A file.
    File(&'a [u8], Access),
    /// The chunks of a directory's tar archive.
    Archive(Vec<&'a [u8]>),
    /// A file or directory in an image layer.
    Layer(PathBuf),
}

pub(super) fn access_of(config: &FileMount) -> Access {
    Access { mode: config.mode, uid: config.uid, gid: config.gid }
}

impl<'a> Source<'a> {
    pub(super) fn archive(chunks: &[(&FileMount, &'a Payload)]) -> Self {
        Self::Archive(chunks.iter().map(|(_, chunk)| chunk.bytes()).collect())
    }

    /// Creates the file or directory at `path`, which must not exist.
    pub(super) fn write(&self, path: &Path) -> io::Result<()> {
        match self {
            Self::File(content, access) => fs::write(path, content).and_then(|()| set_access(path, *access)),
            Self::Archive(chunks) => {
                let empty: Box<dyn Read + '_> = Box::new(io::empty());
                let archive = chunks.iter().fold(empty, |all, chunk| Box::new(all.chain(*chunk)));
                fs::create_dir(path).and_then(|()| cluster_archive::unpack_upload(archive, path))
            }
            Self::Layer(from) => copy(from, path),
        }
    }
}

/// Copies from a layer. A symlink there is refused, because it would be resolved on the host.
fn copy(from: &Path, to: &Path) -> io::Result<()> {
    let metadata = fs::symlink_metadata(from)?;
    if metadata.is_dir() {
        return fs::create_dir(to).and_then(|()| copy_volume(from, to));
    }
    if !metadata.is_file() {
        return Err(io::Error::other("its image holds neither a file nor a directory"));
    }
    fs::copy(from, to)?;
    File::open(to)?.set_modified(metadata.modified()?)?;
    set_access(to, Access { mode: metadata.mode() & 0o7777, uid: metadata.uid(), gid: metadata.gid() })
}

/// Sets the owner first, because that clears the setuid and setgid bits.
pub(super) fn set_access(path: &Path, Access { mode, uid, gid }: Access) -> io::Result<()> {
    chown(path, Some(uid), Some(gid))?;
    fs::set_permissions(path, Permissions::from_mode(mode))
}
