//! Searches the current and archived logs of services, and merges the lines in time order.

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use cluster_types::{LogFilter, TaskId};

use super::scan::FileScan;
use super::{COMPRESSED, LiveLog, LogArchive, LogOrigin, PLAIN, entries, is_plain_name};
use crate::log::files;
use crate::{LogLine, RuntimeError};

/// What to search for.
#[derive(Debug, Clone)]
pub struct LogSearch {
    /// The names of the services.
    pub services: Vec<String>,
    /// The lines to return.
    pub filter: LogFilter,
    /// If set, only this many of each task's last matching lines are returned.
    pub tail: Option<u64>,
}

/// A line that a search found, or the error for a file that it could not read.
#[derive(Debug)]
pub struct FoundLine {
    /// The task that wrote the line.
    pub origin: Arc<LogOrigin>,
    /// The line.
    pub line: Result<LogLine, RuntimeError>,
}

/// One file of a log.
pub(crate) struct LogFile {
    pub(crate) origin: Arc<LogOrigin>,
    /// The paths that the file has in the course of its life. It can move on during a search.
    paths: Vec<PathBuf>,
}

impl LogArchive {
    /// Lists the files of services, ordered by task and number.
    pub(crate) fn files_of(&self, services: &[String], live: &[LiveLog]) -> Vec<LogFile> {
        let mut found: BTreeMap<(LogOrigin, u64), Vec<PathBuf>> = BTreeMap::new();
        for log in live.iter().filter(|log| services.contains(&log.origin.service)) {
            let numbers = files::numbers(&log.directory).unwrap_or_default();
            found.extend(numbers.into_iter().map(|number| ((log.origin.clone(), number), vec![files::path(&log.directory, number)])));
        }
        for service in services.iter().filter(|service| is_plain_name(service)) {
            for key in entries(&self.0.join(service)).filter_map(|path| LogOrigin::of_file(service, &path)) {
                found.entry(key).or_default();
            }
        }
        let complete = |((origin, number), mut paths): ((LogOrigin, u64), Vec<PathBuf>)| {
            paths.extend([PLAIN, COMPRESSED].map(|extension| self.path(&origin, number, extension)));
            LogFile { origin: Arc::new(origin), paths }
        };
        found.into_iter().map(complete).collect()
    }
}

impl LogSearch {
    /// Returns the matching lines of `files`. The iterator blocks, and ends early once `is_wanted`
    /// returns false.
    pub(crate) fn run<'a>(&'a self, files: &'a [LogFile], is_wanted: &'a dyn Fn() -> bool) -> impl Iterator<Item = FoundLine> {
        let matches = || Merge::new(files, &self.filter).take_while(|_| is_wanted()).flatten();
        // Counting the lines first needs no memory, whatever the size of the tail.
        let mut remaining: BTreeMap<TaskId, u64> = BTreeMap::new();
        if self.tail.is_some() {
            matches().filter(|found| found.line.is_ok()).for_each(|found| *remaining.entry(found.origin.task).or_default() += 1);
        }
        matches().filter(move |found| {
            let Some(tail) = self.tail.filter(|_| found.line.is_ok()) else { return true };
            let remaining = remaining.entry(found.origin.task).or_default();
            (1..=tail).contains(&std::mem::replace(remaining, remaining.saturating_sub(1)))
        })
    }
}

/// How far the merge has read a file.
enum Progress {
    /// The time of its first line is not known yet.
    New,
    /// The file stays closed until the merge reaches its first line, which limits the open files.
    Waiting,
    /// This is the file's next matching line.
    Open(FileScan, LogLine),
}

/// Merges files. Each step reads from one file, and may produce a line.
struct Merge<'a> {
    files: &'a [LogFile],
    filter: &'a LogFilter,
    /// The unfinished files, by the time of their next line and their index.
    queue: BTreeMap<(u64, usize), Progress>,
    failure: Option<FoundLine>,
}

impl<'a> Merge<'a> {
    fn new(files: &'a [LogFile], filter: &'a LogFilter) -> Self {
        Self { files, filter, queue: (0..files.len()).map(|index| ((0, index), Progress::New)).collect(), failure: None }
    }

    fn start(&self, file: &LogFile) -> io::Result<Option<(u64, Progress)>> {
        let Some(mut scan) = FileScan::open(&file.paths, self.filter.since_ns)? else { return Ok(None) };
        Ok(scan.next_time()?.filter(|first| *first <= self.filter.until_ns).map(|first| (first, Progress::Waiting)))
    }

    fn advance(&self, scan: Option<FileScan>) -> io::Result<Option<(u64, Progress)>> {
        let Some(mut scan) = scan else { return Ok(None) };
        Ok(scan.next_match(self.filter)?.map(|line| (line.at_ns, Progress::Open(scan, line))))
    }
}

impl Iterator for Merge<'_> {
    type Item = Option<FoundLine>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.failure.is_some() {
            return Some(self.failure.take());
        }
        let ((_, index), progress) = self.queue.pop_first()?;
        let file = self.files.get(index)?;
        let found = |line| FoundLine { origin: Arc::clone(&file.origin), line };
        let (line, next) = match progress {
            Progress::New => (None, self.start(file)),
            Progress::Waiting => (None, FileScan::open(&file.paths, self.filter.since_ns).and_then(|scan| self.advance(scan))),
            Progress::Open(scan, line) => (Some(line), self.advance(Some(scan))),
        };
        match next {
            Ok(next) => self.queue.extend(next.map(|(at_ns, progress)| ((at_ns, index), progress))),
            Err(error) => self.failure = Some(found(Err(RuntimeError::Failed(format!("a part of the log cannot be read: {error}"))))),
        }
        Some(line.map(|line| found(Ok(line))))
    }
}
