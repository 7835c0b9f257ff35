//! Parsing of durations in Docker's syntax, as used on the command line and in Dockerfiles.

use std::time::Duration;

/// Parses a duration such as `10s`, `1m30s`, `500ms`, `1.5h` or `0`. Only Docker's units are
/// accepted, so hours are the largest unit.
///
/// # Errors
/// Returns a message that shows the expected syntax.
pub fn parse(text: &str) -> Result<Duration, String> {
    if text == "0" {
        return Ok(Duration::ZERO);
    }
    let wrong = || format!("`{text}` is not a duration: use a value such as 500ms, 10s, 1m30s or 2h");
    let mut rest = text;
    let mut nanoseconds = 0.0_f64;
    while !rest.is_empty() {
        let digits = rest.find(|c: char| !c.is_ascii_digit() && c != '.').ok_or_else(wrong)?;
        let (number, tail) = rest.split_at(digits);
        let unit = tail.find(|c: char| c.is_ascii_digit() || c == '.').unwrap_or(tail.len());
        let (unit, tail) = tail.split_at(unit);
        nanoseconds += number.parse::<f64>().map_err(|_| wrong())? * unit_nanoseconds(unit).ok_or_else(wrong)?;
        rest = tail;
    }
    let whole = !text.is_empty() && nanoseconds.is_finite();
    whole.then(|| Duration::try_from_secs_f64(nanoseconds / 1e9).ok()).flatten().ok_or_else(wrong)
}

fn unit_nanoseconds(unit: &str) -> Option<f64> {
    match unit {
        "ns" => Some(1.0),
        "us" | "µs" => Some(1e3),
        "ms" => Some(1e6),
        "s" => Some(1e9),
        "m" => Some(60e9),
        "h" => Some(3_600e9),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_parsed_as_in_docker() {
        assert_eq!(parse("1m30s"), Ok(Duration::from_secs(90)));
        assert_eq!(parse("1.5h"), Ok(Duration::from_secs(5_400)));
        assert_eq!(parse("0"), Ok(Duration::ZERO));
        for wrong in ["", "10", "1month", "1y", "s", "-1s", "1e9h", "99999999999999999999h"] {
            assert!(parse(wrong).is_err(), "{wrong}");
        }
    }
}
