//! The encoding of log entries and snapshots: `MessagePack` with named fields.
//!
//! A log entry begins with a marker and the number of its format. [`crate::migrate`] opens earlier formats.
//!
//! The functions for entries and specs are not generic, so that their large serializers are compiled
//! once, in this crate, instead of in every crate that calls them.

use std::io::Write;

use cluster_types::{Entry, FormatVersion, RoutingConfig, ServiceSpec};
use rmp_serde::{Serializer, encode};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::{DecodeError, migrate};

/// The only byte with which no `MessagePack` value begins. Versions that number no entries therefore refuse ours.
const ENTRY_MARKER: u8 = 0xc1;
/// The number of the current format, as log entries and snapshots store it.
#[expect(clippy::cast_possible_truncation, reason = "the assertion checks the range")]
pub(crate) const FORMAT_BYTE: u8 = {
    assert!(FormatVersion::CURRENT.0 <= u8::MAX as u32);
    FormatVersion::CURRENT.0 as u8
};

/// Enough for most entries.
const INITIAL_CAPACITY: usize = 1_024;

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
/// Fails if the data does not describe a `T`.
pub fn read<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, cluster_msgpack::Error> {
    cluster_msgpack::from_slice(bytes)
}

/// Encodes an entry.
///
/// # Errors
/// As for [`write`].
pub fn encode_entry(entry: &Entry) -> Result<Vec<u8>, encode::Error> {
    let mut bytes = Vec::with_capacity(INITIAL_CAPACITY);
    bytes.extend([ENTRY_MARKER, FORMAT_BYTE]);
    write(&mut bytes, entry).map(|()| bytes)
}

/// Returns the format of an encoded entry, and its body.
#[must_use]
pub fn split_entry(bytes: &[u8]) -> (FormatVersion, &[u8]) {
    match bytes {
        [ENTRY_MARKER, format, body @ ..] => (FormatVersion((*format).into()), body),
        _ => (migrate::format_of_unnumbered_entry(bytes), bytes),
    }
}

/// Decodes an entry of this or an earlier format.
///
/// # Errors
/// Fails if the entry is corrupt or has a later format.
#[inline(never)]
pub fn decode_entry(bytes: &[u8]) -> Result<Entry, DecodeError> {
    let (format, body) = split_entry(bytes);
    migrate::read(format, body)
}

/// Returns the encoded size of a spec in bytes.
#[must_use]
pub fn spec_size(spec: &ServiceSpec) -> usize {
    encoded_size(spec)
}

/// Returns the encoded size of the route settings in bytes.
#[must_use]
pub fn routing_size(routing: &RoutingConfig) -> usize {
    encoded_size(routing)
}

/// Returns the encoded size of a value in bytes. A writer that only counts would need a second copy
/// of every serializer.
pub(crate) fn encoded_size(value: &impl Serialize) -> usize {
    let mut bytes = Vec::with_capacity(INITIAL_CAPACITY);
    // A value that cannot be serialized exceeds every limit. This does not happen with our types.
    write(&mut bytes, value).map_or(usize::MAX, |()| bytes.len())
}
