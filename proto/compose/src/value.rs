//! The grammars of single values: sizes, durations, numbers, command lines. Each says what it would have accepted.

mod period;
mod size;
mod words;

use crate::node::Value;
use crate::yaml::number;

pub use period::Period;
pub use size::{Bytes, Mode};
pub(crate) use words::words;

/// What a scalar may be, and how its text is read.
pub(crate) struct Kind {
    /// What people call it.
    pub(crate) noun: &'static str,
    /// An example of it.
    pub(crate) example: &'static str,
    /// The value in its one form, when it is one.
    pub(crate) read: fn(&Value) -> Option<Value>,
}

/// Text, and nothing that YAML takes for something else.
pub(crate) const TEXT: Kind = Kind { noun: "text", example: "quotes make text of it", read: |value| text(value).map(Value::Text) };
/// Text or a number.
pub(crate) const WORD: Kind =
    Kind { noun: "text or number", example: "quotes make text of it", read: |value| word(value).map(Value::Text) };
/// Any single value.
pub(crate) const SINGLE: Kind =
    Kind { noun: "single value", example: "text, a number, true or false", read: |value| printed(value).map(Value::Text) };
/// True or false. Also the words that YAML 1.1 knew.
pub(crate) const FLAG: Kind = Kind { noun: "truth value", example: "true or false", read: flag };
/// A number without a point.
pub(crate) const WHOLE: Kind = Kind { noun: "whole number", example: "such as 3", read: |value| whole(value).map(Value::Int) };
/// A port of a container.
pub(crate) const PORT: Kind = Kind {
    noun: "port",
    example: "a number up to 65535",
    read: |value| whole(value).filter(|port| (0..=65535).contains(port)).map(Value::Int),
};
/// Any number.
pub(crate) const NUMBER: Kind = Kind { noun: "number", example: "such as 0.5", read: decimal };
/// An amount of memory.
pub(crate) const SIZE: Kind = Kind { noun: "size", example: "such as 512m or 1.5g", read: size::read };
/// An amount of memory, or -1 for no limit.
pub(crate) const LIMIT: Kind = Kind { noun: "size", example: "such as 512m, or -1 for no limit", read: size::read_limit };
/// A length of time.
pub(crate) const PERIOD: Kind = Kind { noun: "duration", example: "such as 30s or 1m30s", read: period::read };
/// The permissions of a file.
pub(crate) const MODE: Kind = Kind { noun: "file mode", example: "such as 0440", read: size::read_mode };
/// How many devices.
pub(crate) const COUNT: Kind = Kind { noun: "number of devices", example: "a whole number or all", read: count };

fn text(value: &Value) -> Option<String> {
    if let Value::Text(text) = value { Some(text.clone()) } else { None }
}

/// Text and numbers as Go prints them.
pub(crate) fn word(value: &Value) -> Option<String> {
    match value {
        Value::Text(text) => Some(text.clone()),
        Value::Int(whole) => Some(whole.to_string()),
        Value::Float(float) => Some(number(*float)),
        _ => None,
    }
}

/// Any scalar but a date, as Go prints it.
pub(crate) fn printed(value: &Value) -> Option<String> {
    if let Value::Flag(flag) = value { Some(flag.to_string()) } else { word(value) }
}

fn flag(value: &Value) -> Option<Value> {
    let known = match value {
        Value::Flag(flag) => Some(*flag),
        Value::Text(text) => match text.to_lowercase().as_str() {
            "true" | "y" | "yes" | "on" => Some(true),
            "false" | "n" | "no" | "off" => Some(false),
            _ => None,
        },
        _ => None,
    };
    known.map(Value::Flag)
}

fn whole(value: &Value) -> Option<i128> {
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
    if all { Some(Value::Int(-1)) } else { whole(value).map(Value::Int) }
}
