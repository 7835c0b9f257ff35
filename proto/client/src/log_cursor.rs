//! Tracks the position in each task's log, so that a broken stream (after a leader change, for
//! example) resumes without losing or repeating lines.

use std::collections::BTreeMap;

use cluster_api::pb;

/// How far before the newest line a resumed stream starts. The overlap is needed because each host
/// timestamps lines with its own clock, so lines from different hosts are only roughly ordered.
const RESUME_OVERLAP_MS: u64 = 10_000;

/// The position reached in the log of each task.
#[derive(Debug, Default)]
pub struct LogCursor {
    tasks: BTreeMap<String, TaskPosition>,
    /// The timestamp of the newest line of any task, in nanoseconds since the epoch.
    newest_ns: u64,
}

/// The timestamp of a task's last line, and how many lines had that timestamp.
#[derive(Debug, Default)]
struct TaskPosition {
    at_ns: u64,
    lines: u64,
    /// After the stream is resumed, the number of duplicate lines with the timestamp `at_ns` that
    /// must still be skipped. `None` once the log has moved past those lines.
    again: Option<u64>,
}

impl LogCursor {
    /// Records a line. Returns false if it is a duplicate.
    pub fn record(&mut self, line: &pb::LogLine) -> bool {
        let mark = self.tasks.entry(line.task.clone()).or_default();
        match mark.again {
            Some(_) if line.at_ns < mark.at_ns => return false,
            Some(left) if line.at_ns == mark.at_ns && left > 0 => {
                mark.again = Some(left - 1);
                return false;
            }
            Some(_) | None => mark.again = None,
        }
        mark.lines = if line.at_ns == mark.at_ns { mark.lines + 1 } else { 1 };
        mark.at_ns = line.at_ns;
        self.newest_ns = self.newest_ns.max(line.at_ns);
        true
    }

    /// Returns the request that resumes a broken stream. `asked` is the original request, and
    /// `begun_ms` is the time at which the stream was first opened.
    pub fn resume_request(&mut self, asked: &pb::LogsRequest, begun_ms: u64) -> pb::LogsRequest {
        for mark in self.tasks.values_mut() {
            mark.again = Some(mark.lines);
        }
        let newest_ms = self.newest_ns / 1_000_000;
        let since = match newest_ms {
            0 if asked.tail.is_none() => return asked.clone(),
            0 => begun_ms,
            // Do not go back further than `begun_ms`, because that would return older lines that
            // `tail` excluded.
            newest if asked.tail.is_some() && newest >= begun_ms => begun_ms.max(newest.saturating_sub(RESUME_OVERLAP_MS)),
            newest => newest.saturating_sub(RESUME_OVERLAP_MS),
        };
        pb::LogsRequest { tail: None, since_ms: Some(since.max(asked.since_ms.unwrap_or(0))), ..asked.clone() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: u64 = 1_000_000_000;

    fn line(task: &str, at_ns: u64, text: &str) -> pb::LogLine {
        pb::LogLine { task: task.into(), at_ns, text: text.into(), ..Default::default() }
    }

    /// Returns the text of the lines that are not duplicates.
    fn print(printed: &mut LogCursor, lines: &[pb::LogLine]) -> Vec<String> {
        lines.iter().filter(|line| printed.record(line)).map(|line| String::from_utf8_lossy(&line.text).into_owned()).collect()
    }

    #[test]
    fn a_stream_interrupted_at_any_point_resumes_without_loss_or_duplicates() {
        // Several lines share a timestamp.
        let log = [("a", 20, "1"), ("b", 21, "2"), ("a", 21, "3"), ("a", 21, "4"), ("b", 21, "5"), ("a", 30, "6"), ("b", 31, "7")];
        let log: Vec<pb::LogLine> = log.iter().map(|(task, at, text)| line(task, at * SECOND, text)).collect();
        for broken in 0..=log.len() {
            let mut printed = LogCursor::default();
            let mut all = print(&mut printed, &log[..broken]);
            let request = printed.resume_request(&pb::LogsRequest::default(), 0);
            let rest: Vec<pb::LogLine> =
                log.iter().filter(|line| line.at_ns >= request.since_ms.unwrap_or(0) * 1_000_000).cloned().collect();
            all.extend(print(&mut printed, &rest));
            assert_eq!(all, ["1", "2", "3", "4", "5", "6", "7"], "broken after {broken}");
        }
    }

    #[test]
    fn lines_excluded_by_tail_are_not_requested_on_resume() {
        let asked = pb::LogsRequest { tail: Some(0), ..Default::default() };
        let mut printed = LogCursor::default();
        assert_eq!(printed.resume_request(&asked, 50_000).since_ms, Some(50_000));
        printed.record(&line("a", 55 * SECOND, ""));
        assert_eq!(printed.resume_request(&asked, 50_000).since_ms, Some(50_000));
        printed.record(&line("a", 90 * SECOND, ""));
        assert_eq!((printed.resume_request(&asked, 50_000).since_ms, printed.resume_request(&asked, 50_000).tail), (Some(80_000), None));
    }

    #[test]
    fn lines_are_not_dropped_when_the_clock_is_set_back() {
        let mut printed = LogCursor::default();
        assert_eq!(print(&mut printed, &[line("a", 9, "1"), line("a", 5, "2"), line("a", 5, "3")]), ["1", "2", "3"]);
    }
}
