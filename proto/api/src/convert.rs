//! Conversions between domain types and protobuf messages, with one file per object.
//!
//! Encoding (`From<&types::X> for pb::X`) cannot fail. Fields that only the leader can compute,
//! such as `Node.leader`, `Service.running` and `Task.service_name`, are left empty for it to fill
//! in.
//!
//! Decoding (`TryFrom<pb::X>`) treats its input as untrusted. An unknown enum value, a missing
//! message, or a malformed id or number produces an error that names the field. Semantic validation
//! happens elsewhere.

mod activity;
mod added_blocks;
mod alert;
mod assignment;
mod backup;
mod certificate;
mod compose;
mod container;
mod endpoint_groups;
mod health;
mod host_access;
mod job;
mod manifest;
mod named;
mod network;
mod network_view;
mod node;
mod outcome;
mod overlay;
mod packed_endpoints;
mod placement;
mod release;
mod rollout;
mod route;
mod service;
mod spec;
mod task;
#[cfg(test)]
mod tests;
mod versioned_file;

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use cluster_types::{Meta, Timestamp, Version};

pub use self::backup::backup_target;
use crate::pb;

/// An invalid field of a message, with its path, such as `spec.task.container.mounts[0].kind`.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{field}: {reason}")]
pub struct FieldError {
    /// Path of the field in its message.
    pub field: String,
    /// The reason that the field is invalid.
    pub reason: String,
}

impl FieldError {
    /// Creates an error for `field`.
    pub fn new(field: impl Into<String>, reason: impl Into<String>) -> Self {
        Self { field: field.into(), reason: reason.into() }
    }

    /// Prefixes the field's path with `outer`, the field that contains it.
    #[must_use]
    pub fn within(mut self, outer: &str) -> Self {
        self.field = if self.field.starts_with('[') { format!("{outer}{}", self.field) } else { format!("{outer}.{}", self.field) };
        self
    }
}

/// Converts a required message.
fn required<P, T: TryFrom<P, Error = FieldError>>(field: &str, message: Option<P>) -> Result<T, FieldError> {
    let message = message.ok_or_else(|| FieldError::new(field, "is missing"))?;
    T::try_from(message).map_err(|error| error.within(field))
}

/// Converts an optional message.
fn optional<P, T: TryFrom<P, Error = FieldError>>(field: &str, message: Option<P>) -> Result<Option<T>, FieldError> {
    message.map(|message| T::try_from(message).map_err(|error| error.within(field))).transpose()
}

/// Converts each message of a repeated field.
fn list<P, T: TryFrom<P, Error = FieldError>>(field: &str, messages: Vec<P>) -> Result<Vec<T>, FieldError> {
    let convert = |(index, message)| T::try_from(message).map_err(|error: FieldError| error.within(&format!("[{index}]")).within(field));
    messages.into_iter().enumerate().map(convert).collect()
}

/// Converts an enum from its number.
fn variant<P: TryFrom<i32>, T: From<P>>(field: &str, number: i32) -> Result<T, FieldError> {
    P::try_from(number).map(T::from).map_err(|_| FieldError::new(field, format!("{number} is not a known value")))
}

/// Implements conversion in both directions between a domain enum and a protobuf enum.
macro_rules! same_values {
    ($domain:ty, $wire:ty: $($left:ident = $right:ident),+ $(,)?) => {
        impl From<$domain> for $wire {
            fn from(value: $domain) -> Self {
                match value {
                    $(<$domain>::$left => Self::$right,)+
                }
            }
        }

        impl From<$wire> for $domain {
            fn from(value: $wire) -> Self {
                match value {
                    $(<$wire>::$right => Self::$left,)+
                }
            }
        }
    };
}
use same_values;

/// Parses a string field, such as an id or an address.
fn parsed<T: std::str::FromStr<Err: std::fmt::Display>>(field: &str, text: &str) -> Result<T, FieldError> {
    text.parse().map_err(|error: T::Err| FieldError::new(field, error.to_string()))
}

/// Converts a duration to whole milliseconds, saturating on overflow.
fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

fn optional_timestamp(at: Option<u64>) -> Option<Timestamp> {
    at.map(Timestamp)
}

fn to_map(map: &BTreeMap<String, String>) -> HashMap<String, String> {
    map.iter().map(|(key, value)| (key.clone(), value.clone())).collect()
}

impl From<&Meta> for pb::Meta {
    fn from(meta: &Meta) -> Self {
        Self { version: meta.version.0, created_ms: meta.created.0, updated_ms: meta.updated.0 }
    }
}

impl TryFrom<pb::Meta> for Meta {
    type Error = FieldError;

    fn try_from(meta: pb::Meta) -> Result<Self, FieldError> {
        Ok(Self { version: Version(meta.version), created: Timestamp(meta.created_ms), updated: Timestamp(meta.updated_ms) })
    }
}
