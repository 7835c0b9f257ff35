//! Segment file names. A name contains the number of the segment's first frame, so that a missing
//! segment is detected, and a random salt that seeds the segment's checksums.
//!
//! Workers control some of the text that ends up in the log. Without knowing the salt, they cannot
//! craft text that parses as a frame, which would look like corruption after a power failure. The
//! salt is in the file name because a name is never torn.

/// The size of a segment in bytes. The next segment is preallocated, so the log uses at least twice
/// this much disk space.
pub const SEGMENT_BYTES: u64 = 8 << 20;

/// The file name of the preallocated spare segment.
pub const SPARE_FILE: &str = "reserve";

/// The file extension of segments.
const EXTENSION: &str = ".log";

/// The parts of a segment's file name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SegmentName {
    /// The sequence number of the segment's first frame.
    pub first_frame: u64,
    /// The seed of the frame checksums. It is zero for segments from earlier versions, whose names
    /// have no salt.
    pub salt: u32,
}

impl SegmentName {
    /// Returns the file name. Names sort in the order of their first frames.
    #[must_use]
    pub fn file_name(self) -> String {
        format!("{:020}-{:08x}{EXTENSION}", self.first_frame, self.salt)
    }

    /// Parses a file name. Returns `None` if it is not a segment name.
    #[must_use]
    pub fn parse(name: &str) -> Option<Self> {
        let (digits, salt) = match name.strip_suffix(EXTENSION)?.split_once('-') {
            Some((digits, salt)) => (digits, Some(salt).filter(|salt| salt.len() == 8)?),
            None => (name.strip_suffix(EXTENSION)?, "0"),
        };
        let first_frame = Some(digits).filter(|digits| digits.len() == 20)?.parse().ok()?;
        Some(Self { first_frame, salt: u32::from_str_radix(salt, 16).ok()? })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn segment_names_round_trip_and_other_names_are_rejected() {
        let label = SegmentName { first_frame: 42, salt: 0xF00D };
        assert_eq!(SegmentName::parse(&label.file_name()), Some(label));
        assert_eq!(
            SegmentName::parse("00000000000000000042.log"),
            Some(SegmentName { first_frame: 42, salt: 0 }),
            "a name from an earlier version"
        );
        assert!(SegmentName { first_frame: 9, salt: 7 }.file_name() < SegmentName { first_frame: 10, salt: 3 }.file_name());
        for other in [SPARE_FILE, "42.log", "snapshot", "0000000000000000004x.log", "00000000000000000042-1.log"] {
            assert_eq!(SegmentName::parse(other), None, "{other}");
        }
    }
}
