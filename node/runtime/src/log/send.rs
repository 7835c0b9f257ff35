//! Forwards a container's output to a remote log receiver (`--log-driver`). Lines are read from the
//! local log, so an unavailable receiver never blocks the container. When the receiver returns, it
//! gets the lines it missed, unless they were rotated away.
//!
//! The agent runs one forwarder per container and persists its cursor, so a restarted agent resumes
//! from there. Delivery is at least once: lines that a failed receiver may have lost are sent
//! again.

pub(crate) mod attributes;
mod format;
mod transport;
mod unacked;

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use cluster_types::Logging;
use cluster_types::logging::LogDestination;
use futures::StreamExt as _;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use super::reader;
use crate::{LogLine, LogOptions, LogStream, record};
pub(crate) use format::ContainerMetadata;
use format::FragmentTracker;
use transport::LogConnection;
use unacked::UnackedLines;

/// The delay before reconnecting. It doubles up to `MAX_BACKOFF`.
const INITIAL_BACKOFF: Duration = Duration::from_secs(1);
const MAX_BACKOFF: Duration = Duration::from_secs(30);
/// Forwards the log of one container.
pub(crate) struct LogForwarder {
    /// The container's directory.
    pub(crate) dir: PathBuf,
    /// The file that appears when the container has exited.
    pub(crate) end_mark: PathBuf,
    /// The log driver and its options.
    pub(crate) logging: Logging,
    /// The container metadata that is sent with each line.
    pub(crate) source: ContainerMetadata,
}

/// A position in the log: the timestamp of the last line sent, and the number of lines sent with
/// that timestamp.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
struct LogCursor {
    at_ns: u64,
    lines: u64,
}

impl LogCursor {
    fn advance(&mut self, at_ns: u64) {
        let lines = if self.at_ns == at_ns { self.lines + 1 } else { 1 };
        *self = Self { at_ns, lines };
    }
}

impl LogForwarder {
    /// Forwards lines until the container has exited and its last line is sent, or until its
    /// directory is removed.
    pub(crate) async fn run(self) {
        let Ok(Some(receiver)) = self.logging.destination() else { return };
        let mut place: LogCursor = record::load(&self.cursor_path()).ok().flatten().unwrap_or_default();
        let (mut pause, mut told) = (INITIAL_BACKOFF, String::new());
        while self.dir.exists() {
            let (before, begun) = (place, Instant::now());
            let Err(error) = self.send(&receiver, &mut place).await else { return };
            // Reset the backoff after progress, or if the receiver only closed an idle connection.
            if place != before || begun.elapsed() > MAX_BACKOFF {
                pause = INITIAL_BACKOFF;
            }
            let error = error.to_string();
            if error != told {
                tracing::warn!(%error, container = self.source.name, "failed to forward container logs; they are kept locally and will be retried");
                told = error;
            }
            sleep(pause).await;
            pause = (pause * 2).min(MAX_BACKOFF);
        }
        tracing::warn!(container = self.source.name, "the container was removed before all its logs were forwarded");
    }

    /// Forwards lines from the cursor `place` on, and advances it past the lines that were
    /// delivered.
    async fn send(&self, receiver: &LogDestination, place: &mut LogCursor) -> io::Result<()> {
        let mut line = LogConnection::connect(receiver).await?;
        let options = LogOptions { follow: true, tail: None, since_ns: Some(place.at_ns) };
        let mut log = reader::read(&self.dir, self.end_mark.clone(), options).map_err(io::Error::other)?;
        let (begun, mut known) = (place.at_ns, place.lines);
        let (mut doubt, mut pieces) = (UnackedLines::starting_at(*place), FragmentTracker::default());
        while let Some(read) = self.next(&mut log, &mut line, &mut doubt, place).await? {
            let piece = pieces.next(&read);
            if read.at_ns == begun && known > 0 {
                known -= 1;
                continue;
            }
            if std::mem::take(&mut known) > 0 {
                tracing::warn!(container = self.source.name, "some log lines were rotated away before they could be forwarded");
            }
            for message in format::messages(&self.logging, &self.source, (&read, piece), line.is_stream()) {
                line.send(&message).await?;
            }
            doubt.record_sent(read.at_ns, line.sent);
        }
        line.finish().await?;
        *place = doubt.into_cursor();
        self.save(*place);
        Ok(())
    }

    /// Waits for the next log line, and meanwhile advances the cursor as lines are delivered.
    async fn next(
        &self,
        log: &mut LogStream,
        line: &mut LogConnection,
        doubt: &mut UnackedLines,
        place: &mut LogCursor,
    ) -> io::Result<Option<LogLine>> {
        loop {
            tokio::select! {
                biased;
                error = line.wait_for_failure() => return Err(error),
                () = doubt.wait_for_check() => if let Some(settled) = doubt.confirm(line.sent, line.bytes_delivered()?) {
                    *place = settled;
                    self.save(settled);
                },
                read = log.next() => return read.transpose().map_err(io::Error::other),
            }
        }
    }

    /// Persists the cursor. Errors are ignored, because they only cause the next agent to resend
    /// lines.
    fn save(&self, place: LogCursor) {
        let _ = record::save(&self.cursor_path(), &place, false);
    }

    fn cursor_path(&self) -> PathBuf {
        self.dir.join("sent.json")
    }
}

#[cfg(test)]
mod tests;
