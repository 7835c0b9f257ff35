//! `inspect`: whole objects as JSON in the shape that users of docker know; what docker has no field for is left out or stands beside it.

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

/// What every object begins with.
fn head(id: &str, meta: &Meta) -> Map<String, Value> {
    let mut object = Map::new();
    object.insert("ID".to_owned(), json!(id));
    object.insert("Version".to_owned(), json!({ "Index": meta.version.0 }));
    object.insert("CreatedAt".to_owned(), json!(rfc3339(meta.created)));
    object.insert("UpdatedAt".to_owned(), json!(rfc3339(meta.updated)));
    object
}

/// Sets a field unless its value says nothing: docker leaves such fields out.
fn put(object: &mut Map<String, Value>, key: &str, value: Value) {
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

/// Nanoseconds, as docker writes durations.
fn nanoseconds(duration: std::time::Duration) -> Value {
    json!(u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX))
}

/// `2026-11-23T17:00:00.123Z`; the epoch for moments beyond what dates can say.
pub fn rfc3339(at: Timestamp) -> String {
    let moment = i64::try_from(at.0).ok().and_then(|at| jiff::Timestamp::from_millisecond(at).ok());
    moment.unwrap_or_default().to_string()
}
