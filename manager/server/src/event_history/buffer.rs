//! A size-limited buffer of recent events. It has all events after some position in the log,
//! without gaps.

use std::collections::VecDeque;

use bytes::{BufMut as _, Bytes, BytesMut};
use cluster_api::pb;
use cluster_decide::reports::events::{NameCache, UserEvent};
use cluster_history::AUTHOR_ATTRIBUTE;
use cluster_state::{Applied, View, codec};
use cluster_types::{ObjectKey, Timestamp, Version};

/// The limit on the events' size before encoding, which is enough for about 20,000 of them.
const MAX_BUFFER_BYTES: usize = 8 << 20;
/// The texts of events share blocks of this size. As separate allocations, they would be scattered over
/// the memory that a burst of tasks has used, and keep it from being returned to the kernel.
const BLOCK_BYTES: usize = 64 << 10;
/// The maximum number of events in a page.
const PAGE_SIZE: usize = 256;

/// The position of an event: its log index, and its position within that entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub(crate) struct EventCursor {
    pub(crate) index: Version,
    pub(crate) event: u32,
}

impl From<EventCursor> for pb::EventPlace {
    fn from(place: EventCursor) -> Self {
        Self { index: place.index.0, event: place.event }
    }
}

impl From<pb::EventPlace> for EventCursor {
    fn from(place: pb::EventPlace) -> Self {
        Self { index: Version(place.index), event: place.event }
    }
}

/// An event with its position and time.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct RecordedEvent {
    pub(crate) place: EventCursor,
    pub(crate) at: Timestamp,
    about: ObjectKey,
    /// The other fields of the event, encoded.
    texts: Bytes,
    size: usize,
}

/// The next events for a reader.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct EventPage {
    /// If events before this page were evicted or never recorded, the time at which the gap ends.
    pub(crate) missed: Option<Timestamp>,
    /// The position of the last event, or the reader's new position if the page is empty.
    pub(crate) end: EventCursor,
    pub(crate) items: Vec<RecordedEvent>,
}

/// The recent events, oldest first.
#[derive(Debug, Default)]
pub(crate) struct EventBuffer {
    names: NameCache,
    /// The unused part of the newest block.
    block: BytesMut,
    items: VecDeque<RecordedEvent>,
    size: usize,
    /// The buffer has all events after this position. `None` if it has all events from the
    /// beginning.
    from: Option<EventCursor>,
    /// The time of the `from` position.
    since: Timestamp,
}

impl EventBuffer {
    /// Creates a buffer that starts after a view. Earlier events are treated as missed.
    pub(crate) fn starting_after(view: &View) -> Self {
        let from = Some(EventCursor { index: view.index(), event: u32::MAX }).filter(|from| from.index > Version(0));
        Self { names: NameCache::of(view), from, since: view.time(), ..Self::default() }
    }

    /// Records the events of an applied entry.
    pub(crate) fn add(&mut self, applied: &Applied, author: Option<String>) {
        for (event, number) in applied.events.iter().zip(0..) {
            self.names.apply_event(event);
            if let Some(mut news) = UserEvent::of(event, &self.names) {
                news.facts.extend(author.clone().map(|author| (AUTHOR_ATTRIBUTE, author)));
                let item = RecordedEvent::new(EventCursor { index: applied.index, event: number }, applied.at, &news, &mut self.block);
                self.push(item);
            }
        }
    }

    fn push(&mut self, item: RecordedEvent) {
        self.size += item.size;
        self.items.push_back(item);
        while self.size > MAX_BUFFER_BYTES
            && let Some(oldest) = self.items.pop_front()
        {
            self.size -= oldest.size;
            (self.from, self.since) = (Some(oldest.place), oldest.at);
        }
    }

    /// Returns the time and position after which the buffer has all events, unless it has all of them.
    pub(crate) fn start(&self) -> Option<(Timestamp, EventCursor)> {
        self.from.map(|from| (self.since, from))
    }

    /// Returns all events that follow a position.
    pub(crate) fn all_after(&self, place: EventCursor) -> Vec<RecordedEvent> {
        self.items.range(self.items.partition_point(|item| item.place <= place)..).cloned().collect()
    }

    /// Returns the position of the newest event. A reader that starts there gets only future
    /// events.
    pub(crate) fn end(&self) -> EventCursor {
        self.items.back().map(|newest| newest.place).or(self.from).unwrap_or_default()
    }

    /// Returns the position just before the first event at or after `time`. If events since `time`
    /// may have been evicted, returns the start of the log, so that the reader is told about the
    /// gap.
    pub(crate) fn cursor_before(&self, time: Timestamp) -> EventCursor {
        if time < self.since {
            return EventCursor::default();
        }
        let begin = self.items.partition_point(|item| item.at < time);
        let earlier = begin.checked_sub(1).and_then(|last| self.items.get(last));
        earlier.map(|item| item.place).or(self.from).unwrap_or_default()
    }

    /// Returns the page of events that follows a position.
    pub(crate) fn page_after(&self, place: EventCursor) -> EventPage {
        let begin = self.items.partition_point(|item| item.place <= place);
        let gone = self.from.filter(|from| place < *from);
        let items: Vec<_> = self.items.iter().skip(begin).take(PAGE_SIZE).cloned().collect();
        let end = items.last().map(|last| last.place).or(gone).unwrap_or(place);
        EventPage { missed: gone.map(|_| self.since), end, items }
    }
}

impl RecordedEvent {
    fn new(place: EventCursor, at: Timestamp, event: &UserEvent, block: &mut BytesMut) -> Self {
        let (UserEvent { about, noun, name, action, words, facts }, size) = (event, size_of_val(&(place, at)) + event.size());
        if block.capacity() < size {
            *block = BytesMut::with_capacity(BLOCK_BYTES.max(size));
        }
        // Writing strings to memory cannot fail, and neither can reading them back.
        let _ = codec::write(&mut block.writer(), &(noun, action, name, words, facts));
        Self { place, at, about: *about, texts: block.split().freeze(), size }
    }

    pub(crate) fn message(&self) -> pb::Event {
        let (r#type, action, name, words, facts): (_, _, _, _, Vec<(String, String)>) = codec::read(&self.texts).unwrap_or_default();
        let facts = facts.into_iter().collect();
        pb::Event { place: Some(self.place.into()), at_ms: self.at.0, r#type, action, id: self.about.id(), name, words, facts }
    }
}

#[cfg(test)]
mod tests {
    use cluster_types::TaskId;
    use proptest::prelude::*;

    use super::*;

    fn cursor(index: u64, event: u32) -> EventCursor {
        EventCursor { index: Version(index), event }
    }

    fn item(number: u64, words: usize) -> RecordedEvent {
        let about = ObjectKey::Task(TaskId::from_bits(u128::from(number)));
        let news = UserEvent { about, noun: "task", name: "web.1".into(), action: "running", words: "w".repeat(words), facts: Vec::new() };
        // Each entry has two events.
        RecordedEvent::new(cursor(number / 2, u32::try_from(number % 2).unwrap()), Timestamp(number / 2 * 10), &news, &mut BytesMut::new())
    }

    #[test]
    fn consecutive_events_share_a_block_and_keep_their_texts() {
        let (mut block, about) = (BytesMut::new(), ObjectKey::Task(TaskId::from_bits(1)));
        let event = UserEvent {
            about,
            noun: "task",
            name: "web.1".into(),
            action: "running",
            words: "é\0".into(),
            facts: vec![("node", "a".into())],
        };
        let [first, second] = [1, 2].map(|index| RecordedEvent::new(cursor(index, 0), Timestamp(0), &event, &mut block));
        assert_eq!(first.texts.as_ptr_range().end, second.texts.as_ptr());
        let pb::Event { r#type, action, name, words, facts, .. } = second.message();
        assert_eq!([&r#type, &action, &name, &words, &facts["node"]], ["task", "running", "web.1", "é\0", "a"]);
    }

    /// Reads all pages from a position. Returns the positions of the events and the number of gaps.
    fn read(past: &EventBuffer, mut from: EventCursor) -> (Vec<EventCursor>, usize) {
        let (mut read, mut missed) = (Vec::new(), 0);
        loop {
            let chapter = past.page_after(from);
            missed += usize::from(chapter.missed.is_some());
            if chapter.items.is_empty() {
                return (read, missed);
            }
            from = chapter.end;
            read.extend(chapter.items.iter().map(|item| item.place));
        }
    }

    #[test]
    fn a_buffer_that_starts_at_the_first_entry_misses_nothing() {
        let mut past = EventBuffer::default();
        (2..8).for_each(|number| past.push(item(number, 1)));
        assert_eq!(read(&past, EventCursor::default()).0.len(), 6);
        assert_eq!(past.page_after(past.cursor_before(Timestamp(0))).missed, None);
        assert_eq!(read(&past, past.cursor_before(Timestamp(20))), (vec![cursor(2, 0), cursor(2, 1), cursor(3, 0), cursor(3, 1)], 0));
        assert_eq!(read(&past, past.end()), (Vec::new(), 0));
        assert_eq!(read(&past, cursor(2, 0)).0, [cursor(2, 1), cursor(3, 0), cursor(3, 1)], "in the middle of an entry");
    }

    #[test]
    fn events_from_before_the_start_of_the_buffer_are_reported_as_missed() {
        let past = EventBuffer { from: Some(cursor(5, u32::MAX)), since: Timestamp(50), ..EventBuffer::default() };
        assert_eq!(past.page_after(cursor(4, 0)).missed, Some(Timestamp(50)));
        assert_eq!(past.page_after(past.cursor_before(Timestamp(49))).missed, Some(Timestamp(50)));
        assert_eq!((past.page_after(past.end()).missed, past.page_after(past.cursor_before(Timestamp(50))).missed), (None, None));
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(48))]
        #[test]
        fn memory_is_bounded_and_a_reader_gets_all_later_events_or_a_gap_notice(
            words in prop::collection::vec(0_usize..400_000, 1..80),
            from in 0_u64..80,
        ) {
            let mut past = EventBuffer::default();
            let count = u64::try_from(words.len()).unwrap();
            (0..).zip(&words).for_each(|(number, words)| past.push(item(number + 2, *words)));
            prop_assert!(past.size <= MAX_BUFFER_BYTES);
            prop_assert_eq!(past.size, past.items.iter().map(|item| item.size).sum::<usize>());
            let last_read = item(from + 2, 0).place;
            let (read, missed) = read(&past, last_read);
            let rest: Vec<EventCursor> = (from + 1..count).map(|number| item(number + 2, 0).place).collect();
            prop_assert!(rest.ends_with(&read));
            prop_assert_eq!(missed == 0, rest == read || past.from.is_none_or(|gone| gone <= last_read));
        }
    }
}
