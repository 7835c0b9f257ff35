//! The encoding of log entries and snapshots: `MessagePack` with named fields.
//!
//! Named fields let a later version add a field. An older version can read data that does not use
//! the new field, and rejects data that does. The requirements for a new field are in
//! `docs/decisions/0014`. Version 0.1.0 wrote log entries with positional fields, and those can
//! still be read.
//!
//! The functions for entries and specs are not generic, so that their large serializers are compiled
//! once, in this crate, instead of in every crate that calls them.

use std::io::Write;

use cluster_types::{Entry, RoutingConfig, ServiceSpec};
use rmp_serde::{Serializer, encode};
use serde::Serialize;
use serde::de::DeserializeOwned;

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
/// Fails if the data is corrupt, or if a later version wrote something that this version does not
/// support.
pub fn read<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, cluster_msgpack::Error> {
    cluster_msgpack::from_slice(bytes)
}

/// Encodes an entry.
///
/// # Errors
/// As for [`write`].
pub fn encode_entry(entry: &Entry) -> Result<Vec<u8>, encode::Error> {
    let mut bytes = Vec::with_capacity(INITIAL_CAPACITY);
    write(&mut bytes, entry).map(|()| bytes)
}

/// Decodes an entry.
///
/// # Errors
/// As for [`read`].
#[inline(never)]
pub fn decode_entry(bytes: &[u8]) -> Result<Entry, cluster_msgpack::Error> {
    read(bytes)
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
