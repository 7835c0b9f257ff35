//! Provides the part of an event stream that is no longer in memory. It also provides the authors of
//! the events in memory, which this manager knows by itself only if it was their leader.

use std::collections::BTreeMap;
use std::io;

use cluster_api::pb;
use cluster_api::pb::events_request::Since;
use cluster_history::{AUTHOR_ATTRIBUTE, History};
use cluster_types::Timestamp;
use futures::StreamExt as _;
use futures::stream::BoxStream;
use tonic::Status;

use crate::core::Core;
use crate::event_history::{EventCursor, EventHistory};
use crate::history::read_in_background;

/// The maximum number of events in a response.
const PAGE_SIZE: usize = 256;

/// The result of reading the disk.
enum Item {
    /// The disk has the events from this time on.
    Start(Timestamp),
    Events(Vec<pb::Event>),
}

/// The stored events for one reader.
#[derive(Default)]
pub(super) struct StoredEvents {
    items: Option<BoxStream<'static, Result<Item, Status>>>,
    /// The time from which the reader expects events, until that is compared with the disk.
    since: Option<Timestamp>,
    /// The time and position after which the events are read from memory.
    boundary: Option<(Timestamp, EventCursor)>,
    /// Whether the disk has any events from before the boundary.
    reaches_back: bool,
    /// The authors of the events in memory, by log index.
    authors: BTreeMap<u64, String>,
}

impl StoredEvents {
    pub(super) fn open(core: &Core, recent: &EventHistory, since: Option<Since>) -> Self {
        let boundary = recent.buffer().start();
        let (since, after) = match since {
            Some(Since::SinceMs(at)) => (Timestamp(at), EventCursor::default()),
            Some(Since::After(place)) if boundary.is_some_and(|(_, start)| EventCursor::from(place) < start) => {
                (Timestamp(0), place.into())
            }
            Some(Since::After(_)) | None => return Self { boundary, ..Self::default() },
        };
        let items = read_in_background(core, move |history, send| read(history, since, after, send)).ok();
        let created = core.raft.view().cluster().map(|cluster| cluster.meta.created).unwrap_or_default();
        Self { items, since: Some(since.max(created)), boundary, ..Self::default() }
    }

    /// Returns to the disk for the events after `place`, if more events have left the memory since the
    /// last read. Returns whether it did so.
    pub(super) fn catch_up(&mut self, core: &Core, recent: &EventHistory, place: EventCursor) -> bool {
        let previous = std::mem::replace(&mut self.boundary, recent.buffer().start());
        if previous != self.boundary {
            let (since, _) = previous.unwrap_or_default();
            self.items = read_in_background(core, move |history, send| read(history, since, place, send)).ok();
        }
        self.items.is_some()
    }

    /// Returns the next events or the end of a gap, and advances `place`. Returns `None` once the
    /// stream continues from memory.
    pub(super) async fn next_page(&mut self, place: &mut EventCursor) -> Result<Option<(Option<Timestamp>, Vec<pb::Event>)>, Status> {
        let (Some(items), boundary) = (&mut self.items, self.boundary.unwrap_or_default()) else { return Ok(None) };
        while let Some(item) = items.next().await {
            match item? {
                Item::Start(first) => {
                    self.reaches_back = first <= boundary.0;
                    if self.since.take().is_some_and(|since| since < first) && self.reaches_back {
                        return Ok(Some((Some(first), Vec::new())));
                    }
                }
                Item::Events(events) => {
                    let (older, recent): (Vec<_>, Vec<_>) = events.into_iter().partition(|event| cursor(event) <= boundary.1);
                    let author = |mut event: pb::Event| Some((event.place?.index, event.facts.remove(AUTHOR_ATTRIBUTE)?));
                    self.authors.extend(recent.into_iter().filter_map(author));
                    if let Some(last) = older.last() {
                        *place = cursor(last);
                        return Ok(Some((None, older)));
                    }
                }
            }
        }
        self.items = None;
        // The position of a snapshot belongs to no event. Any other boundary that was not reached is a gap.
        if self.reaches_back && boundary.1.event == u32::MAX {
            *place = boundary.1.max(*place);
        }
        Ok(None)
    }

    /// Adds the stored author to an event from memory.
    pub(super) fn with_author(&self, mut event: pb::Event) -> pb::Event {
        let author = self.authors.get(&cursor(&event).index.0);
        event.facts.extend(author.map(|author| (AUTHOR_ATTRIBUTE.to_owned(), author.clone())));
        event
    }
}

fn cursor(event: &pb::Event) -> EventCursor {
    event.place.unwrap_or_default().into()
}

fn read(history: &History, since: Timestamp, after: EventCursor, send: &dyn Fn(Item) -> io::Result<()>) -> io::Result<()> {
    let mut start = history.first_event_time()?;
    history.scan_events(since, |mut events| {
        if let Some(first) = start.take() {
            // A reader that resumes at a stored position has missed nothing.
            send(Item::Start(if events.iter().any(|event| cursor(event) <= after) { Timestamp(0) } else { first }))?;
        }
        events.retain(|event| cursor(event) > after);
        events.chunks(PAGE_SIZE).try_for_each(|page| send(Item::Events(page.to_vec())))
    })?;
    start.map_or(Ok(()), |first| send(Item::Start(first)))
}
