//! The names of log files: `log.1`, `log.2` and so on in the container's directory. The highest
//! number is the current file. Files are never renamed, so a reader that falls behind can find
//! where to continue.

use std::io;
use std::path::{Path, PathBuf};

/// Returns the path of the log file with a given number.
pub(crate) fn path(dir: &Path, number: u64) -> PathBuf {
    dir.join(format!("log.{number}"))
}

/// Returns the numbers of the existing log files in ascending order.
pub(crate) fn numbers(dir: &Path) -> io::Result<Vec<u64>> {
    let mut numbers = Vec::new();
    for entry in std::fs::read_dir(dir)? {
        if let Some(number) = number_of(&entry?.file_name()) {
            numbers.push(number);
        }
    }
    numbers.sort_unstable();
    Ok(numbers)
}

fn number_of(name: &std::ffi::OsStr) -> Option<u64> {
    name.to_str()?.strip_prefix("log.")?.parse().ok()
}
