//! The trace of a run: a hash of everything that happened, and the most recent log lines.

use std::collections::VecDeque;
use std::time::Duration;

/// The number of lines that the report of a violation shows.
const MAX_LINES: usize = 40;

/// A running hash and a buffer of recent lines.
#[derive(Debug, Clone)]
pub struct Trace {
    hash: u64,
    lines: VecDeque<String>,
    aloud: bool,
}

impl Trace {
    /// Creates a trace. If `aloud` is set, each line is also printed immediately, which helps when
    /// replaying a seed.
    #[must_use]
    pub fn new(aloud: bool) -> Self {
        Self { hash: 0xcbf2_9ce4_8422_2325, lines: VecDeque::new(), aloud }
    }

    /// Adds a number to the hash without logging a line.
    pub fn mix(&mut self, word: u64) {
        self.hash = (self.hash ^ word).wrapping_mul(0x0000_0100_0000_01b3);
        self.hash ^= self.hash >> 29;
    }

    /// Logs a line at the virtual time `now`.
    pub fn log(&mut self, now: Duration, text: &str) {
        for chunk in text.as_bytes().chunks(8) {
            self.mix(chunk.iter().fold(0, |word, byte| word << 8 | u64::from(*byte)));
        }
        let line = format!("{:>5}.{:03} {text}", now.as_secs(), now.subsec_millis());
        if self.aloud {
            print_line(&line);
        }
        self.lines.push_back(line);
        if self.lines.len() > MAX_LINES {
            self.lines.pop_front();
        }
    }

    /// Returns the hash of everything recorded so far.
    #[must_use]
    pub fn hash(&self) -> u64 {
        self.hash
    }

    /// Returns the most recent lines.
    pub(crate) fn lines(&self) -> impl Iterator<Item = &String> {
        self.lines.iter()
    }
}

#[expect(clippy::print_stderr, reason = "the user requested this output with --trace")]
fn print_line(line: &str) {
    eprintln!("{line}");
}
