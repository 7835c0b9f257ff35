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

/// Like [`parse`], but also accepts leading days or weeks, as in `3d`, `1d12h` or `2w`.
///
/// # Errors
/// Returns a message that shows the expected syntax.
pub fn parse_with_days(text: &str) -> Result<Duration, String> {
    let long = [('w', 7 * 24), ('d', 24)].into_iter().find_map(|(unit, hours)| Some((text.split_once(unit)?, hours)));
    let parsed = match long {
        None => parse(text).ok(),
        Some(((count, rest), hours)) => {
            let rest = if rest.is_empty() { Some(Duration::ZERO) } else { parse(rest).ok() };
            let count = count.parse::<f64>().ok().and_then(|_| parse(&format!("{count}h")).ok());
            count.zip(rest).and_then(|(count, rest)| count.checked_mul(hours)?.checked_add(rest))
        }
    };
    parsed.ok_or_else(|| format!("`{text}` is not a duration: use a value such as 10m, 2h, 3d or 1w"))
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

    #[test]
    fn days_and_weeks_can_lead_a_duration() {
        assert_eq!(["3d", "1d12h", "0.5d", "2w", "5h"].map(|text| parse_with_days(text).unwrap().as_secs() / 3_600), [72, 36, 12, 336, 5]);
        for wrong in ["d", "-1d", "1h2d", "1d2", "3days", "infd", "99999999999999999999w"] {
            assert!(parse_with_days(wrong).is_err(), "{wrong}");
        }
    }
}
