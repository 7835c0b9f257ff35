//! Describes a file tree by its contents, modes and owners. Times are left out, so that a fresh
//! checkout of the same files has the same description.

use std::collections::BTreeMap;
use std::io::{self, BufReader};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use crate::error_at;
use crate::system::Handle;

/// The size of one read.
const CHUNK_BYTES: usize = 256 << 10;

/// The entries of a tree by relative path. The root has the empty path, and every directory sorts
/// directly before its contents.
pub type Inventory = BTreeMap<PathBuf, Item>;

/// A file, directory or symlink.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Item {
    /// The type and content.
    pub content: Content,
    /// The mode and owner.
    pub access: Access,
}

/// The type of an entry, with the SHA-256 digest of what it holds.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Content {
    /// A directory.
    Directory,
    /// A regular file.
    File(String),
    /// A symlink.
    Link(String),
    /// A FIFO, socket or device.
    Special,
}

/// The mode and owner of an entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Access {
    /// The permission bits, with the setuid, setgid and sticky bits.
    pub mode: u32,
    /// The owner.
    pub uid: u32,
    /// The group.
    pub gid: u32,
}

/// Describes the entry at `path` below `root`, or returns `None` if there is none. No symlink below
/// `root` is followed, even if the tree is modified concurrently.
///
/// # Errors
/// Returns the I/O error, including the path.
pub fn item(root: &Path, path: &Path) -> io::Result<Option<Item>> {
    let find = || Handle::new(root, true)?.find(path, false)?.as_ref().map(describe).transpose();
    find().map_err(|error| error_at(&root.join(path), error))
}

/// Describes the file or directory at `root` and everything below it, except special files.
///
/// # Errors
/// Returns the I/O error, including the path.
pub fn inventory(root: &Path) -> io::Result<Inventory> {
    let (mut items, mut pending) = (Inventory::new(), vec![PathBuf::new()]);
    while let Some(path) = pending.pop() {
        let Some(item) = item(root, &path)?.filter(|item| item.content != Content::Special) else { continue };
        if item.content == Content::Directory {
            let directory = root.join(&path);
            for entry in directory.read_dir().map_err(|error| error_at(&directory, error))? {
                pending.push(path.join(entry?.file_name()));
            }
        }
        items.insert(path, item);
    }
    Ok(items)
}

/// Returns a digest that changes whenever an entry does.
#[must_use]
pub fn digest(inventory: &Inventory) -> String {
    let mut hasher = Sha256::new();
    for (path, Item { content, access: Access { mode, uid, gid } }) in inventory {
        let (kind, content) = match content {
            Content::Directory => ('d', ""),
            Content::File(digest) => ('f', digest.as_str()),
            Content::Link(digest) => ('l', digest.as_str()),
            Content::Special => ('s', ""),
        };
        hasher.update(path.as_os_str().as_bytes());
        hasher.update(format!("\0{kind} {mode:o} {uid} {gid} {content}\0"));
    }
    format!("{:x}", hasher.finalize())
}

fn describe(handle: &Handle) -> io::Result<Item> {
    let metadata = handle.metadata()?;
    let content = match metadata.file_type() {
        kind if kind.is_dir() => Content::Directory,
        kind if kind.is_symlink() => Content::Link(format!("{:x}", Sha256::digest(handle.read_link()?.as_bytes()))),
        kind if kind.is_file() => {
            let mut hasher = Sha256::new();
            io::copy(&mut BufReader::with_capacity(CHUNK_BYTES, handle.open_file(None)?), &mut hasher)?;
            Content::File(format!("{:x}", hasher.finalize()))
        }
        _ => Content::Special,
    };
    // The mode of a symlink has no effect, and differs between systems.
    let mode = if metadata.is_symlink() { 0o777 } else { metadata.mode() & 0o7777 };
    Ok(Item { content, access: Access { mode, uid: metadata.uid(), gid: metadata.gid() } })
}

#[cfg(test)]
mod tests {
    use std::fs::{self, File, Permissions};
    use std::os::unix::fs::{PermissionsExt as _, symlink};
    use std::time::SystemTime;

    use super::*;

    #[test]
    fn the_digest_follows_names_contents_and_modes_but_not_times() {
        let directory = tempfile::tempdir().unwrap();
        let (root, file) = (directory.path(), directory.path().join("a/file"));
        fs::create_dir(root.join("a")).unwrap();
        fs::write(&file, "one").unwrap();
        let current = || digest(&inventory(root).unwrap());
        let mut seen = vec![current()];
        File::open(&file).unwrap().set_modified(SystemTime::UNIX_EPOCH).unwrap();
        assert_eq!(current(), seen[0]);
        let edits: [&dyn Fn() -> io::Result<()>; 4] = [
            &|| fs::write(&file, "two"),
            &|| fs::set_permissions(&file, Permissions::from_mode(0o700)),
            &|| fs::rename(&file, root.join("a/other")),
            &|| symlink("/", root.join("out")),
        ];
        for edit in edits {
            edit().unwrap();
            assert!(!seen.contains(&current()));
            seen.push(current());
        }
        assert_eq!(inventory(root).unwrap().len(), 4, "a symlink is not followed");
    }
}
