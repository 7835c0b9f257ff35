//! Opens what earlier versions have stored. No other code knows an earlier format.
//!
//! Log entries, snapshots and backups carry the number of their format. Older ones are decoded as a tree of
//! untyped values, pass through each later step, and only then become today's types. A step never changes once
//! it is released, and it names no stored type, because those do change.
//!
//! A change that involves several objects cannot be made to one log entry. It is applied to the state instead, just
//! before the first entry of the new format, and therefore at the same index on every manager.
//!
//! A migration writes nothing, so an interrupted one is simply repeated.

mod causes;
mod field_names;
mod first_releases;
mod parts;
mod release_policies;
mod run_templates;
mod settings;
mod standard_names;
mod tree;

use cluster_types::FormatVersion;
use rmpv::Value;
use serde::de::DeserializeOwned;

use crate::table::Stamp;
use crate::{DecodeError, State, codec};

/// The format of a log entry with positional fields.
const POSITIONAL: FormatVersion = FormatVersion(0);
/// The format of other data without a number. Each format up to this one only added to the one before.
const UNNUMBERED: FormatVersion = FormatVersion(27);
/// The first bytes of snapshots without a number.
const UNNUMBERED_SNAPSHOTS: [u8; 2] = [3, 4];

/// One change of the stored data. It applies to data that is older than `format`.
struct Step {
    format: FormatVersion,
    change: Rewrite,
}

enum Rewrite {
    /// Changes a decoded log entry or snapshot.
    Data(fn(&mut Value)),
    /// Changes the state as a whole. It causes no events.
    State(fn(&mut State, Stamp)),
}

/// All steps, in order.
const STEPS: &[Step] = &[
    Step { format: FormatVersion(1), change: Rewrite::Data(field_names::add) },
    Step { format: FormatVersion(28), change: Rewrite::Data(standard_names::apply) },
    Step { format: FormatVersion(28), change: Rewrite::Data(causes::add) },
    Step { format: FormatVersion(28), change: Rewrite::Data(settings::apply) },
    Step { format: FormatVersion(28), change: Rewrite::Data(release_policies::apply) },
    Step { format: FormatVersion(28), change: Rewrite::State(first_releases::add) },
    Step { format: FormatVersion(28), change: Rewrite::State(run_templates::add) },
];

/// Returns the format of a log entry that has no number.
pub(crate) fn format_of_unnumbered_entry(entry: &[u8]) -> FormatVersion {
    const ARRAY_OF_FOUR: u8 = 0x94;
    if entry.first() == Some(&ARRAY_OF_FOUR) { POSITIONAL } else { UNNUMBERED }
}

/// Returns the format of a snapshot with this first byte.
pub(crate) fn format_of_snapshot(first_byte: u8) -> FormatVersion {
    if UNNUMBERED_SNAPSHOTS.contains(&first_byte) { UNNUMBERED } else { FormatVersion(first_byte.into()) }
}

/// Returns the checksum of a snapshot. It covers the number of the format, because a damaged number would select the
/// wrong steps.
pub(crate) fn checksum_of_snapshot(first_byte: u8, body: &[u8]) -> u32 {
    let header: &[u8] = if UNNUMBERED_SNAPSHOTS.contains(&first_byte) { &[] } else { &[first_byte] };
    crc32c::crc32c_append(crc32c::crc32c(header), body)
}

/// Decodes the body of a log entry or a snapshot that was written in `format`.
pub(crate) fn read<T: DeserializeOwned>(format: FormatVersion, mut body: &[u8]) -> Result<T, DecodeError> {
    if format > FormatVersion::CURRENT {
        return Err(DecodeError::Newer(format));
    }
    if format == FormatVersion::CURRENT {
        return Ok(codec::read(body)?);
    }
    let mut data = rmpv::decode::read_value(&mut body).map_err(|error| DecodeError::Inconsistent(error.to_string()))?;
    for step in STEPS.iter().filter(|step| step.format > format) {
        if let Rewrite::Data(rewrite) = step.change {
            rewrite(&mut data);
        }
    }
    let mut migrated = Vec::new();
    rmpv::encode::write_value(&mut migrated, &data).map_err(|error| DecodeError::Inconsistent(error.to_string()))?;
    Ok(codec::read(&migrated)?)
}

/// Brings the state to `format`, unless it has that format already.
pub(crate) fn advance(state: &mut State, format: FormatVersion, stamp: Stamp) {
    let before = state.format.unwrap_or(format);
    state.format = Some(format.max(before));
    for step in STEPS.iter().filter(|step| before < step.format && step.format <= format) {
        if let Rewrite::State(rewrite) = step.change {
            rewrite(state, stamp);
        }
    }
}
