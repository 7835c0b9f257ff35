//! Compares a node's clock with the cluster's time.

use cluster_api::pb::manager_message::Item;
use cluster_types::{ClockOffset, Timestamp};

use super::{Session, SessionResult};
use crate::core::Core;
use crate::sessions::SessionHandle;

/// A smaller change of the offset is not sent to the node.
const MIN_CHANGE_MS: u64 = 2_000;

/// Records the reading in a message that has just arrived, if it has one.
pub(super) fn record(core: &Core, handle: &SessionHandle, clock_ms: u64) {
    *handle.clock_offset() = (clock_ms != 0).then(|| ClockOffset::between(Timestamp(clock_ms), core.clock.now()));
}

impl Session {
    /// Tells the node its offset, if that is news.
    pub(super) async fn send_clock_offset(&mut self) -> SessionResult {
        let Some(offset) = *self.handle.clock_offset() else { return Ok(()) };
        let is_known = |sent: ClockOffset| sent.is_significant() == offset.is_significant() && sent.0.abs_diff(offset.0) < MIN_CHANGE_MS;
        if self.sent_offset.is_some_and(is_known) {
            return Ok(());
        }
        self.sent_offset = Some(offset);
        self.send(Item::ClockOffsetMs(offset.0)).await
    }

    /// Converts a time on the node's clock to the cluster's time.
    pub(super) fn cluster_time(&self, at: Timestamp) -> Timestamp {
        let (offset, now) = (*self.handle.clock_offset(), self.core.clock.now());
        let at = offset.filter(|offset| offset.is_significant()).map_or(at, |offset| at.shifted(offset.reading_at(now), now));
        // The clock may have been set since it was last reported.
        if at.is_ahead_of(now) { now } else { at }
    }
}
