//! Tracks log lines that were sent but may still be lost. A receiver that crashes loses the data
//! that it had not read, although the writes succeeded.

use std::time::Duration;

use tokio::time::{Instant, sleep_until};

use super::LogCursor;

/// How long to wait before a sent line counts as delivered. Until then, a receiver crash could
/// still lose the line.
const CONFIRMATION_DELAY: Duration = Duration::from_secs(1);

/// The lines sent since the last confirmed cursor.
#[derive(Debug)]
pub(super) struct UnackedLines {
    /// The cursor after the last line sent.
    last: LogCursor,
    mark: Option<Checkpoint>,
}

/// A cursor that is checked for delivery after a delay.
#[derive(Debug)]
struct Checkpoint {
    place: LogCursor,
    /// The number of bytes sent up to this cursor.
    sent: u64,
    again: Instant,
}

impl UnackedLines {
    /// Starts with all lines up to `last` confirmed.
    pub(super) fn starting_at(last: LogCursor) -> Self {
        Self { last, mark: None }
    }

    /// Records a sent line. `sent` is the total number of bytes sent so far.
    pub(super) fn record_sent(&mut self, at_ns: u64, sent: u64) {
        self.last.advance(at_ns);
        if self.mark.is_none() {
            self.set_checkpoint(sent);
        }
    }

    fn set_checkpoint(&mut self, sent: u64) {
        self.mark = Some(Checkpoint { place: self.last, sent, again: Instant::now() + CONFIRMATION_DELAY });
    }

    /// Waits until the checkpoint is due.
    pub(super) async fn wait_for_check(&self) {
        match &self.mark {
            Some(mark) => sleep_until(mark.again).await,
            None => std::future::pending().await,
        }
    }

    /// Returns the newly confirmed cursor, if any. `sent` is the total number of bytes written to
    /// the socket, and `left` is how many of those bytes have been delivered.
    pub(super) fn confirm(&mut self, sent: u64, left: u64) -> Option<LogCursor> {
        let mark = self.mark.take()?;
        if left < mark.sent {
            self.mark = Some(Checkpoint { again: Instant::now() + CONFIRMATION_DELAY, ..mark });
            return None;
        }
        if mark.place != self.last {
            self.set_checkpoint(sent);
        }
        Some(mark.place)
    }

    /// Returns the cursor after the last line, once everything has been delivered.
    pub(super) fn into_cursor(self) -> LogCursor {
        self.last
    }
}
