//! Formats log lines with their timestamp and task prefix.

use std::io::{BufWriter, IsTerminal, Stdout, Write};

use cluster_api::pb;
use cluster_client::Failure;

use crate::print;
use crate::render::sanitize::sanitize;

/// Options for the prefix of each line.
#[derive(Debug, Clone, Copy)]
pub(super) struct Style {
    pub(super) timestamps: bool,
    pub(super) raw: bool,
    /// Whether to add IDs to distinguish tasks that have the same name.
    pub(super) ids: bool,
    pub(super) no_trunc: bool,
}

/// The task whose last printed line is still incomplete, if any. The rest of that line arrives in
/// the task's next chunk.
#[derive(Debug, Default)]
struct PartialLine(Option<String>);

/// Writes lines to stdout or stderr, matching the container's stream.
pub(super) struct Output {
    style: Style,
    open: PartialLine,
    stdout: BufWriter<Stdout>,
    is_terminal: bool,
}

impl Output {
    pub(super) fn new(style: Style) -> Self {
        let stdout = std::io::stdout();
        Self { style, open: PartialLine::default(), is_terminal: stdout.is_terminal(), stdout: BufWriter::new(stdout) }
    }

    pub(super) fn write(&mut self, line: &pb::LogLine) -> Result<(), Failure> {
        if !line.stderr {
            return self.stdout.write_all(&self.style.bytes(line, &mut self.open, self.is_terminal)).map_err(print::stdout_failure);
        }
        // Both streams may go to the same place, where they must stay in order.
        self.flush()?;
        let mut stderr = std::io::stderr().lock();
        stderr.write_all(&self.style.bytes(line, &mut self.open, stderr.is_terminal())).map_err(print::stdout_failure)
    }

    pub(super) fn flush(&mut self) -> Result<(), Failure> {
        self.stdout.flush().map_err(print::stdout_failure)
    }
}

impl Style {
    /// Formats a line. The continuation of a partial line gets no prefix. A line from another task
    /// terminates the partial line.
    fn bytes(self, line: &pb::LogLine, open: &mut PartialLine, terminal: bool) -> Vec<u8> {
        let mut bytes = match open.0.take() {
            Some(task) if task == line.task => Vec::new(),
            Some(_) => format!("\n{}", self.prefix(line)).into_bytes(),
            None => self.prefix(line).into_bytes(),
        };
        open.0 = line.partial.then(|| line.task.clone());
        if terminal {
            // Strip the trailing CR, because containers with a TTY end their lines with CRLF.
            let text = line.text.strip_suffix(b"\r").unwrap_or(&line.text);
            bytes.extend_from_slice(sanitize(&String::from_utf8_lossy(text)).as_bytes());
        } else {
            bytes.extend_from_slice(&line.text);
        }
        if !line.partial {
            bytes.push(b'\n');
        }
        bytes
    }

    fn prefix(self, line: &pb::LogLine) -> String {
        let at = if self.timestamps { format!("{} ", format_timestamp(line.at_ns)) } else { String::new() };
        let shown = if self.no_trunc { line.task.len() } else { 12 };
        let id = (self.ids && line.shares_name).then(|| format!(".{}", line.task.chars().take(shown).collect::<String>()));
        let id = id.unwrap_or_default();
        if self.raw { at } else { format!("{at}{}{id}@{} | ", sanitize(&line.task_name), sanitize(&line.node_hostname)) }
    }
}

/// Formats a timestamp as RFC 3339 with nine fractional digits, so that lines stay aligned.
fn format_timestamp(at_ns: u64) -> String {
    let moment = jiff::Timestamp::from_nanosecond(i128::from(at_ns)).unwrap_or_default();
    format!("{moment:.9}")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line(text: &str, partial: bool) -> pb::LogLine {
        pb::LogLine {
            task_name: "web.1".into(),
            node_hostname: "n2".into(),
            at_ns: 1_764_000_000_000_000_012,
            text: text.as_bytes().to_vec(),
            partial,
            ..Default::default()
        }
    }

    const PLAIN: Style = Style { timestamps: false, raw: false, ids: true, no_trunc: false };

    fn shown(style: Style, terminal: bool) -> String {
        let cut = pb::LogLine { task: "0123456789abcdefghijklmno".into(), shares_name: true, ..line("cut", false) };
        let lines = [line("GET \u{1b}[2J/\r", false), line("a long ", true), line("line", false), line("open", true), cut];
        let mut open = PartialLine::default();
        let bytes = lines.iter().flat_map(|line| style.bytes(line, &mut open, terminal)).collect();
        String::from_utf8(bytes).unwrap()
    }

    #[test]
    fn lines_are_prefixed_with_their_task_and_sanitized_on_a_terminal() {
        insta::assert_snapshot!(shown(PLAIN, true), @r"
        web.1@n2 | GET \x1b[2J/
        web.1@n2 | a long line
        web.1@n2 | open
        web.1.0123456789ab@n2 | cut
        ");
        insta::assert_snapshot!(shown(Style { timestamps: true, ids: false, ..PLAIN }, true), @r"
        2025-11-24T16:00:00.000000012Z web.1@n2 | GET \x1b[2J/
        2025-11-24T16:00:00.000000012Z web.1@n2 | a long line
        2025-11-24T16:00:00.000000012Z web.1@n2 | open
        2025-11-24T16:00:00.000000012Z web.1@n2 | cut
        ");
        assert_eq!(shown(Style { raw: true, ..PLAIN }, false), "GET \u{1b}[2J/\r\na long line\nopen\ncut\n");
    }
}
