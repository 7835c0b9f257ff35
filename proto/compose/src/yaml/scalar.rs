//! Resolves the type of unquoted scalars. Compose uses Go's YAML library, which mixes YAML 1.1 and
//! 1.2. Existing files depend on how that library parses numbers, so this module follows its rules.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use crate::node::Value;

/// Returns the value of a scalar. A standard tag such as `!!int` sets the type, and any other tag
/// makes the scalar a string. Without a tag, an unquoted scalar's type follows from its form.
pub(super) fn value(text: &str, is_plain: bool, tag: Option<&str>) -> Value {
    let standard = tag.and_then(|tag| tag.strip_prefix("!!").or_else(|| tag.strip_prefix("!<tag:yaml.org,2002:")?.strip_suffix('>')));
    match standard {
        Some("bool" | "int" | "float" | "null" | "timestamp") => plain(text),
        Some("binary") => {
            let bytes = STANDARD.decode(text.replace('\n', "")).unwrap_or_else(|_| text.into());
            Value::Text(String::from_utf8_lossy(&bytes).into_owned())
        }
        None if is_plain && (text.is_empty() || tag.is_none_or(|tag| tag == "!")) => plain(text),
        _ => Value::Text(text.to_owned()),
    }
}

fn plain(text: &str) -> Value {
    match text {
        "" | "~" | "null" | "Null" | "NULL" => Value::Null,
        "true" | "True" | "TRUE" => Value::Bool(true),
        "false" | "False" | "FALSE" => Value::Bool(false),
        _ if !text.starts_with(|first: char| first.is_ascii_digit() || "+-.".contains(first)) => Value::Text(text.to_owned()),
        _ if text.starts_with("._") => Value::Text(text.to_owned()),
        _ if is_date(text) => Value::Date(text.to_owned()),
        _ => {
            let digits = text.replace('_', "");
            let whole = integer(&digits).map(Value::Int);
            whole.or_else(|| float(&digits).map(Value::Float)).unwrap_or_else(|| Value::Text(text.to_owned()))
        }
    }
}

/// Returns whether every YAML parser reads the unquoted text as a string. This includes YAML 1.1
/// parsers, which read `yes` as true and `1:30` as 90.
pub(crate) fn is_text(text: &str) -> bool {
    let old = ["y", "n", "yes", "no", "on", "off", "<<", "="].contains(&text.to_lowercase().as_str());
    let digits = text.chars().all(|letter| letter.is_ascii_digit() || "+-:._".contains(letter));
    let dated = text.split(['T', 't', ' ']).next().and_then(day_of_month).is_some();
    !old && !digits && !dated && matches!(plain(text), Value::Text(_))
}

/// Parses an integer, including the non-decimal forms `0x1F`, `0b11`, `0o17` and `017`.
fn integer(text: &str) -> Option<i128> {
    let (negative, digits) = text.strip_prefix('-').map_or((false, text.strip_prefix('+').unwrap_or(text)), |digits| (true, digits));
    let prefixed = [("0x", 16), ("0X", 16), ("0b", 2), ("0B", 2), ("0o", 8), ("0O", 8)]
        .iter()
        .find_map(|(prefix, radix)| Some((digits.strip_prefix(prefix)?, *radix)));
    let (digits, radix) = prefixed.unwrap_or((digits, if digits.len() > 1 && digits.starts_with('0') { 8 } else { 10 }));
    let number = Some(digits).filter(|digits| digits.starts_with(|first: char| first.is_ascii_hexdigit()))?;
    let number = i128::from_str_radix(number, radix).ok()?;
    let number = if negative { -number } else { number };
    (i128::from(i64::MIN)..=i128::from(u64::MAX)).contains(&number).then_some(number)
}

/// Parses a float. Forms that only Rust accepts, such as `inf`, are rejected.
fn float(text: &str) -> Option<f64> {
    let looks = text.chars().all(|letter| letter.is_ascii_digit() || "+-.eE".contains(letter))
        && text.contains(|letter: char| letter.is_ascii_digit());
    text.parse().ok().filter(|number: &f64| looks && number.is_finite())
}

/// Returns whether `text` is a valid date such as `2024-1-31`. It may be followed by a space and a
/// time, or by `T`, a time and a time zone.
fn is_date(text: &str) -> bool {
    let (date, time) = text.split_at(text.find(['T', 't', ' ']).unwrap_or(text.len()));
    let is_valid_time = match time.split_at_checked(1) {
        None => true,
        Some((" ", time)) => is_time(time.trim_start()),
        Some((_, time)) => match time.split_once(['+', '-']) {
            Some((time, zone)) => is_time(time) && zone.len() == 5 && matches!(fields(zone, ':').as_deref(), Some([0..=24, 0..=60])),
            None => time.strip_suffix('Z').is_some_and(is_time),
        },
    };
    is_valid_time && day_of_month(date).is_some()
}

/// Returns the day of a date, if that date exists.
fn day_of_month(date: &str) -> Option<u32> {
    let (year, rest) = date.split_once('-').filter(|(year, _)| year.len() == 4)?;
    let year = decimal(year)?;
    let &[month, day] = fields(rest, '-')?.as_slice() else { return None };
    let days = match month {
        2 => 28 + u32::from(year.is_multiple_of(4) && (!year.is_multiple_of(100) || year.is_multiple_of(400))),
        4 | 6 | 9 | 11 => 30,
        1 | 3 | 5 | 7 | 8 | 10 | 12 => 31,
        _ => return None,
    };
    (1..=days).contains(&day).then_some(day)
}

fn is_time(text: &str) -> bool {
    let (time, fraction) = text.split_once(['.', ',']).unwrap_or((text, "0"));
    let is_fraction = !fraction.is_empty() && fraction.bytes().all(|byte| byte.is_ascii_digit());
    is_fraction && matches!(fields(time, ':').as_deref(), Some([0..=23, 0..=59, 0..=59]))
}

/// Parses numbers of one or two digits.
fn fields(text: &str, separator: char) -> Option<Vec<u32>> {
    text.split(separator).map(|field| decimal(field).filter(|_| field.len() <= 2)).collect()
}

fn decimal(text: &str) -> Option<u32> {
    text.parse().ok().filter(|_| !text.starts_with('+'))
}

/// Returns whether a number is printed differently from how it was written.
pub(super) fn changed(value: &Value, text: &str) -> bool {
    match value {
        Value::Int(whole) => whole.to_string() != text,
        Value::Float(float) => number(*float) != text,
        _ => false,
    }
}

/// Formats a float as Go does: `1.10` becomes "1.1" and `1e3` becomes "1000".
pub(crate) fn number(number: f64) -> String {
    let size = number.abs();
    if number == 0.0 || (1e-4..1e21).contains(&size) {
        return number.to_string();
    }
    let text = format!("{number:e}");
    let (digits, exponent) = text.split_once('e').unwrap_or((&text, "0"));
    let (sign, exponent) = exponent.strip_prefix('-').map_or(('+', exponent), |exponent| ('-', exponent));
    format!("{digits}e{sign}{exponent:0>2}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scalars_are_read_as_go_reads_them() {
        let text = |text: &str| Value::Text(text.to_owned());
        let cases = [
            ("0755", Value::Int(493)),
            ("010", Value::Int(8)),
            ("0o10", Value::Int(8)),
            ("0x1F", Value::Int(31)),
            ("1_000", Value::Int(1000)),
            ("-12", Value::Int(-12)),
            ("08", Value::Float(8.0)),
            ("1.10", Value::Float(1.1)),
            ("1e3", Value::Float(1000.0)),
            ("yes", text("yes")),
            ("off", text("off")),
            ("22:22", text("22:22")),
            ("1.2.3", text("1.2.3")),
            ("-", text("-")),
            ("2024-01-01", Value::Date("2024-01-01".to_owned())),
            ("2024-01-01 10:00:00", Value::Date("2024-01-01 10:00:00".to_owned())),
            ("2024-02-29T10:00:00.5+01:00", Value::Date("2024-02-29T10:00:00.5+01:00".to_owned())),
            ("2023-02-29", text("2023-02-29")),
            ("1234-56-78", text("1234-56-78")),
            ("2024-01-01 10:00", text("2024-01-01 10:00")),
            ("2024-01-01T10:00:00", text("2024-01-01T10:00:00")),
            ("2024-01", text("2024-01")),
            ("~", Value::Null),
            ("True", Value::Bool(true)),
        ];
        for (written, meant) in cases {
            assert_eq!(plain(written), meant, "{written}");
        }
    }

    #[test]
    fn numbers_are_printed_as_go_prints_them() {
        let cases = [(1.1, "1.1"), (1.0, "1"), (1e3, "1000"), (1e21, "1e+21"), (0.00001, "1e-05"), (0.5, "0.5")];
        for (value, text) in cases {
            assert_eq!(number(value), text);
        }
    }
}
