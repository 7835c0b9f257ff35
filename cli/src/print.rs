//! Output: data goes to stdout and status messages go to stderr. A closed pipe (`| head`) ends the
//! program silently.

use std::io::Write;

use cluster_client::{Exit, Failure};

use crate::render::color::Colors;
use crate::render::error;
use crate::render::sanitize::{escape_like_json, sanitize};

/// Writes text to stdout. Tables have no control characters left, but the JSON encoder keeps some.
pub(crate) fn data(text: &str) -> Result<(), Failure> {
    bytes(escape_like_json(text).as_bytes())
}

/// Writes raw bytes to stdout.
pub(crate) fn bytes(bytes: &[u8]) -> Result<(), Failure> {
    let mut stdout = std::io::stdout().lock();
    stdout.write_all(bytes).and_then(|()| stdout.flush()).map_err(stdout_failure)
}

/// Converts an error from writing to stdout. A closed pipe becomes a silent, successful exit.
pub(crate) fn stdout_failure(error: std::io::Error) -> Failure {
    if error.kind() == std::io::ErrorKind::BrokenPipe {
        Failure::usage(String::new()).exit(Exit::Done)
    } else {
        Failure::new("E0902", format!("cannot write the output: {error}"))
    }
}

/// Writes status lines to stderr, escaping control characters.
pub(crate) fn status(text: &str) {
    text.lines().for_each(|line| raw_status(&sanitize(line)));
}

/// Writes an error to stderr.
pub(crate) fn failure(failure: &Failure) {
    raw_status(error::error(failure, Colors::stderr()).trim_end());
}

/// Writes a prompt to stderr, without a newline.
pub(crate) fn prompt(question: &str) {
    // Ignore write errors. If stderr is closed, no user is there to answer the prompt, and reading
    // the answer fails too.
    let _ = write!(std::io::stderr().lock(), "{question}");
}

/// Writes a line that is already escaped to stderr.
pub(crate) fn raw_status(line: &str) {
    // Ignore a failed write to stderr, because there is nowhere to report it.
    let _ = writeln!(std::io::stderr().lock(), "{line}");
}
