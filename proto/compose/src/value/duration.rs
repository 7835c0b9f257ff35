//! Durations in Go's syntax, extended with days and weeks.

use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::node::Value;

/// A duration, printed in Go's format: `1m30s`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct ComposeDuration(pub Duration);

const UNITS: [(&str, u64); 10] = [
    ("ns", 1),
    ("us", 1_000),
    ("µs", 1_000),
    ("μs", 1_000),
    ("ms", 1_000_000),
    ("s", SECOND),
    ("m", 60 * SECOND),
    ("h", 3600 * SECOND),
    ("d", 24 * 3600 * SECOND),
    ("w", 7 * 24 * 3600 * SECOND),
];
const SECOND: u64 = 1_000_000_000;

pub(super) fn read(value: &Value) -> Option<Value> {
    if let Value::Text(text) = value { nanoseconds(text).map(|time| Value::Int(time.into())) } else { None }
}

fn nanoseconds(text: &str) -> Option<u64> {
    let mut rest = text.strip_prefix('+').unwrap_or(text);
    let mut sum = 0u64;
    if rest == "0" {
        return Some(0);
    }
    while !rest.is_empty() || text.is_empty() {
        let number = rest.get(..rest.find(|letter: char| !letter.is_ascii_digit() && letter != '.')?)?;
        rest = rest.get(number.len()..)?;
        let unit = rest.get(..rest.find(|letter: char| letter.is_ascii_digit() || letter == '.').unwrap_or(rest.len()))?;
        rest = rest.get(unit.len()..)?;
        let unit = UNITS.iter().find(|(name, _)| *name == unit)?.1;
        sum = sum.checked_add(scale_decimal(number, unit)?)?;
    }
    i64::try_from(sum).ok().map(i64::unsigned_abs)
}

/// Multiplies a decimal number by a unit. The integer part is computed exactly.
fn scale_decimal(number: &str, unit: u64) -> Option<u64> {
    let (whole, part) = number.split_once('.').unwrap_or((number, ""));
    let digits = |text: &str| text.chars().all(|letter| letter.is_ascii_digit());
    if whole.len() + part.len() == 0 || !digits(part) {
        return None;
    }
    let whole = if whole.is_empty() { 0 } else { whole.parse::<u64>().ok()? };
    let part: f64 = format!("0.{part}0").parse().ok()?;
    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        clippy::cast_precision_loss,
        reason = "the fractional part is less than one unit"
    )]
    whole.checked_mul(unit)?.checked_add((part * unit as f64) as u64)
}

impl fmt::Display for ComposeDuration {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (seconds, nanos) = (self.0.as_secs(), self.0.subsec_nanos());
        let decimal = |number: f64, unit: &str| format!("{number}{unit}");
        if seconds == 0 {
            return match nanos {
                0 => write!(out, "0s"),
                1..1_000 => write!(out, "{nanos}ns"),
                1_000..1_000_000 => write!(out, "{}", decimal(f64::from(nanos) / 1e3, "µs")),
                _ => write!(out, "{}", decimal(f64::from(nanos) / 1e6, "ms")),
            };
        }
        let (hours, minutes) = (seconds / 3600, seconds / 60 % 60);
        if hours > 0 {
            write!(out, "{hours}h")?;
        }
        if seconds >= 60 {
            write!(out, "{minutes}m")?;
        }
        let part = format!("{nanos:09}");
        let part = part.trim_end_matches('0');
        write!(out, "{}{}{part}s", seconds % 60, if part.is_empty() { "" } else { "." })
    }
}

impl Serialize for ComposeDuration {
    fn serialize<S: Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        out.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for ComposeDuration {
    fn deserialize<D: Deserializer<'de>>(input: D) -> Result<Self, D::Error> {
        u64::deserialize(input).map(|time| Self(Duration::from_nanos(time)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_read_and_printed_as_go_does() {
        let cases = [
            ("1h5m30.5s", "1h5m30.5s"),
            ("500us", "500µs"),
            ("1.5ms", "1.5ms"),
            ("0", "0s"),
            ("0s", "0s"),
            ("90s", "1m30s"),
            ("1m", "1m0s"),
            ("24h", "24h0m0s"),
            ("1d", "24h0m0s"),
            ("1w2d", "216h0m0s"),
            (".5s", "500ms"),
        ];
        for (text, printed) in cases {
            let time = nanoseconds(text).map(|time| ComposeDuration(Duration::from_nanos(time)).to_string());
            assert_eq!(time.as_deref(), Some(printed), "{text}");
        }
        for text in ["10", "1 s", "10S", "", "s", ".s", "1.2.3s", "-5s", "99999999999999999999s", "300000w"] {
            assert_eq!(nanoseconds(text), None, "{text}");
        }
    }
}
