//! Parsers for scalar values: sizes, durations, numbers and command lines. Each type has a
//! description and a hint for error messages.

mod command;
mod duration;
mod size;

use crate::node::Value;
use crate::yaml::number;

pub(crate) use command::split_command;
pub use duration::ComposeDuration;
pub use size::{Bytes, Mode};

/// A scalar type and its parser.
pub(crate) struct ScalarType {
    /// The type's description in error messages, with its article.
    pub(crate) noun: &'static str,
    /// The hint shown with an error.
    pub(crate) example: &'static str,
    /// Converts a value to its canonical form. Returns `None` if it is invalid.
    pub(crate) read: fn(&Value) -> Option<Value>,
}

/// A string. Values that YAML parses as another type are rejected.
pub(crate) const TEXT: ScalarType =
    ScalarType { noun: "a string", example: "put the value in quotes", read: |value| text(value).map(Value::Text) };
/// A string or a number.
pub(crate) const TEXT_OR_NUMBER: ScalarType =
    ScalarType { noun: "a string or a number", example: "put the value in quotes", read: |value| text_or_number(value).map(Value::Text) };
/// Any scalar.
pub(crate) const SCALAR: ScalarType = ScalarType {
    noun: "a scalar",
    example: "use a string, a number, true or false",
    read: |value| scalar_to_string(value).map(Value::Text),
};
/// A boolean, including the YAML 1.1 spellings such as `yes` and `on`.
pub(crate) const BOOL: ScalarType = ScalarType { noun: "a boolean", example: "use true or false", read: read_bool };
/// An integer.
pub(crate) const INTEGER: ScalarType =
    ScalarType { noun: "an integer", example: "such as 3", read: |value| read_integer(value).map(Value::Int) };
/// A container port.
pub(crate) const PORT: ScalarType = ScalarType {
    noun: "a port",
    example: "use a number up to 65535",
    read: |value| read_integer(value).filter(|port| (0..=65535).contains(port)).map(Value::Int),
};
/// Any number.
pub(crate) const NUMBER: ScalarType = ScalarType { noun: "a number", example: "such as 0.5", read: decimal };
/// An amount of memory.
pub(crate) const SIZE: ScalarType = ScalarType { noun: "a size", example: "such as 512m or 1.5g", read: size::read };
/// An amount of memory, or -1 for no limit.
pub(crate) const LIMIT: ScalarType = ScalarType { noun: "a size", example: "such as 512m, or -1 for no limit", read: size::read_limit };
/// A duration.
pub(crate) const DURATION: ScalarType = ScalarType { noun: "a duration", example: "such as 30s or 1m30s", read: duration::read };
/// A file mode.
pub(crate) const MODE: ScalarType = ScalarType { noun: "a file mode", example: "such as 0440", read: size::read_mode };
/// A number of devices.
pub(crate) const COUNT: ScalarType = ScalarType { noun: "a number of devices", example: "use an integer or `all`", read: count };

fn text(value: &Value) -> Option<String> {
    if let Value::Text(text) = value { Some(text.clone()) } else { None }
}

/// Formats a string or a number as Go does.
pub(crate) fn text_or_number(value: &Value) -> Option<String> {
    match value {
        Value::Text(text) => Some(text.clone()),
        Value::Int(whole) => Some(whole.to_string()),
        Value::Float(float) => Some(number(*float)),
        _ => None,
    }
}

/// Formats any scalar except a date as Go does.
pub(crate) fn scalar_to_string(value: &Value) -> Option<String> {
    if let Value::Bool(flag) = value { Some(flag.to_string()) } else { text_or_number(value) }
}

fn read_bool(value: &Value) -> Option<Value> {
    let known = match value {
        Value::Bool(flag) => Some(*flag),
        Value::Text(text) => match text.to_lowercase().as_str() {
            "true" | "y" | "yes" | "on" => Some(true),
            "false" | "n" | "no" | "off" => Some(false),
            _ => None,
        },
        _ => None,
    };
    known.map(Value::Bool)
}

fn read_integer(value: &Value) -> Option<i128> {
    match value {
        Value::Int(number) => i64::try_from(*number).ok().map(i128::from),
        Value::Text(text) => text.parse::<i64>().ok().map(i128::from),
        Value::Float(float) => number(*float).parse::<i64>().ok().map(i128::from),
        _ => None,
    }
}

fn decimal(value: &Value) -> Option<Value> {
    match value {
        Value::Int(_) | Value::Float(_) => Some(value.clone()),
        Value::Text(text) => text.parse().ok().filter(|number: &f64| number.is_finite()).map(Value::Float),
        _ => None,
    }
}

fn count(value: &Value) -> Option<Value> {
    let all = matches!(value, Value::Text(text) if text.eq_ignore_ascii_case("all"));
    if all { Some(Value::Int(-1)) } else { read_integer(value).map(Value::Int) }
}
