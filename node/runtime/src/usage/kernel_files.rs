//! Reads and parses the small text files in procfs and cgroupfs.

use std::fs::File;
use std::io::Read as _;
use std::path::Path;

/// The size of one read, which is enough for most files.
const CHUNK_BYTES: usize = 16 << 10;

/// A reusable buffer that reads files with no system calls other than open, read and close.
#[derive(Default)]
pub(super) struct ReadBuffer(Vec<u8>);

impl ReadBuffer {
    /// Reads a file. Returns an empty string if it does not exist, because its cgroup may just have
    /// been removed.
    pub(super) fn read(&mut self, path: impl AsRef<Path>) -> &str {
        let mut length = 0;
        if let Ok(mut file) = File::open(path) {
            loop {
                self.0.resize(self.0.len().max(length + CHUNK_BYTES), 0);
                match file.read(&mut self.0[length..]) {
                    Ok(count @ 1..) => length += count,
                    // After an error, keep the data read so far.
                    Ok(0) | Err(_) => break,
                }
            }
        }
        str::from_utf8(&self.0[..length]).unwrap_or_default()
    }
}

/// Returns the number on the line that starts with `word`, or 0.
pub(super) fn field(text: &str, word: &str) -> u64 {
    let number = |line: &str| {
        let rest = line.strip_prefix(word)?.strip_prefix([' ', ':'])?;
        rest.split_ascii_whitespace().next()?.parse().ok()
    };
    text.lines().find_map(number).unwrap_or_default()
}

/// Parses a file that holds a single number. Returns 0 if it is invalid.
pub(super) fn number(text: &str) -> u64 {
    text.trim().parse().unwrap_or_default()
}
