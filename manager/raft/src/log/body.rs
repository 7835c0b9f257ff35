//! The body of a frame: its records, encrypted if this manager has a key.
//!
//! An encrypted body is stored as a single record of a dedicated kind. Earlier versions do not
//! recognize that kind and refuse to open the log. With a new frame layout instead, they would
//! mistake the frames for a torn write and erase them.

use std::borrow::Cow;

use crate::encryption::{self, DecryptError, KeySet};

/// The record kind of an encrypted body. It differs from all kinds in [`super::record`].
const ENCRYPTED_KIND: u8 = 6;
/// The length of a record header: kind (1 byte) and length (4 bytes).
const RECORD_HEADER_LEN: usize = 5;
/// The number of bytes that encryption adds to a body.
pub const OVERHEAD: usize = RECORD_HEADER_LEN + encryption::OVERHEAD;

/// Identifies a frame. It is used as associated data, so that a body cannot be decrypted in any
/// other frame.
#[derive(Debug, Clone, Copy)]
pub struct FramePosition {
    /// The frame's sequence number.
    pub sequence: u64,
    /// The salt of the frame's segment.
    pub salt: u32,
}

impl FramePosition {
    fn associated_data(self) -> [u8; 16] {
        let mut bytes = *b"log\0............";
        bytes[4..8].copy_from_slice(&self.salt.to_le_bytes());
        bytes[8..].copy_from_slice(&self.sequence.to_le_bytes());
        bytes
    }
}

/// Appends the records to `frame` as its body, encrypted if there is a key. `frame` must already
/// have space for its header.
pub fn write(frame: &mut Vec<u8>, records: &[u8], place: FramePosition, seals: &KeySet) {
    let Some(key) = seals.newest() else { return frame.extend_from_slice(records) };
    let sealed = key.encrypt(&place.associated_data(), records);
    frame.push(ENCRYPTED_KIND);
    // The length always fits in 32 bits, because a frame holds only one batch.
    frame.extend_from_slice(&u32::try_from(sealed.len()).unwrap_or(u32::MAX).to_le_bytes());
    frame.extend_from_slice(&sealed);
}

/// Returns the records in a body, decrypting them if necessary.
///
/// # Errors
/// Fails if decryption fails, or if the body is plaintext and encryption is required.
pub fn read<'a>(body: &'a [u8], place: FramePosition, seals: &KeySet) -> Result<Cow<'a, [u8]>, DecryptError> {
    match body {
        [ENCRYPTED_KIND, rest @ ..] => {
            seals.decrypt(&place.associated_data(), rest.get(RECORD_HEADER_LEN - 1..).unwrap_or_default()).map(Cow::Owned)
        }
        records => seals.check_plaintext_allowed().map(|()| Cow::Borrowed(records)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::encryption::EncryptionKey;
    use crate::log::record::Record;
    use crate::types::Vote;

    const POSITION: FramePosition = FramePosition { sequence: 7, salt: 9 };

    #[test]
    fn a_body_round_trips_with_and_without_a_key() {
        let seals = KeySet::default();
        for _ in 0..2 {
            let mut frame = b"head".to_vec();
            write(&mut frame, b"\x01records", POSITION, &seals);
            assert_eq!(read(&frame[4..], POSITION, &seals).unwrap(), &b"\x01records"[..]);
            seals.replace([EncryptionKey::new(1, &[1; 32])], true);
        }
        assert_eq!(read(b"\x01records", POSITION, &seals), Err(DecryptError::Plaintext));
    }

    #[test]
    fn a_body_encrypted_for_one_frame_cannot_be_decrypted_in_another() {
        let seals = KeySet::default();
        seals.replace([EncryptionKey::new(1, &[1; 32])], false);
        let mut body = Vec::new();
        write(&mut body, b"records", POSITION, &seals);
        for other in [FramePosition { sequence: 8, ..POSITION }, FramePosition { salt: 8, ..POSITION }] {
            assert_eq!(read(&body, other, &seals), Err(DecryptError::AuthenticationFailed));
        }
    }

    /// This makes an earlier version report that it cannot read the log, without modifying it.
    #[test]
    fn an_encrypted_body_decodes_as_one_record_of_an_unknown_kind() {
        let (seals, mut records, mut body) = (KeySet::default(), Vec::new(), Vec::new());
        Record::Vote(Vote::new(1, 1)).encode(&mut records).unwrap();
        seals.replace([EncryptionKey::new(1, &[1; 32])], false);
        write(&mut body, &records, POSITION, &seals);
        assert_eq!(body.len(), records.len() + OVERHEAD);
        let mut rest = &body[..];
        assert!(Record::decode(&mut rest).unwrap_err().to_string().contains("unknown kind 6"));
        assert!(rest.is_empty(), "the record spans the whole body");
    }
}
