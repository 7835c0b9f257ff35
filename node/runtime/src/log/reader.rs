//! Streams a container's log, with support for `tail`, `since` and `follow`. Followers are woken by
//! inotify and never poll.

use std::collections::VecDeque;
use std::io::{self, Read, Seek, SeekFrom};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use futures::{StreamExt, stream};

use super::dir_watch::DirWatch;
use super::{files, format};
use crate::{LogLine, LogOptions, LogStream, RuntimeError};

/// The size of one read.
const CHUNK_BYTES: usize = 64 * 1024;

/// The state of one log stream.
struct Reader {
    dir: PathBuf,
    options: LogOptions,
    /// The file being read, or `None` until the first one exists.
    current: Option<(u64, std::fs::File)>,
    /// The bytes of an incomplete record.
    torn: Vec<u8>,
    ready: VecDeque<LogLine>,
    watch: Option<DirWatch>,
    /// The file that appears when the container has exited and the log is complete.
    end_mark: PathBuf,
    finished: bool,
}

/// Streams the log in `dir`. When following, the stream ends once `end_mark` exists and all lines
/// have been read, or when the directory is removed.
pub(crate) fn read(dir: &Path, end_mark: PathBuf, options: LogOptions) -> Result<LogStream, RuntimeError> {
    let failed = |error: io::Error| RuntimeError::Failed(format!("cannot read the log in {}: {error}", dir.display()));
    let watch = if options.follow { Some(DirWatch::of(dir).map_err(failed)?) } else { None };
    let current = match options.tail {
        Some(count) => tail_start(dir, count).map_err(failed)?,
        None => None,
    };
    let reader =
        Reader { dir: dir.to_owned(), options, current, torn: Vec::new(), ready: VecDeque::new(), watch, end_mark, finished: false };
    Ok(stream::unfold(reader, Reader::next).boxed())
}

impl Reader {
    async fn next(mut self) -> Option<(Result<LogLine, RuntimeError>, Self)> {
        loop {
            if let Some(line) = self.ready.pop_front() {
                return Some((Ok(line), self));
            }
            if self.finished {
                return None;
            }
            match self.advance().await {
                Ok(true) => {}
                Ok(false) => return None,
                Err(error) => {
                    self.finished = true;
                    return Some((Err(RuntimeError::Failed(format!("cannot read the log: {error}"))), self));
                }
            }
        }
    }

    /// Reads more lines or waits for a change. Returns false at the end of the log.
    async fn advance(&mut self) -> io::Result<bool> {
        // Check for the end marker before reading. Nothing is written after the marker appears, so
        // if it exists now, the read below sees every remaining line.
        let ended = self.end_mark.exists() || !self.dir.exists();
        if self.fill()? {
            return Ok(true);
        }
        match (&mut self.watch, ended) {
            (Some(watch), false) => {
                // Thousands of followers may wait here, so free the buffer first.
                self.ready.shrink_to_fit();
                watch.next().await;
                Ok(true)
            }
            (Some(_) | None, _) => Ok(false),
        }
    }

    /// Reads the next chunk of the log. Returns false if no data is available.
    fn fill(&mut self) -> io::Result<bool> {
        let mut chunk = vec![0; CHUNK_BYTES];
        loop {
            let Some((number, file)) = &mut self.current else {
                match self.open_next_file(0)? {
                    true => continue,
                    false => return Ok(false),
                }
            };
            let number = *number;
            let next_exists = next_file_number(&self.dir, number)?.is_some();
            let count = file.read(&mut chunk)?;
            if count > 0 {
                self.parse_records(&chunk[..count]);
                return Ok(true);
            }
            if !next_exists || !self.open_next_file(number)? {
                return Ok(false);
            }
        }
    }

    /// Opens the first file after `number`. Returns false if there is none.
    fn open_next_file(&mut self, number: u64) -> io::Result<bool> {
        while let Some(next) = next_file_number(&self.dir, number)? {
            match std::fs::File::open(files::path(&self.dir, next)) {
                Ok(file) => {
                    if number > 0 && next > number + 1 {
                        tracing::warn!(log = %self.dir.display(), "a log reader fell behind; some lines were rotated away before they were read");
                    }
                    self.torn.clear();
                    self.current = Some((next, file));
                    return Ok(true);
                }
                // The file was rotated away after it was listed.
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => return Err(error),
            }
        }
        Ok(false)
    }

    fn parse_records(&mut self, bytes: &[u8]) {
        for part in bytes.split_inclusive(|byte| *byte == b'\n') {
            self.torn.extend_from_slice(part);
            if self.torn.last() == Some(&b'\n') {
                self.torn.pop();
                let since = self.options.since_ns.unwrap_or(0);
                self.ready.extend(format::decode(&self.torn).filter(|line| line.at_ns >= since));
                self.torn.clear();
            }
        }
    }
}

fn next_file_number(dir: &Path, number: u64) -> io::Result<Option<u64>> {
    match files::numbers(dir) {
        Ok(numbers) => Ok(numbers.into_iter().find(|next| *next > number)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

/// Returns the log file that contains the `count`th record from the end, positioned at that record.
/// Returns `None` if the log has fewer records and must be read from the start.
fn tail_start(dir: &Path, count: u64) -> io::Result<Option<(u64, std::fs::File)>> {
    let mut wanted = count;
    for number in files::numbers(dir)?.into_iter().rev() {
        let mut file = std::fs::File::open(files::path(dir, number))?;
        if let Some(position) = start_in(&file, &mut wanted)? {
            file.seek(SeekFrom::Start(position))?;
            return Ok(Some((number, file)));
        }
    }
    Ok(None)
}

/// Like [`start_of_last`], but for a file. The file can be very large, so it is read backward in
/// chunks.
fn start_in(file: &std::fs::File, wanted: &mut u64) -> io::Result<Option<u64>> {
    let (mut end, mut chunk) = (file.metadata()?.len(), vec![0; CHUNK_BYTES]);
    loop {
        let begin = end.saturating_sub(CHUNK_BYTES as u64);
        let count = file.read_at(&mut chunk[..usize::try_from(end - begin).unwrap_or(CHUNK_BYTES)], begin)?;
        // A record that crosses the chunk's start is left for the next read. No valid record is as
        // long as a chunk.
        let cut = chunk[..count.saturating_sub(1)].iter().position(|byte| *byte == b'\n').filter(|_| begin > 0).map_or(0, |at| at + 1);
        match start_of_last(&chunk[cut..count], wanted) {
            None if begin > 0 => end = begin + cut as u64,
            found => return Ok(found.map(|position| begin + (cut + position) as u64)),
        }
    }
}

/// Returns the offset of the last `wanted` records in `bytes`. If there are fewer, subtracts their
/// number from `wanted` and returns `None`.
fn start_of_last(bytes: &[u8], wanted: &mut u64) -> Option<usize> {
    let mut end = bytes.len();
    loop {
        if *wanted == 0 {
            return Some(end);
        }
        if end == 0 {
            return None;
        }
        let start = bytes[..end - 1].iter().rposition(|byte| *byte == b'\n').map_or(0, |at| at + 1);
        if format::decode(&bytes[start..end - 1]).is_some() {
            *wanted -= 1;
        }
        end = start;
    }
}
