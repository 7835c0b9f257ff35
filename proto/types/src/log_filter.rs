//! Selects log lines by their time and text. Nodes, managers and clients apply the same filter.

use regex::bytes::{Regex, RegexBuilder};

/// The maximum length of a pattern.
pub const MAX_PATTERN_BYTES: usize = 1_024;
/// The maximum size of a compiled pattern, which also bounds the time per byte of input.
const MAX_COMPILED_BYTES: usize = 2 << 20;

/// A time range and a regular expression.
#[derive(Debug, Clone)]
pub struct LogFilter {
    /// The earliest time, in nanoseconds since the epoch.
    pub since_ns: u64,
    /// The latest time.
    pub until_ns: u64,
    pattern: Option<Regex>,
}

impl LogFilter {
    /// Creates a filter. An empty pattern matches every line.
    ///
    /// # Errors
    /// The pattern is not valid.
    pub fn new(since_ms: Option<u64>, until_ms: Option<u64>, pattern: &str) -> Result<Self, String> {
        let nanoseconds = |ms: u64| ms.saturating_mul(1_000_000);
        let pattern = Some(pattern).filter(|pattern| !pattern.is_empty()).map(compile).transpose()?;
        Ok(Self { since_ns: since_ms.map_or(0, nanoseconds), until_ns: until_ms.map_or(u64::MAX, nanoseconds), pattern })
    }

    /// Returns whether a line is selected. The carriage return from a terminal is not part of the line.
    #[must_use]
    pub fn matches(&self, at_ns: u64, text: &[u8]) -> bool {
        (self.since_ns..=self.until_ns).contains(&at_ns)
            && self.pattern.as_ref().is_none_or(|pattern| pattern.is_match(text.strip_suffix(b"\r").unwrap_or(text)))
    }
}

/// Checks a pattern, and returns it unchanged.
///
/// # Errors
/// The pattern is not valid.
pub fn check_pattern(pattern: &str) -> Result<String, String> {
    compile(pattern).map(|_| pattern.to_owned())
}

/// Checks only the length and the syntax of a pattern, which takes far less time than compiling it.
pub(crate) fn check_syntax(pattern: &str) -> Result<(), String> {
    check_length(pattern)?;
    match RegexBuilder::new(pattern).size_limit(0).build() {
        Err(error @ regex::Error::Syntax(_)) => Err(describe(error)),
        Ok(_) | Err(_) => Ok(()),
    }
}

fn check_length(pattern: &str) -> Result<(), String> {
    if pattern.len() > MAX_PATTERN_BYTES {
        return Err(format!("the pattern is {} bytes long, but the limit is {MAX_PATTERN_BYTES}", pattern.len()));
    }
    Ok(())
}

fn compile(pattern: &str) -> Result<Regex, String> {
    check_length(pattern)?;
    RegexBuilder::new(pattern).size_limit(MAX_COMPILED_BYTES).build().map_err(describe)
}

fn describe(error: regex::Error) -> String {
    match error {
        regex::Error::Syntax(text) => {
            let reason = text.lines().last().unwrap_or_default().trim_start_matches("error: ");
            format!("the pattern is not a regular expression: {reason}; to match a character such as ( or [, put \\ before it")
        }
        _ => "the pattern is too complex; use smaller repetition counts".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_must_match_both_the_range_and_the_pattern() {
        let filter = LogFilter::new(Some(1), Some(2), "(?i)error$").unwrap();
        assert_eq!([999_999, 1_000_000, 2_000_000, 2_000_001].map(|at| filter.matches(at, b"\xff ERROR\r")), [false, true, true, false]);
        assert!(!filter.matches(1_000_000, b"errors"));
    }

    #[test]
    fn invalid_and_expensive_patterns_are_rejected() {
        for (pattern, reason) in [("(a", "unclosed group"), ("(a{999}){999}", "too complex"), (&"a".repeat(1_025), "limit is 1024")] {
            assert!(check_pattern(pattern).unwrap_err().contains(reason), "{reason}");
        }
    }
}
