//! Implements `COPY` and `ADD` from the build context, another stage or an image.
//!
//! As in Docker, copying a directory copies its contents. Symlinks inside it are preserved, but a
//! symlink named as the source is followed. Files from the context become owned by root.

mod archives;
mod content;
mod flags;
mod mode;
mod parents;

use std::collections::HashMap;
use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, Read as _, Seek as _, SeekFrom, Write as _};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::path::{Path, PathBuf};

use cluster_archive as archive;
use cluster_dockerfile::limits::{MAX_WILDCARD_BYTES, check_depth};
use cluster_dockerfile::{Copy, Glob, IgnorePatterns};
use cluster_image::Lease;
use cluster_paths::{Policy, create_file, descriptor_path, names, open_directory};
use cluster_runtime::overlay;
use rustix::fs::{
    AtFlags, CWD, FileType, Mode, OFlags, Stat, Timespec, Timestamps, XattrFlags, fchmod, fchown, fgetxattr, fsetxattr, fstat, futimens,
    linkat, mkdirat, mknodat, readlinkat, statat, symlinkat, unlinkat, utimensat,
};
use rustix::io::Errno;

use self::flags::Flags;
use self::mode::ModeChange;
use crate::files::StageLayers;
use crate::quota::MAX_LAYER_BYTES;
use crate::rooted_dir::{OPAQUE_XATTR, Owner, RootedDir, is_opaque, set_owner};

/// The maximum size of a `security.capability` value.
const MAX_CAPABILITY_BYTES: usize = 64;

/// The maximum length of a symlink chain.
const MAX_SYMLINKS: usize = 40;
/// The approximate memory that a path needs in addition to its text.
const PATH_OVERHEAD: usize = 32;
/// Files below this size are copied with a single read.
const SMALL_FILE_BYTES: u64 = 64 << 10;

/// The file tree that a copy reads from.
pub(crate) struct SourceTree {
    place: RootedDir,
    /// Whether file owners are preserved. True when copying from a stage or an image, false for the
    /// build context.
    keeps_owners: bool,
    /// The layer directories, lowest first.
    pub(crate) layers: Vec<PathBuf>,
    _hold: Option<Lease>,
}

impl SourceTree {
    /// Opens the build context.
    pub(crate) fn context(layers: &[PathBuf]) -> Result<Self, String> {
        let directory = overlay::readable(layers).map_err(|error| format!("cannot read the build context: {error}"))?;
        Ok(Self { place: RootedDir::new(directory), keeps_owners: false, layers: layers.to_vec(), _hold: None })
    }

    /// Opens the files of a stage or an image.
    pub(crate) fn files(files: &StageLayers) -> Result<Self, String> {
        Ok(Self { place: files.open_read_only()?, keeps_owners: true, layers: files.layers().to_vec(), _hold: None })
    }

    /// Adds the directory of downloaded files as another layer.
    pub(crate) fn with_downloads(self, fetched: PathBuf) -> Result<Self, String> {
        let layers = [self.layers, vec![fetched]].concat();
        let files = overlay::readable(&layers).map_err(|error| format!("cannot read the downloaded files: {error}"))?;
        Ok(Self { place: RootedDir::new(files), layers, ..self })
    }

    /// Opens a path, following a final symlink.
    pub(crate) fn open(&self, path: &str) -> Result<OwnedFd, String> {
        self.place.open(path, OFlags::PATH).map_err(|error| match error {
            Errno::NOENT if self.keeps_owners => format!("{path} does not exist"),
            Errno::NOENT => {
                format!("{} does not exist in the build context, or is excluded by .dockerignore", path.trim_start_matches('/'))
            }
            error => format!("{path}: {error}"),
        })
    }

    pub(crate) fn with_lease(self, hold: Lease) -> Self {
        Self { _hold: Some(hold), ..self }
    }

    /// Returns the paths that the sources match, each with its source.
    fn expand_sources<'a>(&self, sources: &'a [String]) -> Result<Vec<(&'a String, String)>, String> {
        let (mut paths, mut budget) = (Vec::new(), MAX_WILDCARD_BYTES);
        for source in sources {
            paths.extend(self.expand_pattern(source, &mut budget)?.into_iter().map(|path| (source, path)));
        }
        Ok(paths)
    }

    /// Expands a source into the paths that it matches. A wildcard pattern may match no paths. Each
    /// visited path is subtracted from `budget`, because symlinks to parent directories multiply
    /// the paths at every level.
    fn expand_pattern(&self, source: &str, budget: &mut usize) -> Result<Vec<String>, String> {
        let is_pattern = |part: &str| part.contains(['*', '?', '[']);
        let mut visit = |directory: &str, name: &str| {
            let remaining = budget.checked_sub(directory.len() + name.len() + PATH_OVERHEAD);
            *budget = remaining.ok_or_else(|| format!("{source} expands to too many paths: copy a directory, or use fewer wildcards"))?;
            Ok::<_, String>(format!("{directory}/{name}"))
        };
        let mut paths = vec![String::new()];
        for part in parts(source) {
            let (glob, mut next) = (Glob::new(part), Vec::new());
            for path in &paths {
                if !is_pattern(part) {
                    next.push(visit(path, part)?);
                } else if let Ok(directory) = self.place.open(path, OFlags::RDONLY | OFlags::DIRECTORY) {
                    let names = names(directory.as_fd()).map_err(|error| format!("{path}: {error}"))?;
                    for name in names.iter().filter_map(|name| name.to_str()) {
                        next.extend(Some(visit(path, name)?).filter(|_| glob.matches(name)));
                    }
                }
            }
            paths = next;
        }
        if is_pattern(source) {
            paths.retain(|path| self.place.open(path, OFlags::PATH).is_ok());
        }
        Ok(paths)
    }
}

/// Splits a path into components, resolving `.` and `..` lexically.
fn parts(path: &str) -> Vec<&str> {
    let mut parts = Vec::new();
    for part in path.split('/') {
        match part {
            "" | "." => {}
            ".." => drop(parts.pop()),
            part => parts.push(part),
        }
    }
    parts
}

/// Executes a `COPY` or `ADD` instruction.
pub(crate) fn copy(copy: &Copy, from: &SourceTree, to: &RootedDir) -> Result<(), String> {
    let flags = Flags::read(copy)?;
    let mut copier = Copier {
        owner: copy.owner.as_ref().map(|owner| resolve_owner(to, owner)).transpose()?,
        mode: copy.mode.as_ref().map(|mode| ModeChange::read(mode)).transpose()?,
        keeps_owners: from.keeps_owners,
        excluded: flags.excluded.clone(),
        ..Copier::default()
    };
    let mut paths = from.expand_sources(&copy.sources)?;
    paths.retain(|(_, path)| path.is_empty() || !flags.excluded.is_ignored(name_of(path)));
    let is_one = paths.len() + copy.files.len() == 1;
    for (source, path) in &paths {
        let found = from.open(path)?;
        let what = fstat(&found).map_err(|error| format!("{path}: {error}"))?;
        let failed = |error: io::Error| format!("{path}: {error}");
        if flags.has_parents {
            let (directory, name) = parents::create_parents(from, to, (parents::from_pivot(source, path), path), &copy.target, &copier)?;
            copier.entry(directory.source.as_fd(), directory.target.as_fd(), name.as_ref()).map_err(failed)?;
        } else if FileType::from_raw_mode(what.st_mode) == FileType::Directory {
            let directory = to.ensure_dir(&copy.target, &copier.new_owner())?;
            copier.contents(found.as_fd(), directory.as_fd()).and_then(|()| Ok(times(&directory, &what)?)).map_err(failed)?;
        } else if flags.unpacks(path) && archives::is_tar_archive(&found, &what) {
            let directory = to.ensure_dir(&copy.target, &copier.new_owner())?;
            archives::unpack(&found, &directory, copier.owner).map_err(failed)?;
        } else {
            let (directory, name) = target(to, &copy.target, name_of(path), is_one, copier.new_owner())?;
            copier.file(&found, &what, directory.as_fd(), name.as_ref()).map_err(failed)?;
        }
    }
    for (name, content) in &copy.files {
        // The delimiter may be any path, and the kernel would resolve an absolute one on the host.
        let (directory, name) = target(to, &copy.target, name_of(name), is_one, copier.new_owner())?;
        copier.write(content, directory.as_fd(), name.as_ref()).map_err(|error| format!("{name}: {error}"))?;
    }
    Ok(())
}

fn name_of(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or_default()
}

/// Copies the contents of the directory `path` into `into`.
pub(crate) fn populate(from: &SourceTree, path: &str, into: &Path) -> Result<(), String> {
    let failed = |error: io::Error| format!("{path}: {error}");
    let directory = from.place.open(path, OFlags::RDONLY | OFlags::DIRECTORY).map_err(|error| failed(error.into()))?;
    let mut copier = Copier { keeps_owners: from.keeps_owners, ..Copier::default() };
    File::open(into).and_then(|into| copier.contents(directory.as_fd(), into.as_fd())).map_err(failed)
}

/// Copies a container's writable layer. The container may still be running.
pub(crate) fn copy_writable_layer(directory: &Path, into: &Path) -> io::Result<()> {
    let mut copier = Copier { keeps_owners: true, is_layer: true, ..Copier::default() };
    copier.contents(File::open(directory)?.as_fd(), File::open(into)?.as_fd())
}

/// Resolves a `--chown` value. A single number is both the user and the group ID.
fn resolve_owner(to: &RootedDir, owner: &str) -> Result<Owner, String> {
    match owner.parse() {
        Ok(number) => Ok(Owner { uid: number, gid: number }),
        Err(_) => to.owner(owner),
    }
}

/// Returns the destination directory and file name for a copied file. If the destination is a
/// symlink, the file that it points to is replaced.
fn target(to: &RootedDir, target: &str, name: &str, is_one: bool, owner: Owner) -> Result<(OwnedFd, String), String> {
    if target.ends_with('/') || to.open(target, OFlags::PATH | OFlags::DIRECTORY).is_ok() {
        return Ok((to.ensure_dir(target, &owner)?, name.to_owned()));
    }
    if !is_one {
        return Err(format!("cannot copy multiple files to {target}: the destination must be a directory, such as {target}/"));
    }
    let mut target = target.to_owned();
    for _ in 0..MAX_SYMLINKS {
        let (above, name) = target.rsplit_once('/').unwrap_or(("", &target));
        let directory = to.ensure_dir(above, &owner)?;
        let Ok(link) = readlinkat(&directory, name, Vec::new()) else { return Ok((directory, name.to_owned())) };
        let link = link.to_string_lossy().into_owned();
        target = if link.starts_with('/') { link } else { format!("{above}/{link}") };
    }
    Err(format!("{target}: too many levels of symbolic links"))
}

/// Copies files with their metadata.
#[derive(Default)]
struct Copier {
    owner: Option<Owner>,
    mode: Option<ModeChange>,
    keeps_owners: bool,
    /// Whether the source is an overlay layer, whose whiteouts and opaque markers are copied too.
    is_layer: bool,
    /// The `--exclude` patterns, relative to the source.
    excluded: IgnorePatterns,
    /// The current path, relative to the source.
    path: String,
    /// The first copy made of each hard-linked file, keyed by the source's device and inode.
    /// Further links to that file are linked to this copy.
    first: HashMap<(u64, u64), OwnedFd>,
}

impl Copier {
    /// Returns the owner of newly created directories.
    fn new_owner(&self) -> Owner {
        self.owner.unwrap_or_default()
    }

    fn owner(&self, what: &Stat) -> Owner {
        self.owner.unwrap_or(if self.keeps_owners { Owner { uid: what.st_uid, gid: what.st_gid } } else { Owner::default() })
    }

    fn mode(&self, what: &Stat) -> Mode {
        let mode = what.st_mode & 0o7777;
        let is_directory = FileType::from_raw_mode(what.st_mode) == FileType::Directory;
        Mode::from_raw_mode(self.mode.as_ref().map_or(mode, |change| change.apply(mode, is_directory)))
    }

    /// Copies the contents of a directory.
    fn contents(&mut self, from: BorrowedFd<'_>, to: BorrowedFd<'_>) -> io::Result<()> {
        for name in names(from)? {
            let failed = |error: io::Error| io::Error::new(error.kind(), format!("{}: {error}", Path::new(&name).display()));
            match self.entry(from, to, &name) {
                // A running container may have removed the file concurrently.
                Err(error) if self.is_layer && error.kind() == io::ErrorKind::NotFound => {}
                copied => copied.map_err(failed)?,
            }
        }
        Ok(())
    }

    /// Copies one directory entry, unless it is excluded.
    fn entry(&mut self, from: BorrowedFd<'_>, to: BorrowedFd<'_>, name: &OsStr) -> io::Result<()> {
        let length = self.path.len();
        self.path.extend((length > 0).then_some('/'));
        self.path.push_str(&name.to_string_lossy());
        let what = statat(from, name, AtFlags::SYMLINK_NOFOLLOW)?;
        let may_hold = || FileType::from_raw_mode(what.st_mode) == FileType::Directory && self.excluded.may_include_below(&self.path);
        let copied = if self.excluded.is_ignored(&self.path) && !may_hold() { Ok(()) } else { self.copy_by_type(from, to, name, &what) };
        self.path.truncate(length);
        copied
    }

    fn copy_by_type(&mut self, from: BorrowedFd<'_>, to: BorrowedFd<'_>, name: &OsStr, what: &Stat) -> io::Result<()> {
        match FileType::from_raw_mode(what.st_mode) {
            FileType::Directory => {
                check_depth(self.path.split('/').count()).map_err(io::Error::other)?;
                let is_new = match mkdirat(to, name, Mode::RWXU) {
                    Ok(()) => true,
                    Err(Errno::EXIST) => false,
                    Err(error) => return Err(error.into()),
                };
                let (source, directory) = (open_directory(from, name, Policy::NoSymlinks)?, open_directory(to, name, Policy::NoSymlinks)?);
                self.contents(source.as_fd(), directory.as_fd())?;
                if is_new || self.mode.is_some() {
                    self.set_owner_and_mode(&directory, what)?;
                }
                if self.is_layer && is_opaque(&source) {
                    fsetxattr(&directory, OPAQUE_XATTR, b"y", XattrFlags::empty())?;
                }
                Ok(times(&directory, what)?)
            }
            FileType::Symlink => {
                remove_existing(to, name)?;
                symlinkat(readlinkat(from, name, Vec::new())?, to, name)?;
                set_owner(to, name, self.owner(what))?;
                Ok(utimensat(to, name, &stamps(what), AtFlags::SYMLINK_NOFOLLOW)?)
            }
            FileType::RegularFile | FileType::Fifo => {
                let source = cluster_paths::open(from, name, OFlags::PATH, Policy::NoSymlinks)?;
                // A running container may have replaced the file with a device since its type was
                // read.
                let what = if self.is_layer { fstat(&source)? } else { *what };
                self.file(&source, &what, to, name)
            }
            // A whiteout, which marks a file as deleted from the lower layers.
            FileType::CharacterDevice if self.is_layer && what.st_rdev == 0 => {
                Ok(mknodat(to, name, FileType::CharacterDevice, Mode::empty(), 0)?)
            }
            // Sockets and devices are not copied.
            _ => Ok(()),
        }
    }

    fn file(&mut self, source: &OwnedFd, what: &Stat, directory: BorrowedFd<'_>, name: &OsStr) -> io::Result<()> {
        // A command can create a device node, and the daemon would read the host's device through it.
        if !matches!(FileType::from_raw_mode(what.st_mode), FileType::RegularFile | FileType::Fifo) {
            return Err(io::Error::other("devices and sockets cannot be copied"));
        }
        remove_existing(directory, name)?;
        let key = (what.st_dev, what.st_ino);
        if let Some(first) = self.first.get(&key) {
            return Ok(linkat(CWD, descriptor_path(first), directory, name, AtFlags::SYMLINK_FOLLOW)?);
        }
        if FileType::from_raw_mode(what.st_mode) == FileType::Fifo {
            mknodat(directory, name, FileType::Fifo, self.mode(what), 0)?;
            return Ok(set_owner(directory, name, self.owner(what))?);
        }
        let (from, file) = (File::open(descriptor_path(source))?, create_file(directory, name)?);
        copy_content(&from, &file, what)?;
        self.set_owner_and_mode(&file, what)?;
        copy_capability(&from, &file)?;
        times(&file, what)?;
        if what.st_nlink > 1 {
            self.first.insert(key, file.into());
        }
        Ok(())
    }

    /// Writes a file from a heredoc in the Dockerfile.
    fn write(&self, content: &str, directory: BorrowedFd<'_>, name: &OsStr) -> io::Result<()> {
        remove_existing(directory, name)?;
        let mut file = create_file(directory, name)?;
        file.write_all(content.as_bytes())?;
        let mode = self.mode.as_ref().map_or(0o644, |change| change.apply(0o644, false));
        set_owner(directory, name, self.new_owner())?;
        Ok(fchmod(&file, Mode::from_raw_mode(mode))?)
    }

    /// Sets the owner and then the mode, because `chown` clears setuid bits.
    fn set_owner_and_mode(&self, file: impl AsFd, what: &Stat) -> io::Result<()> {
        let Owner { uid, gid } = self.owner(what);
        fchown(&file, Some(rustix::fs::Uid::from_raw(uid)), Some(rustix::fs::Gid::from_raw(gid)))?;
        Ok(fchmod(&file, self.mode(what))?)
    }
}

/// Copies a file's content. A small file is read directly, which is faster than an in-kernel copy.
/// For larger files only the data extents are copied, because a sparse file can be larger than the
/// disk.
fn copy_content(mut from: &File, mut to: &File, what: &Stat) -> io::Result<()> {
    let size = u64::try_from(what.st_size).unwrap_or_default();
    if size < SMALL_FILE_BYTES {
        let mut all = Vec::with_capacity(usize::try_from(size).unwrap_or_default() + 1);
        from.take(SMALL_FILE_BYTES).read_to_end(&mut all)?;
        return to.write_all(&all);
    }
    check_size(size)?;
    for (begin, length) in archive::data_extents(from, &from.metadata()?)? {
        from.seek(SeekFrom::Start(begin))?;
        to.seek(SeekFrom::Start(begin))?;
        io::copy(&mut from.take(length), &mut to)?;
    }
    to.set_len(size)
}

fn check_size(size: u64) -> io::Result<()> {
    let error = || io::Error::other(format!("the file is larger than the layer size limit of {} GiB", MAX_LAYER_BYTES >> 30));
    (size <= MAX_LAYER_BYTES).then_some(()).ok_or_else(error)
}

/// Copies file capabilities. This must follow `chown`, which clears them.
fn copy_capability(from: &File, to: &File) -> io::Result<()> {
    let mut value = [0; MAX_CAPABILITY_BYTES];
    match fgetxattr(from, "security.capability", &mut value[..]) {
        Ok(length) => Ok(fsetxattr(to, "security.capability", &value[..length], XattrFlags::empty())?),
        Err(Errno::NODATA | Errno::OPNOTSUPP) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

/// Removes an existing file so that it can be replaced. Fails for a directory.
fn remove_existing(directory: BorrowedFd<'_>, name: &OsStr) -> io::Result<()> {
    match unlinkat(directory, name, AtFlags::empty()) {
        Ok(()) | Err(Errno::NOENT) => Ok(()),
        Err(Errno::ISDIR) => Err(io::Error::other("a directory with that name already exists")),
        Err(error) => Err(error.into()),
    }
}

fn stamps(what: &Stat) -> Timestamps {
    let time = Timespec { tv_sec: what.st_mtime, tv_nsec: 0 };
    Timestamps { last_access: time, last_modification: time }
}

fn times(file: impl AsFd, what: &Stat) -> rustix::io::Result<()> {
    futimens(file, &stamps(what))
}
