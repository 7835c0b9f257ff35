//! Resolves the type of unquoted scalars. Compose uses Go's YAML library, which mixes YAML 1.1 and
//! 1.2. Existing files depend on how that library parses numbers, so this module follows its rules.

use saphyr_parser::{ScalarStyle, Tag};

use crate::node::Value;

/// Returns the value of a scalar. A tag such as `!!str` sets the type; otherwise an unquoted
/// scalar's type follows from its form.
pub(super) fn value(text: &str, style: ScalarStyle, tag: Option<&Tag>) -> Value {
    let known = tag.filter(|tag| tag.is_yaml_core_schema()).map(|tag| tag.suffix.as_str());
    match known {
        Some("str" | "binary" | "merge") => Value::Text(text.to_owned()),
        Some("float") => float(text).map_or_else(|| Value::Text(text.to_owned()), Value::Float),
        None if style != ScalarStyle::Plain => Value::Text(text.to_owned()),
        _ => plain(text),
    }
}

fn plain(text: &str) -> Value {
    match text {
        "" | "~" | "null" | "Null" | "NULL" => Value::Null,
        "true" | "True" | "TRUE" => Value::Bool(true),
        "false" | "False" | "FALSE" => Value::Bool(false),
        _ if !text.starts_with(|first: char| first.is_ascii_digit() || "+-.".contains(first)) => Value::Text(text.to_owned()),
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
    !old && !digits && matches!(plain(text), Value::Text(_))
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

/// Returns whether `text` is a date such as `2024-1-31`, optionally followed by a time.
fn is_date(text: &str) -> bool {
    let mut parts = text.splitn(3, '-');
    let mut digits = |least: usize, most: usize| {
        let part = parts.next().unwrap_or_default();
        let count = part.chars().take_while(char::is_ascii_digit).count();
        (least..=most).contains(&count).then(|| part.get(count..).unwrap_or_default().to_owned())
    };
    let (year, month, day) = (digits(4, 4), digits(1, 2), digits(1, 2));
    let ends = |rest: String| rest.is_empty() || (rest.starts_with(['T', 't', ' ']) && rest.contains(':'));
    year.is_some_and(|rest| rest.is_empty()) && month.is_some_and(|rest| rest.is_empty()) && day.is_some_and(ends)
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
