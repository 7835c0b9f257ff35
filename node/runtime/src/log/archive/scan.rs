//! Reads the matching lines of one log file, which may be compressed.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Read as _, Seek as _, SeekFrom};
use std::path::PathBuf;
use std::time::{Duration, UNIX_EPOCH};

use cluster_types::LogFilter;

use super::COMPRESSED;
use crate::LogLine;
use crate::log::format::Record;

/// The size of the read buffer. No valid record is this long.
const BUFFER_BYTES: usize = 64 << 10;
/// How much a file's modification time may lag behind the time of its last line.
const MODIFICATION_LAG: Duration = Duration::from_secs(2);

/// An open log file.
pub(super) struct FileScan {
    reader: Box<dyn BufRead>,
    record: Vec<u8>,
}

impl FileScan {
    /// Opens the first of `paths` that exists. Returns `None` if the file is gone, or ends before
    /// `since_ns`.
    pub(super) fn open(paths: &[PathBuf], since_ns: u64) -> io::Result<Option<Self>> {
        for path in paths {
            let mut file = match File::open(path) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                opened => opened?,
            };
            let metadata = file.metadata()?;
            if metadata.modified()? + MODIFICATION_LAG < UNIX_EPOCH + Duration::from_nanos(since_ns) {
                break;
            }
            let reader: Box<dyn BufRead> = if path.extension().is_some_and(|extension| extension == COMPRESSED) {
                Box::new(BufReader::with_capacity(BUFFER_BYTES, zstd::Decoder::new(file)?))
            } else {
                let start = seek_before(&mut file, metadata.len(), since_ns)?;
                Box::new(BufReader::with_capacity(BUFFER_BYTES, file.take(metadata.len().saturating_sub(start))))
            };
            return Ok(Some(Self { reader, record: Vec::new() }));
        }
        Ok(None)
    }

    /// Returns the time of the next line.
    pub(super) fn next_time(&mut self) -> io::Result<Option<u64>> {
        find_record(&mut self.reader, &mut self.record, |record| Some(record.at_ns))
    }

    /// Returns the next line that matches.
    pub(super) fn next_match(&mut self, filter: &LogFilter) -> io::Result<Option<LogLine>> {
        find_record(&mut self.reader, &mut self.record, |record| filter.matches(record.at_ns, record.text).then(|| record.to_line()))
    }
}

/// Reads records until `select` returns a value. Damaged and incomplete records are skipped.
fn find_record<T>(reader: &mut dyn BufRead, buffer: &mut Vec<u8>, select: impl Fn(Record<'_>) -> Option<T>) -> io::Result<Option<T>> {
    loop {
        buffer.clear();
        if reader.take(BUFFER_BYTES as u64).read_until(b'\n', buffer)? == 0 {
            return Ok(None);
        }
        if let Some(found) = buffer.strip_suffix(b"\n").and_then(Record::parse).and_then(&select) {
            return Ok(Some(found));
        }
    }
}

/// Positions a file at a record shortly before `since_ns`, with a binary search. Returns the position.
fn seek_before(file: &mut File, length: u64, since_ns: u64) -> io::Result<u64> {
    let (mut low, mut high, mut buffer) = (0, length, Vec::new());
    while since_ns > 0 && high.saturating_sub(low) > BUFFER_BYTES as u64 {
        let middle = file.seek(SeekFrom::Start(low.midpoint(high)))?;
        let mut reader = BufReader::new(&mut *file);
        let start = middle + reader.skip_until(b'\n')? as u64;
        match find_record(&mut reader, &mut buffer, |record| Some(record.at_ns))? {
            Some(at_ns) if at_ns < since_ns => low = start,
            Some(_) | None => high = middle,
        }
    }
    file.seek(SeekFrom::Start(low))
}
