//! Tracks log lines that were sent but may still be lost. A receiver that crashes loses the data
//! that it had not read, although the writes succeeded.

use std::time::Duration;

use tokio::time::{Instant, sleep_until};

use super::Place;

/// How long after sending a line may still be lost in a receiver crash.
const WHILE: Duration = Duration::from_secs(1);

/// The lines sent since the last confirmed cursor.
#[derive(Debug)]
pub(super) struct Doubt {
    /// The cursor after the last line sent.
    last: Place,
    mark: Option<Mark>,
}

/// A cursor that is checked for delivery after a delay.
#[derive(Debug)]
struct Mark {
    place: Place,
    /// The number of bytes sent up to this cursor.
    sent: u64,
    again: Instant,
}

impl Doubt {
    /// Starts with all lines up to `last` confirmed.
    pub(super) fn none(last: Place) -> Self {
        Self { last, mark: None }
    }

    /// Records a sent line. `sent` is the total number of bytes sent so far.
    pub(super) fn pass(&mut self, at_ns: u64, sent: u64) {
        self.last.pass(at_ns);
        if self.mark.is_none() {
            self.mark(sent);
        }
    }

    fn mark(&mut self, sent: u64) {
        self.mark = Some(Mark { place: self.last, sent, again: Instant::now() + WHILE });
    }

    /// Waits until the checkpoint is due.
    pub(super) async fn look(&self) {
        match &self.mark {
            Some(mark) => sleep_until(mark.again).await,
            None => std::future::pending().await,
        }
    }

    /// Returns the newly confirmed cursor, if any. `sent` is the total number of bytes written, of
    /// which `left` have left this host.
    pub(super) fn settle(&mut self, sent: u64, left: u64) -> Option<Place> {
        let mark = self.mark.take()?;
        if left < mark.sent {
            self.mark = Some(Mark { again: Instant::now() + WHILE, ..mark });
            return None;
        }
        if mark.place != self.last {
            self.mark(sent);
        }
        Some(mark.place)
    }

    /// Returns the cursor after the last line, once everything has been delivered.
    pub(super) fn end(self) -> Place {
        self.last
    }
}
