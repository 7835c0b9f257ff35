//! Serializes a locally built layer as a tar and computes its digest. The layer stays on disk as an
//! overlayfs directory; the kernel's whiteouts and opaque markers become `.wh.` entries in the tar.
//!
//! The digest is reproducible: entries are sorted by name, user names are omitted, and timestamps
//! are truncated to seconds. The timestamps in the directory are truncated too, so that it matches
//! the layer that other hosts unpack.

use std::collections::{BTreeSet, HashMap};
use std::ffi::OsString;
use std::fs::{self, File, Metadata};
use std::io::{self, Write};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};

use cluster_oci::Digest;
use cluster_paths::{Policy, descriptor_path};
use rustix::fs::{AtFlags, CWD, OFlags, Timespec, Timestamps, lgetxattr, utimensat};
use sha2::{Digest as _, Sha256};
use tar::{Builder, EntryType, Header};

use crate::limits::MAX_LAYER_BYTES;
use crate::unpack::LowerLayers;

/// The name of the file capabilities attribute, on disk and in a tar.
const CAPABILITY_XATTR: &str = "security.capability";
const CAPABILITY_PAX_KEY: &str = "SCHILY.xattr.security.capability";
/// The file name prefix that marks a deleted file.
const WHITEOUT_PREFIX: &str = ".wh.";

/// The digest and sizes of a layer.
pub(crate) struct LayerInfo {
    pub(crate) digest: Digest,
    /// The size of the tar in bytes.
    pub(crate) packed: u64,
    /// The total size of the files in bytes.
    pub(crate) size: u64,
    /// Whether the layer is only valid on top of these particular lower layers.
    pub(crate) uses_lower: bool,
}

/// Computes the digest and sizes of a layer on top of `below` (lowest first). Timestamps after
/// `latest` are clamped to `latest`.
pub(crate) fn measure(directory: &Path, below: &[PathBuf], latest: Option<i64>) -> io::Result<LayerInfo> {
    let (hasher, size, uses_lower) = walk(directory, below, latest, Hasher { hash: Sha256::new(), length: 0 })?;
    Ok(LayerInfo { digest: Digest::from_sha256(hasher.hash), packed: hasher.length, size, uses_lower })
}

/// Writes the tar of a layer that has already been passed to [`measure`].
pub(crate) fn write_tar(directory: &Path, below: &[PathBuf], into: impl Write) -> io::Result<()> {
    walk(directory, below, None, into).map(drop)
}

fn walk<W: Write>(directory: &Path, below: &[PathBuf], latest: Option<i64>, into: W) -> io::Result<(W, u64, bool)> {
    let (tar, latest, lowers) = (Builder::new(into), latest.unwrap_or(i64::MAX), LowerLayers::open(below)?);
    let mut packer = TarWriter { directory, below, lowers, latest, tar, names: HashMap::new(), size: 0, uses_lower: false };
    packer.add_directory(Path::new(""))?;
    let (size, uses_lower) = (packer.size, packer.uses_lower);
    Ok((packer.tar.into_inner()?, size, uses_lower))
}

struct Hasher {
    hash: Sha256,
    length: u64,
}

impl Write for Hasher {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.hash.update(bytes);
        self.length += bytes.len() as u64;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

struct TarWriter<'a, W: Write> {
    directory: &'a Path,
    below: &'a [PathBuf],
    lowers: LowerLayers,
    latest: i64,
    tar: Builder<W>,
    /// The first path of each hard-linked file, by inode.
    names: HashMap<u64, PathBuf>,
    size: u64,
    uses_lower: bool,
}

impl<W: Write> TarWriter<'_, W> {
    fn add_directory(&mut self, path: &Path) -> io::Result<()> {
        let whole = self.directory.join(path);
        let mut names = fs::read_dir(&whole)?.map(|entry| Ok(entry?.file_name())).collect::<io::Result<BTreeSet<OsString>>>()?;
        if is_opaque(&whole) {
            self.uses_lower = true;
            let gone = lower_names(self.below, path)?;
            for name in gone.difference(&names.clone()) {
                names.insert(OsString::from_iter([WHITEOUT_PREFIX.as_ref(), name.as_os_str()]));
            }
        }
        for name in names {
            self.add(&path.join(name))?;
        }
        Ok(())
    }

    fn add(&mut self, path: &Path) -> io::Result<()> {
        let whole = self.directory.join(path);
        let what = match fs::symlink_metadata(&whole) {
            // This is a whiteout name that was generated for an opaque directory and does not exist
            // on disk.
            Err(error) if error.kind() == io::ErrorKind::NotFound => return self.add_whiteout(path.to_owned()),
            what => what?,
        };
        let kind = what.file_type();
        if kind.is_char_device() && what.rdev() == 0 {
            let name = OsString::from_iter([WHITEOUT_PREFIX.as_ref(), path.file_name().unwrap_or_default()]);
            return self.add_whiteout(path.with_file_name(name));
        }
        if kind.is_socket() {
            return Ok(());
        }
        if what.nlink() > 1 && kind.is_file() && self.exists_in_lower(path, &what)? {
            // overlayfs copied this file up from a lower layer only because a hard link to it was
            // created. Remove the unchanged copy and keep the new link. The removal changes the
            // modification time of the parent directory, which is already in the tar, so restore
            // that time.
            let above = whole.parent().unwrap_or(self.directory);
            let time = fs::symlink_metadata(above)?.mtime();
            fs::remove_file(&whole)?;
            return set_time(above, time);
        }
        let time = what.mtime().min(self.latest);
        if what.mtime_nsec() != 0 || time != what.mtime() {
            set_time(&whole, time)?;
        }
        let mut header = header(&what);
        header.set_mtime(u64::try_from(time).unwrap_or_default());
        if what.nlink() > 1 && !kind.is_dir() {
            if let Some(first) = self.names.get(&what.ino()).cloned() {
                header.set_entry_type(EntryType::Link);
                return self.put(header, path, Some(&first), io::empty());
            }
            self.names.insert(what.ino(), path.to_owned());
        }
        if kind.is_dir() {
            self.put(header, &path.join(""), None, io::empty())?;
            return self.add_directory(path);
        }
        if kind.is_symlink() {
            return self.put(header, path, Some(&fs::read_link(&whole)?), io::empty());
        }
        if !kind.is_file() {
            return self.put(header, path, None, io::empty());
        }
        self.size += what.len();
        if self.size > MAX_LAYER_BYTES {
            return Err(io::Error::other(format!("its files exceed the layer size limit of {} GiB", MAX_LAYER_BYTES >> 30)));
        }
        header.set_size(what.len());
        self.put(header, path, None, File::open(&whole)?)
    }

    /// Returns whether the lower layers have an identical file at the same path.
    fn exists_in_lower(&self, path: &Path, what: &Metadata) -> io::Result<bool> {
        let Some(other) = self.lowers.find(path)? else { return Ok(false) };
        let known = (other.stat.st_mode, other.stat.st_uid, other.stat.st_gid, other.size(), other.stat.st_mtime);
        // The files can be of any size, so they are never read into memory.
        let hash = |mut file: File| {
            let mut hash = Sha256::new();
            io::copy(&mut file, &mut hash).map(|_| hash.finalize())
        };
        Ok(known == (what.mode(), what.uid(), what.gid(), what.len(), what.mtime())
            && hash(other.open()?)? == hash(File::open(self.directory.join(path))?)?)
    }

    fn add_whiteout(&mut self, path: PathBuf) -> io::Result<()> {
        let mut header = Header::new_ustar();
        header.set_entry_type(EntryType::Regular);
        header.set_mode(0);
        header.set_uid(0);
        header.set_gid(0);
        header.set_mtime(0);
        header.set_size(0);
        self.put(header, &path, None, io::empty())
    }

    /// Appends an entry, preceded by PAX records for any values that do not fit in the header.
    fn put(&mut self, mut header: Header, path: &Path, link: Option<&Path>, content: impl io::Read) -> io::Result<()> {
        // Preserve file capabilities, which programs such as `ping` need.
        let (whole, mut rights) = (self.directory.join(path), [0_u8; 64]);
        let rights = lgetxattr(&whole, CAPABILITY_XATTR, &mut rights[..])
            .ok()
            .filter(|_| header.entry_type().is_file())
            .map(|length| &rights[..length]);
        let mut more = Vec::new();
        more.extend(rights.map(|rights| (CAPABILITY_PAX_KEY, rights)));
        if header.set_path(path).is_err() {
            more.push(("path", path.as_os_str().as_bytes()));
        }
        if let Some(link) = link
            && header.set_link_name_literal(link.as_os_str().as_bytes()).is_err()
        {
            more.push(("linkpath", link.as_os_str().as_bytes()));
        }
        if !more.is_empty() {
            self.tar.append_pax_extensions(more)?;
        }
        header.set_cksum();
        self.tar.append(&header, content)
    }
}

fn header(what: &Metadata) -> Header {
    let mut header = Header::new_ustar();
    let kind = what.file_type();
    header.set_entry_type(match () {
        () if kind.is_dir() => EntryType::Directory,
        () if kind.is_symlink() => EntryType::Symlink,
        () if kind.is_char_device() => EntryType::Char,
        () if kind.is_block_device() => EntryType::Block,
        () if kind.is_fifo() => EntryType::Fifo,
        () => EntryType::Regular,
    });
    header.set_mode(what.mode() & 0o7777);
    header.set_uid(what.uid().into());
    header.set_gid(what.gid().into());
    header.set_size(0);
    if kind.is_char_device() || kind.is_block_device() {
        // These calls only fail for the old tar header format.
        let _ = header.set_device_major(rustix::fs::major(what.rdev()));
        let _ = header.set_device_minor(rustix::fs::minor(what.rdev()));
    }
    header
}

fn set_time(path: &Path, seconds: i64) -> io::Result<()> {
    let time = Timespec { tv_sec: seconds, tv_nsec: 0 };
    Ok(utimensat(CWD, path, &Timestamps { last_access: time, last_modification: time }, AtFlags::SYMLINK_NOFOLLOW)?)
}

/// Returns whether the directory is opaque, which hides its content in the lower layers.
fn is_opaque(directory: &Path) -> bool {
    lgetxattr(directory, "trusted.overlay.opaque", &mut [0_u8; 8][..]).is_ok_and(|length| length > 0)
}

/// Returns the names that are visible in a directory when `layers` are stacked.
fn lower_names(layers: &[PathBuf], path: &Path) -> io::Result<BTreeSet<OsString>> {
    let (mut seen, mut gone) = (BTreeSet::new(), BTreeSet::new());
    for layer in layers.iter().rev() {
        let is_hidden = path.ancestors().any(|above| fs::symlink_metadata(layer.join(above)).is_ok_and(|what| !what.is_dir()));
        // A symlink within the layer is followed, because the digests of stored layers include the
        // names behind it.
        if let Some(directory) = cluster_paths::find(File::open(layer)?, path, OFlags::PATH | OFlags::DIRECTORY, Policy::Beneath)? {
            for entry in fs::read_dir(descriptor_path(&directory))? {
                let (name, kind) = entry.and_then(|entry| Ok((entry.file_name(), entry.metadata()?)))?;
                let is_gone = kind.file_type().is_char_device() && kind.rdev() == 0;
                if !seen.contains(&name) && !gone.contains(&name) {
                    let _ = if is_gone { gone.insert(name) } else { seen.insert(name) };
                }
            }
        }
        if is_hidden || path.ancestors().any(|above| is_opaque(&layer.join(above))) {
            break;
        }
    }
    Ok(seen)
}

#[cfg(test)]
mod tests;
