//! Frames: the unit that one write and one `fdatasync` make durable.
//!
//! At most one frame is in flight; the next one is written only after the previous one is durable.
//! An invalid frame followed by a valid one therefore means corruption. An invalid frame at the end
//! of the log is a torn write, which was never acknowledged.
//!
//! Layout (little endian): magic `CLF1`, CRC-32C of the rest of the frame seeded with the segment's
//! salt, body length (4 bytes), sequence number (8 bytes), body.

/// The first bytes of every frame.
const MAGIC: [u8; 4] = *b"CLF1";
/// The length of the frame header.
pub const HEADER_LEN: usize = 20;

/// Returns a buffer with space for the frame header. The caller appends records to it.
#[must_use]
pub fn start() -> Vec<u8> {
    vec![0; HEADER_LEN]
}

/// Fills in the header of a frame created by [`start`].
///
/// # Panics
/// Panics if `frame` is shorter than the header, which cannot happen if [`start`] created it.
pub fn finish(frame: &mut [u8], sequence: u64, salt: u32) {
    let length = u32::try_from(frame.len() - HEADER_LEN).unwrap_or(u32::MAX);
    frame[..4].copy_from_slice(&MAGIC);
    frame[8..12].copy_from_slice(&length.to_le_bytes());
    frame[12..HEADER_LEN].copy_from_slice(&sequence.to_le_bytes());
    let sum = crc32c::crc32c_append(salt, &frame[8..]);
    frame[4..8].copy_from_slice(&sum.to_le_bytes());
}

/// A decoded frame.
#[derive(Debug, PartialEq, Eq)]
pub struct Frame<'a> {
    /// The sequence number, one higher than that of the previous frame.
    pub sequence: u64,
    /// The encoded records.
    pub body: &'a [u8],
}

/// Returns the frame at the start of `bytes`, if it is complete and its checksum is valid for
/// `salt`.
#[must_use]
pub fn read(bytes: &[u8], salt: u32) -> Option<Frame<'_>> {
    let word = |at: usize| Some(u32::from_le_bytes(bytes.get(at..at + 4)?.try_into().ok()?));
    if bytes.get(..4)? != MAGIC {
        return None;
    }
    let end = HEADER_LEN.checked_add(word(8)? as usize)?;
    let summed = bytes.get(8..end)?;
    if crc32c::crc32c_append(salt, summed) != word(4)? {
        return None;
    }
    Some(Frame { sequence: u64::from_le_bytes(bytes.get(12..HEADER_LEN)?.try_into().ok()?), body: &bytes[HEADER_LEN..end] })
}

/// Returns whether a valid frame with a sequence number above `sequence` starts anywhere in
/// `bytes`.
#[must_use]
pub fn any_after(bytes: &[u8], sequence: u64, salt: u32) -> bool {
    bytes
        .windows(MAGIC.len())
        .enumerate()
        .filter(|(_, window)| *window == MAGIC)
        .any(|(at, _)| read(&bytes[at..], salt).is_some_and(|frame| frame.sequence > sequence))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const SALT: u32 = 0xF00D;

    fn frame(body: &[u8], sequence: u64) -> Vec<u8> {
        let mut bytes = start();
        bytes.extend_from_slice(body);
        finish(&mut bytes, sequence, SALT);
        bytes
    }

    proptest! {
        #[test]
        fn a_frame_round_trips(body: Vec<u8>, sequence: u64, after: Vec<u8>) {
            let bytes = [frame(&body, sequence), after].concat();
            prop_assert_eq!(read(&bytes, SALT), Some(Frame { sequence, body: &body }));
            prop_assert_eq!(read(&bytes, SALT + 1), None, "the frame belongs to another segment");
        }

        #[test]
        fn every_flipped_header_bit_is_detected(body in proptest::collection::vec(any::<u8>(), 0..64), bit in 0_usize..8 * HEADER_LEN) {
            let mut bytes = frame(&body, 7);
            bytes[bit / 8] ^= 1 << (bit % 8);
            prop_assert_eq!(read(&bytes, SALT), None);
        }

        #[test]
        fn reading_never_panics(bytes: Vec<u8>) {
            let _ = read(&[MAGIC.to_vec(), bytes].concat(), SALT);
        }
    }

    #[test]
    fn a_later_frame_is_found_at_any_offset() {
        let bytes = [b"junkCLF1CLF".to_vec(), frame(b"x", 9)].concat();
        assert!(any_after(&bytes, 8, SALT));
        assert!(!any_after(&bytes, 9, SALT));
    }
}
