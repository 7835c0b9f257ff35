//! Computes the digest of the files that an instruction copies, for the build cache. The digest
//! excludes modification times, and the owners of files in the build context.

use std::ffi::OsStr;
use std::fs::File;
use std::io;
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::ffi::OsStrExt as _;

use cluster_dockerfile::limits::check_depth;
use cluster_dockerfile::{Copy, FileSetHasher, HashedFile as Seen};
use cluster_paths::{Policy, descriptor_path, names};
use rustix::fs::{AtFlags, FileType, OFlags, Stat, fgetxattr, fstat, readlinkat, statat};
use sha2::{Digest as _, Sha256};

use super::parents::from_pivot;
use super::{MAX_CAPABILITY_BYTES, SourceTree, check_size};
use crate::digests::{ContentDigest, DigestCache};
use crate::fetch::{DOWNLOADS_DIR, is_fetched};

/// Feeds the cache-relevant attributes of files into a digest.
struct TreeHasher<'a> {
    /// The digest cache. It is not used for stages and images, whose files are read only once.
    known: Option<&'a DigestCache>,
    /// The digest of the Dockerfile. When the Dockerfile is copied as part of a directory, its
    /// content is left out of the digest, so that editing a comment in it does not invalidate the
    /// cache.
    recipe: Option<[u8; 32]>,
    has_owners: bool,
    has_modes: bool,
    listing: FileSetHasher,
}

impl SourceTree {
    /// Returns the digest of the files that an instruction copies. Missing files get a digest too;
    /// the copy itself reports the error.
    pub(crate) fn digest(&self, copy: &Copy, recipe: &str, known: &DigestCache) -> Result<String, String> {
        let has_owners = self.keeps_owners && copy.owner.is_none();
        let mut listing = FileSetHasher::default();
        if copy.has_parents() {
            self.expand_sources(&copy.sources)?.iter().for_each(|(source, path)| self.add_parent_dirs(source, path, &mut listing));
        }
        self.digest_sources(&copy.sources, recipe, (has_owners, !copy.sets_modes()), (known, listing))
    }

    /// Returns the digest of everything at a path.
    pub(crate) fn digest_at(&self, path: &str, known: &DigestCache) -> Result<String, String> {
        self.digest_sources(&[path.to_owned()], "", (true, true), (known, FileSetHasher::default()))
    }

    /// Adds the parent directories that `--parents` copies with a file.
    fn add_parent_dirs(&self, source: &str, path: &str, listing: &mut FileSetHasher) {
        let kept = from_pivot(source, path);
        for (end, _) in kept.match_indices('/') {
            let whole = &path[..path.len() - kept.len() + end];
            let what = self.place.open(whole, OFlags::PATH).and_then(fstat);
            let (mode, owner) = what.map_or((0, None), |what| (what.st_mode, self.keeps_owners.then_some((what.st_uid, what.st_gid))));
            listing.add(&Seen { path: &kept.as_bytes()[..end], mode, owner, ..Seen::default() });
        }
    }

    fn digest_sources(
        &self,
        sources: &[String],
        recipe: &str,
        (has_owners, has_modes): (bool, bool),
        (known, listing): (&DigestCache, FileSetHasher),
    ) -> Result<String, String> {
        let recipe = (!self.keeps_owners).then(|| Sha256::digest(recipe).into());
        let known = Some(known).filter(|_| !self.keeps_owners);
        let mut reader = TreeHasher { known, recipe, has_owners, has_modes, listing };
        for (_, path) in self.expand_sources(sources)? {
            if is_fetched(&path) {
                // Add a marker for a downloaded file. It needs a different digest from an
                // identical local file, because only local archives are extracted by default.
                reader.listing.add(&Seen { path: DOWNLOADS_DIR.as_bytes(), ..Seen::default() });
            }
            match self.place.open(&path, OFlags::PATH) {
                Ok(file) => reader.add_source(&path, &file).map_err(|error| format!("{path}: {error}"))?,
                // Hash a placeholder for the missing file, so that the digest cannot match that
                // of any successful copy.
                Err(_) => reader.listing.add(&Seen { path: path.as_bytes(), content: b"missing", ..Seen::default() }),
            }
        }
        Ok(reader.listing.digest())
    }
}

impl TreeHasher<'_> {
    /// Adds a source to the digest. For a directory, only its contents are hashed, not its own name
    /// or metadata.
    fn add_source(&mut self, path: &str, file: impl AsFd) -> io::Result<()> {
        let what = fstat(&file)?;
        let name = path.rsplit('/').next().unwrap_or_default();
        if FileType::from_raw_mode(what.st_mode) == FileType::Directory {
            self.listing.add(&Seen { path: b"/", ..Seen::default() });
            return self.add_directory(file.as_fd(), b"");
        }
        if FileType::from_raw_mode(what.st_mode) != FileType::RegularFile {
            self.add(name.as_bytes(), &what, &[], &[]);
            return Ok(());
        }
        let ContentDigest { digest, capability } = self.content(&what, || File::open(descriptor_path(&file)))?;
        self.add(name.as_bytes(), &what, &digest, &capability);
        Ok(())
    }

    fn add_directory(&mut self, directory: BorrowedFd<'_>, above: &[u8]) -> io::Result<()> {
        check_depth(above.iter().filter(|byte| **byte == b'/').count()).map_err(io::Error::other)?;
        for name in names(directory)? {
            let path = [above, b"/", name.as_bytes()].concat();
            let failed = |error: io::Error| io::Error::new(error.kind(), format!("{}: {error}", name.display()));
            self.entry(directory, &name, &path).map_err(failed)?;
        }
        Ok(())
    }

    fn entry(&mut self, directory: BorrowedFd<'_>, name: &OsStr, path: &[u8]) -> io::Result<()> {
        let what = statat(directory, name, AtFlags::SYMLINK_NOFOLLOW)?;
        let open = |flags| cluster_paths::open(directory, name, flags | OFlags::RDONLY, Policy::NoSymlinks);
        match FileType::from_raw_mode(what.st_mode) {
            FileType::Directory => {
                self.add(path, &what, &[], &[]);
                self.add_directory(open(OFlags::DIRECTORY)?.as_fd(), path)?;
            }
            FileType::Symlink => self.add(path, &what, readlinkat(directory, name, Vec::new())?.as_bytes(), &[]),
            FileType::RegularFile => {
                let ContentDigest { digest, capability } = self.content(&what, || Ok(open(OFlags::NONBLOCK)?.into()))?;
                let is_recipe = self.recipe == Some(digest);
                self.add(path, &what, if is_recipe { b"Dockerfile" } else { &digest }, &capability);
            }
            _ => self.add(path, &what, &[], &[]),
        }
        Ok(())
    }

    /// Returns a file's digest, from the cache if possible.
    fn content(&self, what: &Stat, open: impl FnOnce() -> io::Result<File>) -> io::Result<ContentDigest> {
        if let Some(content) = self.known.and_then(|known| known.get(what)) {
            return Ok(content);
        }
        let content = read(open()?)?;
        if let Some(known) = self.known {
            known.put(what, &content);
        }
        Ok(content)
    }

    fn add(&mut self, path: &[u8], what: &Stat, content: &[u8], capability: &[u8]) {
        let mode = if self.has_modes { what.st_mode } else { what.st_mode & !0o7777 };
        let owner = self.has_owners.then_some((what.st_uid, what.st_gid));
        self.listing.add(&Seen { path, mode, owner, device: what.st_rdev, content, capability });
    }
}

/// Reads a file and returns its content digest and capabilities.
fn read(mut file: File) -> io::Result<ContentDigest> {
    check_size(file.metadata()?.len())?;
    let mut hash = Sha256::new();
    io::copy(&mut file, &mut hash)?;
    let mut capability = vec![0; MAX_CAPABILITY_BYTES];
    let length = fgetxattr(&file, "security.capability", capability.as_mut_slice()).unwrap_or_default();
    capability.truncate(length);
    Ok(ContentDigest { digest: hash.finalize().into(), capability })
}
