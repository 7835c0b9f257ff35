//! What is kept in memory about a segment. Records arrive nearly in order, so summaries of a few of the
//! file's prefixes let most readers skip to its end.

use crate::segment::{self, Key, Record, key};

/// The distance between the ends of two prefixes.
const PREFIX_STEP_BYTES: u64 = 128 << 10;

/// Describes some records, regardless of their order.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Summary {
    /// The highest key.
    pub(crate) last: Key,
    pub(crate) checksum: u64,
    pub(crate) bytes: u64,
}

impl Summary {
    pub(crate) fn with(self, record: &Record) -> Self {
        let hash = crc32c::crc32c([record.at_ms.to_le_bytes(), record.sequence.to_le_bytes()].as_flattened());
        let checksum = self.checksum.wrapping_add(u64::from(hash) + 1);
        Self { last: self.last.max(key(record)), checksum, bytes: self.bytes + segment::stored_size(record) }
    }
}

/// The summaries of a segment and of its prefixes.
#[derive(Debug, Clone, Default)]
pub(crate) struct Outline {
    pub(crate) whole: Summary,
    prefixes: Vec<Prefix>,
}

#[derive(Debug, Clone, Copy)]
struct Prefix {
    own: Summary,
    /// This also covers the later records of the file whose keys are below the prefix's highest.
    with_late_records: Summary,
}

impl Outline {
    /// Adds the next record of the file.
    pub(crate) fn push(&mut self, record: &Record) {
        self.whole = self.whole.with(record);
        for prefix in self.prefixes.iter_mut().rev().take_while(|prefix| key(record) <= prefix.own.last) {
            prefix.with_late_records = prefix.with_late_records.with(record);
        }
        if self.whole.bytes >= self.prefixes.last().map_or(0, |prefix| prefix.own.bytes) + PREFIX_STEP_BYTES {
            self.prefixes.push(Prefix { own: self.whole, with_late_records: self.whole });
        }
    }

    /// Returns the longest known prefix in which all keys are lower than `key`.
    pub(crate) fn before(&self, key: Key) -> Summary {
        self.prefixes.iter().map(|prefix| prefix.own).chain([self.whole]).rfind(|prefix| prefix.last < key).unwrap_or_default()
    }

    /// Summarizes all records up to some keys, at doubling distances from the end.
    pub(crate) fn earlier(&self) -> impl Iterator<Item = Summary> {
        self.prefixes
            .iter()
            .rev()
            .zip(1_u32..)
            .filter(|(_, distance)| distance.is_power_of_two())
            .map(|(prefix, _)| prefix.with_late_records)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reader_skips_most_older_records_but_no_newer_one() {
        let mut outline = Outline::default();
        let record = |at_ms| Record { at_ms, sequence: 0, data: vec![0; 1_000] };
        (0..500).chain([900]).chain(500..900).for_each(|at_ms| outline.push(&record(at_ms)));
        let skipped = |at_ms| outline.before((at_ms, 0)).bytes / segment::stored_size(&record(0));
        assert_eq!([0, 127, 128, 400, 900, 901].map(skipped), [0, 0, 128, 384, 384, 901]);
    }
}
