//! The records of the log and their encoding. Kind numbers are assigned explicitly and must never
//! be reused.

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::LogError;
use crate::types::{LogEntry, LogId, Vote};

/// One record.
#[derive(Debug, Clone, PartialEq)]
pub enum Record {
    /// A log entry, which contains its own index.
    Entry(LogEntry),
    /// A vote. The latest one wins.
    Vote(Vote),
    /// Removes the entries after this one, or all entries if `None`.
    Truncate(Option<LogId>),
    /// Removes the entries up to this one, because a snapshot covers them.
    Purge(LogId),
    /// Entries up to this one are known to be committed. This is only a hint and may lag behind.
    Committed(LogId),
}

const ENTRY: u8 = 1;
const VOTE: u8 = 2;
const TRUNCATE: u8 = 3;
const PURGE: u8 = 4;
const COMMITTED: u8 = 5;

/// The length of a record header: kind (1 byte) and payload length (4 bytes).
const HEADER_LEN: usize = 5;

impl Record {
    /// Appends the encoded record to `out`.
    ///
    /// # Errors
    /// Fails if the payload cannot be encoded or exceeds 4 GiB. Neither happens with our records.
    pub fn encode(&self, out: &mut Vec<u8>) -> Result<(), LogError> {
        match self {
            Self::Entry(entry) => encode_record(out, ENTRY, entry),
            Self::Vote(vote) => encode_record(out, VOTE, vote),
            Self::Truncate(after) => encode_record(out, TRUNCATE, after),
            Self::Purge(upto) => encode_record(out, PURGE, upto),
            Self::Committed(upto) => encode_record(out, COMMITTED, upto),
        }
    }

    /// Decodes one record from the front of `bytes` and advances past it. The caller has verified
    /// the checksum.
    ///
    /// # Errors
    /// Fails if the kind or payload is unknown, which means that another version wrote it.
    pub fn decode(bytes: &mut &[u8]) -> Result<Self, LogError> {
        let (head, rest) = bytes.split_at_checked(HEADER_LEN).ok_or_else(|| incompatible("a record is truncated"))?;
        let length = u32::from_le_bytes([head[1], head[2], head[3], head[4]]);
        let (payload, rest) = rest.split_at_checked(length as usize).ok_or_else(|| incompatible("a record is longer than its frame"))?;
        *bytes = rest;
        match head[0] {
            ENTRY => decode_payload(payload).map(Self::Entry),
            VOTE => decode_payload(payload).map(Self::Vote),
            TRUNCATE => decode_payload(payload).map(Self::Truncate),
            PURGE => decode_payload(payload).map(Self::Purge),
            COMMITTED => decode_payload(payload).map(Self::Committed),
            kind => Err(LogError::Incompatible(format!("a record has unknown kind {kind}"))),
        }
    }
}

fn encode_record<T: Serialize>(out: &mut Vec<u8>, kind: u8, payload: &T) -> Result<(), LogError> {
    let start = out.len();
    out.extend_from_slice(&[kind, 0, 0, 0, 0]);
    rmp_serde::encode::write(out, payload).map_err(|error| incompatible(&error.to_string()))?;
    let length = u32::try_from(out.len() - start - HEADER_LEN).map_err(|_| incompatible("a record exceeds 4 GiB"))?;
    out[start + 1..start + HEADER_LEN].copy_from_slice(&length.to_le_bytes());
    Ok(())
}

fn decode_payload<T: DeserializeOwned>(payload: &[u8]) -> Result<T, LogError> {
    rmp_serde::from_slice(payload).map_err(|error| incompatible(&error.to_string()))
}

fn incompatible(text: &str) -> LogError {
    LogError::Incompatible(text.to_owned())
}
