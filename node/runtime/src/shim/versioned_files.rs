//! Provides secrets and configs as files on a tmpfs that only the launcher and the container can
//! see. They are never written to the host's file systems, and the kernel frees them when the
//! container's last process exits.
//!
//! The agent sends the contents concatenated in a memfd. The launcher unpacks them in its own mount
//! namespace.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read as _, Seek as _, Write as _};
use std::ops::Range;
use std::os::fd::OwnedFd;
use std::os::unix::fs::{FileExt as _, OpenOptionsExt as _, fchown};
use std::path::Path;

use cluster_types::{FileMount, Payload};
use rustix::fs::{MemfdFlags, Mode, fchmod, memfd_create};
use rustix::mount::MountAttrFlags;

use super::mount;
use crate::record::private_dir;

/// Writes the contents to a memfd for the launcher. Returns the descriptor and the size of each
/// item.
pub(crate) fn pack(values: &[Payload]) -> io::Result<(Vec<OwnedFd>, Vec<usize>)> {
    if values.is_empty() {
        return Ok(Default::default());
    }
    let mut file = File::from(memfd_create("cluster-values", MemfdFlags::CLOEXEC)?);
    values.iter().try_for_each(|value| file.write_all(value.bytes()))?;
    Ok((vec![file.into()], values.iter().map(|value| value.bytes().len()).collect()))
}

/// The secrets and configs that the launcher received: one file, and the byte range of each item.
pub(super) struct Contents<'a> {
    file: Option<File>,
    places: Vec<(&'a FileMount, Range<u64>)>,
    variables: Vec<Range<u64>>,
}

/// Reads one item. It uses positioned reads, because a killed launcher may have moved the shared
/// file offset.
struct RangeReader<'a> {
    file: &'a Option<File>,
    place: Range<u64>,
}

impl io::Read for RangeReader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let Some(file) = self.file.as_ref().filter(|_| !self.place.is_empty()) else { return Ok(0) };
        let most = usize::try_from(self.place.end - self.place.start).map_or(buffer.len(), |left| left.min(buffer.len()));
        match file.read_at(buffer.get_mut(..most).unwrap_or_default(), self.place.start)? {
            0 => Err(io::Error::new(io::ErrorKind::UnexpectedEof, "the received content is truncated")),
            read => {
                self.place.start += read as u64;
                Ok(read)
            }
        }
    }
}

impl<'a> Contents<'a> {
    /// Matches the received items to the spec's secrets and configs. Any further items are
    /// environment variables.
    pub(super) fn of(mounts: &'a [FileMount], sizes: &[usize], files: Vec<OwnedFd>) -> io::Result<Self> {
        if sizes.len() < mounts.len() {
            return Err(io::Error::other(format!("received only {} of {} secrets and configs", sizes.len(), mounts.len())));
        }
        let mut ends = sizes.iter().scan(0, |end, size| {
            let begin = *end;
            *end += *size as u64;
            Some(begin..*end)
        });
        let places = mounts.iter().zip(ends.by_ref()).collect();
        Ok(Self { file: files.into_iter().next().map(File::from), places, variables: ends.collect() })
    }

    /// Returns the secrets that are passed only as environment variables, as `NAME=value`.
    pub(super) fn variables(&self) -> io::Result<Vec<String>> {
        self.variables.iter().map(|place| io::read_to_string(self.reader(place))).collect()
    }

    /// Returns the values of the stack's stored variables, by name.
    pub(super) fn stored_variables(&self) -> io::Result<BTreeMap<String, String>> {
        let stored = self.places.iter().filter_map(|(mount, place)| Some((mount.variable()?, place)));
        stored.map(|(name, place)| Ok((name.to_owned(), io::read_to_string(self.reader(place))?))).collect()
    }

    /// Copies one item to a file. The copy happens in the kernel, so the secret never enters the
    /// memory of this process, which becomes the container's PID 1.
    fn copy(&self, place: &Range<u64>, file: &mut File) -> io::Result<()> {
        let Some(mut contents) = self.file.as_ref() else { return Ok(()) };
        contents.seek(io::SeekFrom::Start(place.start))?;
        let size = place.end - place.start;
        let copied = io::copy(&mut contents.take(size), file)?;
        if copied == size { Ok(()) } else { Err(io::Error::new(io::ErrorKind::UnexpectedEof, "the received content is truncated")) }
    }

    fn reader(&self, place: &Range<u64>) -> RangeReader<'_> {
        RangeReader { file: &self.file, place: place.clone() }
    }

    /// Returns the tar archive that populates the new volume at `target`, by concatenating its
    /// chunks.
    pub(super) fn initial_volume_archive(&self, target: &str) -> Option<Box<dyn io::Read + '_>> {
        let pieces = self.places.iter().filter(|(value, _)| value.fills && value.target == target).map(|(_, place)| self.reader(place));
        pieces.fold(None, |all, next| match all {
            None => Some(Box::new(next)),
            Some(all) => Some(Box::new(all.chain(next))),
        })
    }
}

/// Creates the files in `dir`, each named after its index in the spec.
pub(super) fn unpack(dir: &Path, contents: &Contents<'_>, context: Option<&str>) -> io::Result<()> {
    let files = || contents.places.iter().enumerate().filter(|(_, (value, _))| !value.fills);
    // tmpfs allocates whole pages, so add slack for each file when sizing the mount.
    let page = crate::page::size() as u64;
    let size: u64 = files().map(|(_, (_, place))| place.end - place.start + 2 * page).sum();
    if size == 0 {
        return Ok(());
    }
    private_dir(dir)?;
    mount_tmpfs(dir, size + page, context)?;
    for (place, (value, content)) in files() {
        let mut file = File::options().write(true).create_new(true).mode(0o600).open(dir.join(place.to_string()))?;
        contents.copy(content, &mut file).map_err(|error| io::Error::new(error.kind(), format!("{value}: {error}")))?;
        fchown(&file, Some(value.uid), Some(value.gid))?;
        fchmod(&file, Mode::from_raw_mode(value.mode))?;
    }
    Ok(())
}

/// Mounts a tmpfs, with `noswap` if the kernel supports it (Linux 6.4). We use `fsconfig` because,
/// unlike `mount(2)`, it rejects an unsupported option without writing an error to the kernel log.
fn mount_tmpfs(dir: &Path, size: u64, context: Option<&str>) -> io::Result<()> {
    let options = ["mode=0755".to_owned(), format!("size={size}"), "noswap".to_owned()];
    let create =
        |options| mount::new_with_context("tmpfs", options, MountAttrFlags::MOUNT_ATTR_NOSUID | MountAttrFlags::MOUNT_ATTR_NODEV, context);
    let memory = match create(&options) {
        Err(error) if error.raw_os_error() == Some(libc::EINVAL) => create(&options[..2]),
        other => other,
    };
    mount::attach(memory?, File::open(dir)?)
}
