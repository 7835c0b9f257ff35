//! JSON as Go reads and writes it: `null` for what is empty, and a first day for times that never came.

use serde::de::DeserializeOwned;
use serde_json::Value;

use super::Fault;

/// Reads what a client has sent. A `null` is as good as nothing.
pub(crate) fn read<T: DeserializeOwned>(value: &Value) -> Result<T, Fault> {
    let value = if value.is_null() { Value::Object(Default::default()) } else { without_nulls(value) };
    serde_json::from_value(value).map_err(|error| Fault::bad(format!("invalid JSON: {error}")))
}

fn without_nulls(value: &Value) -> Value {
    match value {
        Value::Object(fields) => {
            fields.iter().filter(|(_, value)| !value.is_null()).map(|(key, value)| (key.clone(), without_nulls(value))).collect()
        }
        Value::Array(items) => items.iter().map(without_nulls).collect(),
        other => other.clone(),
    }
}

/// Whether a value says more than Go's zero does.
pub(crate) fn is_set(value: &Value) -> bool {
    match value {
        Value::Null => false,
        Value::Bool(is) => *is,
        Value::Number(number) => number.as_f64() != Some(0.0),
        Value::String(text) => !text.is_empty(),
        Value::Array(items) => !items.is_empty(),
        Value::Object(fields) => !fields.is_empty(),
    }
}

/// The fields of `under`, and over them those of `over` that are not `null`.
pub(crate) fn overlaid(mut under: Value, over: &Value) -> Value {
    for (key, value) in over.as_object().into_iter().flatten().filter(|(_, value)| !value.is_null()) {
        under[key] = value.clone();
    }
    under
}

/// A moment in nanoseconds since the epoch, of which zero is never.
pub(crate) fn time(ns: u64) -> String {
    match jiff::Timestamp::from_nanosecond(ns.into()) {
        Ok(moment) if ns > 0 => format!("{moment:.9}"),
        Ok(_) | Err(_) => "0001-01-01T00:00:00Z".to_owned(),
    }
}
