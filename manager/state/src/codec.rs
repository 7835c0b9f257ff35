//! The encoding of log entries and snapshots: `MessagePack` with named fields.
//!
//! Named fields let a later version add a field. An older version can read data that does not use
//! the new field, and rejects data that does. The requirements for a new field are in
//! `docs/decisions/0014`. Version 0.1.0 wrote log entries with positional fields, and those can
//! still be read.

use std::io::{self, Write};

use rmp_serde::{Serializer, decode, encode};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// Serializes a value.
///
/// # Errors
/// Fails if writing to `out` fails. All state types are serializable.
pub fn write(out: &mut impl Write, value: &impl Serialize) -> Result<(), encode::Error> {
    value.serialize(&mut Serializer::new(out).with_struct_map())
}

/// Deserializes a value. Never panics on any input.
///
/// # Errors
/// Fails if the data is corrupt, or if a later version wrote something that this version does not
/// support.
pub fn read<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, decode::Error> {
    rmp_serde::from_slice(bytes)
}

/// Returns the encoded size of a value in bytes.
#[must_use]
pub fn encoded_size(value: &impl Serialize) -> usize {
    let mut counted = CountingWriter(0);
    // A value that cannot be serialized exceeds every limit. This does not happen with our types.
    write(&mut counted, value).map_or(usize::MAX, |()| counted.0)
}

/// A writer that counts bytes and discards them.
struct CountingWriter(usize);

impl Write for CountingWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0 += bytes.len();
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
