//! Writes the archive. Each service has a directory, in which each file is a sequence of Zstandard frames
//! and is named after the time of its creation. A file is never continued after an error or a restart, so
//! only its last frame can be incomplete.

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, File};
use std::io::{self, Write as _};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use cluster_runtime::log::archive::retention::{self, DiskSpace, StoredFile};
use cluster_types::route::archive::{LineHead, parse_line, write_line};

/// The longest time between two checks for files to delete.
pub(crate) const TRIM_INTERVAL: Duration = Duration::from_secs(3_600);
/// The size and the age at which a file is closed. Files are deleted as a whole.
const MAX_FILE_BYTES: u64 = 4 << 20;
const MAX_FILE_AGE: Duration = Duration::from_secs(86_400);
const COMPRESSION_LEVEL: i32 = 1;

/// The writer of an archive.
pub struct Archive {
    directory: PathBuf,
    services: BTreeMap<String, ServiceState>,
    /// When old files were last deleted, and how much has been written since.
    trimmed: (SystemTime, u64),
    /// The time at which the ages of files are measured, if that is not the time of the requests.
    pub(crate) age_time: Option<SystemTime>,
}

#[derive(Default)]
struct ServiceState {
    /// The file that is being continued, and the time of its creation.
    file: Option<(PathBuf, SystemTime)>,
    /// The number of requests that could not be written, and the reason.
    lost: Option<(u64, String)>,
}

/// Returns the directory of a service, unless the name could lead elsewhere.
pub(crate) fn service_directory(archive: &Path, service: &str) -> io::Result<PathBuf> {
    let is_name = !service.is_empty() && service.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte));
    is_name.then(|| archive.join(service)).ok_or_else(|| io::ErrorKind::NotFound.into())
}

/// Returns the files of a service, the oldest first.
pub(crate) fn files(directory: &Path) -> io::Result<Vec<StoredFile>> {
    let describe = |entry: fs::DirEntry| {
        let metadata = entry.metadata().ok()?;
        Some(StoredFile { path: entry.path(), bytes: metadata.len(), modified: metadata.modified().ok()? })
    };
    let mut files = Vec::from_iter(fs::read_dir(directory)?.flatten().filter_map(describe));
    files.sort_by(|one, other| one.path.cmp(&other.path));
    Ok(files)
}

pub(crate) fn millis(time: SystemTime) -> u64 {
    time.duration_since(UNIX_EPOCH).unwrap_or_default().as_millis().try_into().unwrap_or(u64::MAX)
}

impl Archive {
    /// Creates a writer for a directory.
    #[must_use]
    pub fn new(directory: PathBuf) -> Self {
        Self { directory, services: BTreeMap::new(), trimmed: (UNIX_EPOCH, 0), age_time: None }
    }

    /// Appends lines to the files of some services. Those that cannot be written are counted.
    pub fn store(&mut self, batches: &[(String, String)], now: SystemTime) {
        for (service, lines) in batches {
            let (mut state, mut text) = (self.services.remove(service).unwrap_or_default(), String::new());
            if let Some((count, _)) = state.lost {
                write_line(&mut text, millis(now), LineHead::Missed(count), std::iter::empty(), &[]);
            }
            text.push_str(lines);
            state.lost = self.append(service, &mut state.file, &text, now).err().map(|error| (request_count(&text), error.to_string()));
            self.services.insert(service.clone(), state);
        }
        if now.duration_since(self.trimmed.0).unwrap_or(TRIM_INTERVAL) >= TRIM_INTERVAL {
            self.trim(now);
        }
    }

    /// Says why the latest requests of a service are not in the archive.
    pub(crate) fn failure(&self, service: &str) -> Option<String> {
        self.services
            .get(service)?
            .lost
            .as_ref()
            .map(|(count, reason)| format!("the last {count} requests could not be archived: {reason}"))
    }

    fn append(&mut self, service: &str, current: &mut Option<(PathBuf, SystemTime)>, text: &str, now: SystemTime) -> io::Result<()> {
        let directory = service_directory(&self.directory, service)?;
        DirBuilder::new().recursive(true).mode(0o700).create(&directory)?;
        let disk = DiskSpace::of(&directory)?;
        if !disk.has_room() {
            self.trimmed.0 = UNIX_EPOCH;
            return Err(io::Error::other("the disk is almost full"));
        }
        let continued = current.take().filter(|(_, created)| now.duration_since(*created).is_ok_and(|age| age < MAX_FILE_AGE));
        let (path, created) = continued.unwrap_or_else(|| (directory.join(format!("{:015}.zst", millis(now))), now));
        let (mut file, frame) =
            (File::options().append(true).create(true).open(&path)?, zstd::bulk::compress(text.as_bytes(), COMPRESSION_LEVEL)?);
        file.write_all(&frame)?;
        let limit = MAX_FILE_BYTES.min(disk.share() / 8);
        *current = (file.metadata()?.len() < limit).then_some((path, created));
        self.trimmed.1 += frame.len() as u64;
        if self.trimmed.1 >= limit {
            self.trim(now);
        }
        Ok(())
    }

    fn trim(&mut self, now: SystemTime) {
        self.trimmed = (now, 0);
        let (Ok(entries), Ok(disk)) = (fs::read_dir(&self.directory), DiskSpace::of(&self.directory)) else { return };
        let stored = entries.flatten().flat_map(|entry| files(&entry.path()).unwrap_or_default()).collect();
        for path in retention::expired(stored, disk, self.age_time.unwrap_or(now)) {
            match fs::remove_file(&path) {
                // This succeeds only after the last file of a service.
                Ok(()) => drop(path.parent().map(fs::remove_dir)),
                Err(error) => tracing::warn!(%error, path = %path.display(), "failed to delete archived requests"),
            }
        }
        self.services.retain(|_, state| state.lost.is_some() || state.file.as_ref().is_some_and(|(path, _)| path.exists()));
    }
}

fn request_count(text: &str) -> u64 {
    text.split_inclusive('\n').filter_map(parse_line).map(|(_, head, _)| if let LineHead::Missed(count) = head { count } else { 1 }).sum()
}
