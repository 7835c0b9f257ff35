//! A size-limited buffer of recent events. It has all events after some position in the log,
//! without gaps.

use std::collections::VecDeque;
use std::sync::Arc;

use cluster_decide::news::{Names, News};
use cluster_state::{Applied, View};
use cluster_types::{Timestamp, Version};

/// The memory limit of the buffer, which is enough for about 20,000 events.
const ROOM: usize = 8 << 20;
/// The maximum number of events in a page.
const CHAPTER: usize = 256;

/// The position of an event: its log index, and its position within that entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub(crate) struct Place {
    pub(crate) index: Version,
    pub(crate) event: u32,
}

/// An event with its position and time.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Item {
    pub(crate) place: Place,
    pub(crate) at: Timestamp,
    pub(crate) news: News,
}

/// The next events for a reader.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Chapter {
    /// If events before this page were evicted or never recorded, the time at which the gap ends.
    pub(crate) missed: Option<Timestamp>,
    /// The position of the last event, or the reader's new position if the page is empty.
    pub(crate) end: Place,
    pub(crate) items: Vec<Arc<Item>>,
}

/// The recent events, oldest first.
#[derive(Debug, Default)]
pub(crate) struct Past {
    names: Names,
    items: VecDeque<Arc<Item>>,
    size: usize,
    /// The buffer has all events after this position. `None` if it has all events from the
    /// beginning.
    from: Option<Place>,
    /// The time of the `from` position.
    since: Timestamp,
}

impl Past {
    /// Creates a buffer that starts after a view. Earlier events are treated as missed.
    pub(crate) fn begin(view: &View) -> Self {
        let from = Some(Place { index: view.index(), event: u32::MAX }).filter(|from| from.index > Version(0));
        Self { names: Names::of(view), from, since: view.time(), ..Self::default() }
    }

    /// Records the events of an applied entry.
    pub(crate) fn add(&mut self, applied: &Applied) {
        for (event, number) in applied.events.iter().zip(0..) {
            self.names.follow(event);
            if let Some(news) = News::of(event, &self.names) {
                self.push(Item { place: Place { index: applied.index, event: number }, at: applied.at, news });
            }
        }
    }

    fn push(&mut self, item: Item) {
        self.size += item.size();
        self.items.push_back(Arc::new(item));
        while self.size > ROOM
            && let Some(oldest) = self.items.pop_front()
        {
            self.size -= oldest.size();
            (self.from, self.since) = (Some(oldest.place), oldest.at);
        }
    }

    /// Returns the position of the newest event. A reader that starts there gets only future
    /// events.
    pub(crate) fn end(&self) -> Place {
        self.items.back().map(|newest| newest.place).or(self.from).unwrap_or_default()
    }

    /// Returns the position just before the first event at or after `time`. If such events may have
    /// been evicted, returns a position that makes the reader see the gap.
    pub(crate) fn before(&self, time: Timestamp) -> Place {
        if time < self.since {
            return Place::default();
        }
        let begin = self.items.partition_point(|item| item.at < time);
        let earlier = begin.checked_sub(1).and_then(|last| self.items.get(last));
        earlier.map(|item| item.place).or(self.from).unwrap_or_default()
    }

    /// Returns the page of events that follows a position.
    pub(crate) fn after(&self, place: Place) -> Chapter {
        let begin = self.items.partition_point(|item| item.place <= place);
        let gone = self.from.filter(|from| place < *from);
        let items: Vec<_> = self.items.iter().skip(begin).take(CHAPTER).cloned().collect();
        let end = items.last().map(|last| last.place).or(gone).unwrap_or(place);
        Chapter { missed: gone.map(|_| self.since), end, items }
    }
}

impl Item {
    fn size(&self) -> usize {
        size_of::<Self>() - size_of::<News>() + self.news.size()
    }
}

#[cfg(test)]
mod tests {
    use cluster_types::{ObjectKey, TaskId};
    use proptest::prelude::*;

    use super::*;

    fn place(index: u64, event: u32) -> Place {
        Place { index: Version(index), event }
    }

    fn item(number: u64, words: usize) -> Item {
        let about = ObjectKey::Task(TaskId::from_bits(u128::from(number)));
        let news = News { about, noun: "task", name: "web.1".into(), action: "running", words: "w".repeat(words), facts: Vec::new() };
        // Each entry has two events.
        Item { place: place(number / 2, u32::try_from(number % 2).unwrap()), at: Timestamp(number / 2 * 10), news }
    }

    /// Reads all pages from a position. Returns the positions of the events and the number of gaps.
    fn read(past: &Past, mut from: Place) -> (Vec<Place>, usize) {
        let (mut read, mut missed) = (Vec::new(), 0);
        loop {
            let chapter = past.after(from);
            missed += usize::from(chapter.missed.is_some());
            if chapter.items.is_empty() {
                return (read, missed);
            }
            from = chapter.end;
            read.extend(chapter.items.iter().map(|item| item.place));
        }
    }

    #[test]
    fn a_past_that_has_its_beginning_misses_nothing() {
        let mut past = Past::default();
        (2..8).for_each(|number| past.push(item(number, 1)));
        assert_eq!(read(&past, Place::default()).0.len(), 6);
        assert_eq!(past.after(past.before(Timestamp(0))).missed, None);
        assert_eq!(read(&past, past.before(Timestamp(20))), (vec![place(2, 0), place(2, 1), place(3, 0), place(3, 1)], 0));
        assert_eq!(read(&past, past.end()), (Vec::new(), 0));
        assert_eq!(read(&past, place(2, 0)).0, [place(2, 1), place(3, 0), place(3, 1)], "in the middle of an entry");
    }

    #[test]
    fn what_was_before_a_start_in_the_middle_is_missed() {
        let past = Past { from: Some(place(5, u32::MAX)), since: Timestamp(50), ..Past::default() };
        assert_eq!(past.after(place(4, 0)).missed, Some(Timestamp(50)));
        assert_eq!(past.after(past.before(Timestamp(49))).missed, Some(Timestamp(50)));
        assert_eq!((past.after(past.end()).missed, past.after(past.before(Timestamp(50))).missed), (None, None));
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(48))]
        #[test]
        fn memory_is_bounded_and_a_reader_gets_all_later_events_or_a_gap_notice(
            words in prop::collection::vec(0_usize..400_000, 1..80),
            from in 0_u64..80,
        ) {
            let mut past = Past::default();
            let count = u64::try_from(words.len()).unwrap();
            (0..).zip(&words).for_each(|(number, words)| past.push(item(number + 2, *words)));
            prop_assert!(past.size <= ROOM);
            prop_assert_eq!(past.size, past.items.iter().map(|item| item.size()).sum::<usize>());
            let last_read = item(from + 2, 0).place;
            let (read, missed) = read(&past, last_read);
            let rest: Vec<Place> = (from + 1..count).map(|number| item(number + 2, 0).place).collect();
            prop_assert!(rest.ends_with(&read));
            prop_assert_eq!(missed == 0, rest == read || past.from.is_none_or(|gone| gone <= last_read));
        }
    }
}
