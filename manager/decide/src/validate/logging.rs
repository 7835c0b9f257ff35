//! Validates logging settings: the driver must support each option and its value.

use cluster_types::LogDriver;
use cluster_types::logging::{LOCAL_LOG_OPTIONS, Logging, SYSLOG_FACILITIES, SYSLOG_FORMATS, TAG_FIELDS};

use super::Problems;
use super::syntax::{Quoted, has_nul};

/// The minimum size of a log file. A smaller file could be rotated after every line.
const MIN_FILE_BYTES: u64 = 4 << 10;
/// The maximum number of files per log.
const MAX_FILES: u64 = 1_000;

pub(super) fn check(problems: &mut Problems, logging: &Logging) {
    for (option, value) in &logging.options {
        if let Some(reason) = option_error(logging.driver, option, value) {
            problems.add("logging.options", format!("{} {reason}", Quoted(option)));
        }
    }
    if let Err(reason) = logging.destination() {
        problems.add("logging.options", format!("log driver {}: {reason}", logging.driver.as_str()));
    }
}

fn option_error(driver: LogDriver, option: &str, value: &str) -> Option<String> {
    if !driver.supports_option(option) {
        let kept: &[&str] = if driver == LogDriver::None { &[] } else { &LOCAL_LOG_OPTIONS };
        let all = [driver.options(), kept].concat();
        let has = if all.is_empty() { "it has no options".to_owned() } else { format!("valid options are {}", all.join(", ")) };
        return Some(format!("is not an option of the log driver {}: {has}", driver.as_str()));
    }
    let wrong = match option {
        "max-size" => !cluster_types::bytes::parse_bytes(value).is_ok_and(|bytes| bytes >= MIN_FILE_BYTES),
        "max-file" => !value.parse().is_ok_and(|files| (1..=MAX_FILES).contains(&files)),
        "syslog-facility" => {
            !SYSLOG_FACILITIES.contains(&value) && !value.parse().is_ok_and(|number: usize| number < SYSLOG_FACILITIES.len())
        }
        "syslog-format" => !SYSLOG_FORMATS.contains(&value),
        "tag" => has_nul(value) || value.contains(char::is_control) || !has_only_known_fields(value),
        _ => false,
    };
    let right = match option {
        "max-size" => "a size of at least 4k, such as 10m".to_owned(),
        "max-file" => format!("a number from 1 to {MAX_FILES}"),
        "syslog-facility" => format!("one of {}", SYSLOG_FACILITIES.join(", ")),
        "syslog-format" => format!("one of {}", SYSLOG_FORMATS[1..].join(", ")),
        _ => format!("a single line of text with any of the fields {}", TAG_FIELDS.map(|field| format!("{{{{{field}}}}}")).join(", ")),
    };
    wrong.then(|| format!("cannot be {}: use {right}", Quoted(value)))
}

/// Returns whether a tag uses only known template fields.
fn has_only_known_fields(tag: &str) -> bool {
    let left = TAG_FIELDS.iter().fold(tag.to_owned(), |left, field| left.replace(&format!("{{{{{field}}}}}"), ""));
    !left.contains("{{")
}
