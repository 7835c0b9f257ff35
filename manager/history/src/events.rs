//! Stores events, with one record for each entry of the Raft log.
//!
//! Every manager derives the same events, but only the leader knows who made the request. The leader's
//! record therefore has a key of its own, so that it reaches the other managers, and readers prefer it.

use std::io;

use cluster_api::pb;
use cluster_types::Timestamp;

use crate::{History, segment};

/// The attribute of an event that names the author of the request that caused it.
pub const AUTHOR_ATTRIBUTE: &str = "by";

impl History {
    /// Stores the events of whole log entries. Those that are already stored are skipped.
    ///
    /// # Errors
    /// The events cannot be written.
    pub fn record_events(&self, events: &[pb::Event]) -> io::Result<()> {
        let index = |event: &pb::Event| event.place.unwrap_or_default().index;
        let pack = |events: &[pb::Event]| {
            let is_anonymous = !events.iter().all(|event| event.facts.contains_key(AUTHOR_ATTRIBUTE));
            segment::pack((events[0].at_ms, 2 * index(&events[0]) + u64::from(is_anonymous)), &pb::EventRecord { events: events.to_vec() })
        };
        self.append(&self.events, &events.chunk_by(|one, next| index(one) == index(next)).map(pack).collect::<io::Result<Vec<_>>>()?)
    }

    /// Passes the events of each log entry since a time to `visit`, in order.
    ///
    /// # Errors
    /// The files cannot be read, or `visit` fails.
    pub fn scan_events(&self, since: Timestamp, mut visit: impl FnMut(Vec<pb::Event>) -> io::Result<()>) -> io::Result<()> {
        let mut previous = None;
        self.events.scan(since.0..u64::MAX, |record| {
            let entry = (record.at_ms, record.sequence / 2);
            if previous.replace(entry) == Some(entry) { Ok(()) } else { visit(segment::unpack::<pb::EventRecord>(record)?.events) }
        })
    }

    /// Returns the time of the oldest stored event.
    ///
    /// # Errors
    /// The files cannot be read.
    pub fn first_event_time(&self) -> io::Result<Option<Timestamp>> {
        let (start, mut first) = (self.events.span()?.unwrap_or_default().start, None);
        self.events.scan(start..start + self.events.layout.segment_ms, |record| {
            first.get_or_insert(Timestamp(record.at_ms));
            Ok(())
        })?;
        Ok(first)
    }
}
