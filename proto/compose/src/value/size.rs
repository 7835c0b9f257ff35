//! Memory sizes and file modes.

use std::fmt;

use serde::{Deserialize, Serialize, Serializer};

use crate::node::Value;

/// An amount of memory in bytes. It is printed as a string, as in Compose.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
pub struct Bytes(pub i64);

/// File permissions, printed in octal.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
pub struct Mode(pub u32);

impl fmt::Display for Bytes {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}", self.0)
    }
}

impl fmt::Display for Mode {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "0{:o}", self.0)
    }
}

impl Serialize for Bytes {
    fn serialize<S: Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        out.collect_str(self)
    }
}

impl Serialize for Mode {
    fn serialize<S: Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        out.collect_str(self)
    }
}

pub(super) fn read(value: &Value) -> Option<Value> {
    match value {
        Value::Int(number) => i64::try_from(*number).ok().filter(|number| *number >= 0).map(|number| Value::Int(number.into())),
        Value::Text(text) => bytes(text).map(Value::Int),
        _ => None,
    }
}

pub(super) fn read_limit(value: &Value) -> Option<Value> {
    let none = *value == Value::Int(-1) || *value == Value::Text("-1".to_owned());
    if none { Some(Value::Int(-1)) } else { read(value) }
}

/// Parses a number and a unit. Only the unit's first letter matters: `50M`, `50mb` and `50MiB` are
/// equal.
fn bytes(text: &str) -> Option<i128> {
    let end = text.rfind(|letter: char| letter.is_ascii_digit() || letter == '.' || letter == ' ')? + 1;
    let (number, unit) = (text.get(..end)?, text.get(end..)?.to_lowercase());
    let number = number.strip_suffix(' ').unwrap_or(number);
    let looks = number.chars().all(|letter| letter.is_ascii_digit() || "+.eE".contains(letter));
    let number: f64 = number.parse().ok().filter(|_| looks)?;
    let power = match unit.as_str() {
        "" | "b" => 0,
        _ => 1 + "kmgtp".find(unit.chars().next()?).filter(|_| ["", "b", "ib"].contains(&unit.get(1..).unwrap_or_default()))?,
    };
    let bytes = number * 1024f64.powi(i32::try_from(power).ok()?);
    #[expect(clippy::cast_possible_truncation, reason = "the range is checked")]
    (bytes < 9e18).then_some(bytes as i128)
}

/// Reads a file mode. A string is parsed as octal; an integer was already parsed by YAML.
pub(super) fn read_mode(value: &Value) -> Option<Value> {
    let mode = match value {
        Value::Int(number) => u32::try_from(*number).ok(),
        Value::Text(text) => u32::from_str_radix(text, 8).ok(),
        _ => None,
    };
    mode.map(|mode| Value::Int(mode.into()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_read_as_docker_reads_them() {
        let cases = [
            ("50M", 50 << 20),
            ("50MB", 50 << 20),
            ("50MiB", 50 << 20),
            ("1.5g", 3 << 29),
            ("512 m", 512 << 20),
            ("1b", 1),
            ("100", 100),
            ("0", 0),
        ];
        for (text, number) in cases {
            assert_eq!(bytes(text), Some(number), "{text}");
        }
        for text in ["50Mi", "", "m", "-1", "1x", "inf", "1e99", "é"] {
            assert_eq!(bytes(text), None, "{text}");
        }
    }

    #[test]
    fn modes_are_octal() {
        assert_eq!(read_mode(&Value::Text("0440".to_owned())), Some(Value::Int(0o440)));
        assert_eq!(read_mode(&Value::Int(0o440)), Some(Value::Int(0o440)));
        assert_eq!(Mode(0o440).to_string(), "0440");
    }
}
