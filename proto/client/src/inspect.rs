//! Renders resources as JSON for `inspect`, in Docker's format. Data for which Docker has no field
//! is omitted or gets an extra key.

mod generic;
mod network;
mod node;
mod service;
mod spec;
mod task;

use cluster_types::{Meta, Timestamp};
use serde_json::{Map, Value, json};

pub use network::{DRIVER as NETWORK_DRIVER, SCOPE as NETWORK_SCOPE};
pub use service::scaling;
pub use spec::{node_loss, service as spec_json};

/// Returns the fields that all objects share.
fn base_object(id: &str, meta: &Meta) -> Map<String, Value> {
    let mut object = Map::new();
    object.insert("ID".to_owned(), json!(id));
    object.insert("Version".to_owned(), json!({ "Index": meta.version.0 }));
    object.insert("CreatedAt".to_owned(), json!(rfc3339(meta.created)));
    object.insert("UpdatedAt".to_owned(), json!(rfc3339(meta.updated)));
    object
}

/// Inserts a field unless its value is null, zero or empty, because Docker omits such fields.
fn insert_nonempty(object: &mut Map<String, Value>, key: &str, value: Value) {
    let empty = match &value {
        Value::Null => true,
        Value::Bool(_) => false,
        Value::Number(number) => number.as_u64() == Some(0),
        Value::String(text) => text.is_empty(),
        Value::Array(items) => items.is_empty(),
        Value::Object(fields) => fields.is_empty(),
    };
    if !empty {
        object.insert(key.to_owned(), value);
    }
}

/// Converts a duration to nanoseconds, Docker's unit for durations.
fn nanoseconds(duration: std::time::Duration) -> Value {
    json!(u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX))
}

/// Formats a time as `2026-11-23T17:00:00.123Z`. Out-of-range times are shown as the epoch.
pub fn rfc3339(at: Timestamp) -> String {
    let moment = i64::try_from(at.0).ok().and_then(|at| jiff::Timestamp::from_millisecond(at).ok());
    moment.unwrap_or_default().to_string()
}
