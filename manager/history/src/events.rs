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
    pub fn record_events(&self, events: impl IntoIterator<Item = pb::Event>) -> io::Result<()> {
        let index = |event: &pb::Event| event.place.unwrap_or_default().index;
        let (mut remaining, mut packer, mut records) = (events.into_iter().peekable(), segment::Packer::new()?, Vec::new());
        while let Some((at_ms, entry)) = remaining.peek().map(|first| (first.at_ms, index(first))) {
            let events: Vec<_> = std::iter::from_fn(|| remaining.next_if(|event| index(event) == entry)).collect();
            let is_anonymous = !events.iter().all(|event| event.facts.contains_key(AUTHOR_ATTRIBUTE));
            records.push(packer.pack((at_ms, 2 * entry + u64::from(is_anonymous)), &pb::EventRecord { events })?);
        }
        self.append(&self.events, &records)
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
