//! Rebuilds the log contents from the segment files at startup.
//!
//! A torn write at the end of the log is discarded and zeroed. Any other inconsistency stops the
//! manager, because acknowledged data may be lost. Recovery is idempotent, so a crash during
//! recovery is safe.

use cluster_types::bug;

use super::LogError;
use super::body::{self, FramePosition};
use super::contents::LogContents;
use super::frame;
use super::record::Record;
use super::segment::SegmentName;
use crate::disk::{Disk, DiskFile};
use crate::encryption::KeySet;

/// A recovered segment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Segment {
    /// The file name.
    pub name: String,
    /// The highest entry index in the segment, or `None` if it has no entries.
    pub last_index: Option<u64>,
}

/// The result of recovery.
pub struct Recovered {
    /// The contents of the log.
    pub contents: LogContents,
    /// All segments except the last, oldest first.
    pub closed: Vec<Segment>,
    /// The last segment, which receives new writes, or `None` if there is no log yet.
    pub active: Option<ActiveSegment>,
    /// The sequence number of the next frame.
    pub next_frame: u64,
    /// The number of bytes discarded from a torn write.
    pub torn_bytes: u64,
}

/// The segment that receives new writes.
pub struct ActiveSegment {
    /// The segment's name and last entry index.
    pub segment: Segment,
    /// The seed of the segment's checksums.
    pub salt: u32,
    /// The open file.
    pub file: Box<dyn DiskFile>,
    /// The byte offset of the next frame.
    pub offset: u64,
    /// Size of the file, in bytes.
    pub size: u64,
}

/// Reads the log from `disk`.
///
/// # Errors
/// Fails if the log cannot be read or decrypted, is corrupt, is missing a segment, or was written
/// by another version.
pub fn recover(disk: &dyn Disk, seals: &KeySet) -> Result<Recovered, LogError> {
    let names = disk.names().map_err(LogError::io("listing the segments"))?;
    let segments: Vec<(String, SegmentName)> =
        names.into_iter().filter_map(|name| SegmentName::parse(&name).map(|label| (name, label))).collect();
    let mut log = Recovered { contents: LogContents::default(), closed: Vec::new(), active: None, next_frame: 1, torn_bytes: 0 };
    for (place, (name, label)) in segments.iter().enumerate() {
        log.check_order(name, label.first_frame, place == 0)?;
        let source = SegmentSource { disk, seals, name, salt: label.salt };
        log.read_segment(&source, place + 1 == segments.len())?;
    }
    Ok(log)
}

/// A segment to read.
struct SegmentSource<'a> {
    disk: &'a dyn Disk,
    seals: &'a KeySet,
    name: &'a str,
    salt: u32,
}

/// The leading part of a segment that consists of valid frames.
struct ValidPrefix {
    /// The byte offset at which the valid frames end.
    end: usize,
    last_index: Option<u64>,
}

impl Recovered {
    fn read_segment(&mut self, from: &SegmentSource<'_>, last: bool) -> Result<(), LogError> {
        let SegmentSource { disk, name, salt, .. } = *from;
        let file = disk.open(name).map_err(LogError::io("opening a segment"))?;
        let bytes = file.read_all().map_err(LogError::io("reading a segment"))?;
        let valid = self.read_frames(&bytes, from)?;
        let rest = &bytes[valid.end..];
        // A segment is only started once all earlier data is durable, so invalid data in any
        // segment except the last is corruption.
        let torn = rest.iter().rposition(|byte| *byte != 0).map_or(0, |place| place + 1);
        if torn > 0 && (!last || frame::any_after(rest, self.next_frame, salt)) {
            return Err(LogError::Corrupt { file: name.to_owned(), offset: valid.end as u64, sequence: self.next_frame });
        }
        let segment = Segment { name: name.to_owned(), last_index: valid.last_index };
        if last {
            self.torn_bytes = torn as u64;
            self.active = Some(reopen(file, segment, salt, &bytes, valid.end, torn)?);
        } else {
            self.closed.push(segment);
        }
        Ok(())
    }

    /// Checks that a segment continues the previous one. The first segment determines where the log
    /// begins.
    fn check_order(&mut self, name: &str, starts: u64, first: bool) -> Result<(), LogError> {
        if first {
            self.next_frame = starts;
        } else if starts != self.next_frame {
            return Err(LogError::MissingSegment { before: self.next_frame - 1, file: name.to_owned() });
        }
        Ok(())
    }

    fn read_frames(&mut self, bytes: &[u8], from: &SegmentSource<'_>) -> Result<ValidPrefix, LogError> {
        let salt = from.salt;
        let mut valid = ValidPrefix { end: 0, last_index: None };
        while let Some(frame) = frame::read(&bytes[valid.end..], salt).filter(|frame| frame.sequence == self.next_frame) {
            let opened = body::read(frame.body, FramePosition { sequence: frame.sequence, salt }, from.seals);
            let opened = opened.map_err(|source| LogError::Decrypt { file: from.name.to_owned(), source })?;
            let mut records = &*opened;
            while !records.is_empty() {
                let record = Record::decode(&mut records)?;
                if let Record::Entry(entry) = &record {
                    valid.last_index = valid.last_index.max(Some(entry.log_id.index));
                }
                if !(bug!(VoteForgotten) && matches!(record, Record::Vote(_))) {
                    self.contents.apply(record);
                }
            }
            valid.end += frame::HEADER_LEN + frame.body.len();
            self.next_frame += 1;
        }
        Ok(valid)
    }
}

/// Prepares the last segment for writing. Zeroes a torn write in place, which needs no free space.
/// Then syncs the file: a killed process may have written data without syncing it, and that data
/// now counts as an acknowledged part of the log.
fn reopen(file: Box<dyn DiskFile>, segment: Segment, salt: u32, bytes: &[u8], end: usize, torn: usize) -> Result<ActiveSegment, LogError> {
    if torn > 0 && !bug!(TornEndStays) {
        file.write_at(end as u64, &vec![0; torn]).map_err(LogError::io("erasing a torn write"))?;
    }
    if !bug!(ReadNotSynced) {
        file.sync().map_err(LogError::io("syncing the recovered segment"))?;
    }
    Ok(ActiveSegment { segment, salt, file, offset: end as u64, size: bytes.len() as u64 })
}
