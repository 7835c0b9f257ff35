//! Captures a volume that has too many files to scan during a pause.
//!
//! The pause examines only the directories, and the files that changed most recently. A scan after the
//! pause then shows that all other files are still as they were before it, and so were during it.

use std::collections::{BTreeMap, HashSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::time::{Instant, SystemTime};

use super::Capture;
use super::staging::check_deadline;
use crate::limits::in_parallel;
use crate::lock;
use crate::tree::Entry;

/// The number of files that are examined although the last scan saw no change in them.
const RECENT_FILES: usize = 2_000;
/// The number of directories that a thread examines between two checks of the time.
const DIRECTORIES_PER_STEP: usize = 256;

/// What a pause examines, and what it has found.
pub(super) struct Focus {
    /// Positions in the capture's entries, which are sorted by path.
    directories: Vec<usize>,
    files: Vec<usize>,
    /// The entries that were read during the pause.
    fresh: BTreeMap<PathBuf, Entry>,
    /// The directories that had changed. All of their children are in `fresh`.
    listed: HashSet<PathBuf>,
}

impl Focus {
    pub(super) fn of(capture: &Capture) -> Self {
        let entries = &capture.entries;
        let (directories, others): (Vec<usize>, Vec<usize>) = (0..entries.len()).partition(|at| entries[*at].is_directory());
        let (mut files, mut quiet): (Vec<usize>, Vec<usize>) =
            others.into_iter().partition(|at| !entries[*at].is_settled || capture.lacks(&entries[*at]));
        if quiet.len() > RECENT_FILES {
            quiet.select_nth_unstable_by_key(RECENT_FILES, |at| std::cmp::Reverse(entries[*at].stamp.changed));
        }
        files.extend(quiet.into_iter().take(RECENT_FILES));
        Self { directories, files, fresh: BTreeMap::new(), listed: HashSet::new() }
    }

    /// Reads and copies what has changed. The writers must be paused until `deadline`.
    pub(super) fn examine(&mut self, capture: &mut Capture, deadline: Instant) -> io::Result<()> {
        let now = SystemTime::now();
        for path in self.changed_directories(capture, deadline)? {
            check_deadline(Some(deadline))?;
            self.list(capture, path, now)?;
        }
        for at in &self.files {
            let found = capture.source.describe(&capture.entries[*at].path, now)?;
            self.fresh.extend(found.map(|entry| (entry.path.clone(), entry)));
        }
        let missing: Vec<Entry> = self.fresh.values().filter(|entry| capture.lacks(entry)).cloned().collect();
        capture.staging.refresh(&capture.source, &missing, Some(deadline))
    }

    fn changed_directories(&self, capture: &Capture, deadline: Instant) -> io::Result<Vec<PathBuf>> {
        let changed = Mutex::new(Vec::new());
        in_parallel(&Vec::from_iter(self.directories.chunks(DIRECTORIES_PER_STEP)), |positions| {
            for known in positions.iter().map(|at| &capture.entries[*at]) {
                if !known.is_settled || capture.source.directory_stamp(&known.path)? != Some(known.stamp) {
                    lock(&changed).push(known.path.clone());
                }
            }
            check_deadline(Some(deadline))
        })?;
        Ok(std::mem::take(&mut *lock(&changed)))
    }

    /// Reads a directory that has changed or is gone. A known subdirectory has a check of its own.
    fn list(&mut self, capture: &Capture, path: PathBuf, now: SystemTime) -> io::Result<()> {
        let is_known = |path: &Path| self.directories.binary_search_by(|at| capture.entries[*at].path.as_path().cmp(path)).is_ok();
        let mut found = Vec::from_iter(capture.source.describe(&path, now)?);
        for child in capture.source.children(&path, now)? {
            if is_known(&child.path) { found.push(child) } else { found.extend(capture.source.scan_from(Some(child), now)?) }
        }
        self.fresh.extend(found.into_iter().map(|entry| (entry.path.clone(), entry)));
        self.listed.insert(path);
        Ok(())
    }

    /// Gives the capture the entries of the pause. If a file that was not examined has changed, returns
    /// that as the reason for another attempt, which examines it.
    pub(super) fn confirm(self, capture: &mut Capture) -> io::Result<Option<String>> {
        let is_listed = |entry: &Entry| self.listed.contains(&entry.path) || entry.path.parent().is_some_and(|it| self.listed.contains(it));
        capture.entries.retain(|entry| !is_listed(entry) && !self.fresh.contains_key(&entry.path));
        let later = capture.source.scan(SystemTime::now())?;
        if let Some(path) = first_difference(capture.entries.iter().filter(|entry| !entry.is_directory()), &later) {
            capture.entries = later;
            return Ok(Some(format!("there are too many files to examine during a pause, and others such as {path:?} keep changing")));
        }
        drop(later);
        capture.entries.extend(self.fresh.into_values());
        capture.entries.sort_by(|one, other| one.path.cmp(&other.path));
        Ok(None)
    }
}

/// Returns the path of the first expected entry that a scan does not have. Both are sorted by path.
fn first_difference<'e>(mut expected: impl Iterator<Item = &'e Entry>, scan: &[Entry]) -> Option<PathBuf> {
    let mut scan = scan.iter();
    expected.find(|entry| scan.find(|found| found.path.as_os_str() == entry.path.as_os_str()) != Some(entry)).map(|it| it.path.clone())
}
