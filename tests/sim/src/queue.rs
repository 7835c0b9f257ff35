//! The event queue, ordered by virtual time. Events with the same time run in the order in which
//! they were scheduled.

use std::cmp::Ordering;
use std::collections::BinaryHeap;

use crate::event::Event;

/// A priority queue of scheduled events.
#[derive(Default)]
pub(crate) struct Queue {
    heap: BinaryHeap<ScheduledEvent>,
    count: u64,
}

struct ScheduledEvent {
    at: u64,
    number: u64,
    event: Event,
}

impl Queue {
    pub(crate) fn push(&mut self, at: u64, event: Event) {
        self.count += 1;
        self.heap.push(ScheduledEvent { at, number: self.count, event });
    }

    pub(crate) fn pop(&mut self) -> Option<(u64, Event)> {
        self.heap.pop().map(|due| (due.at, due.event))
    }

    /// Returns the time of the next event.
    pub(crate) fn next_at(&self) -> Option<u64> {
        self.heap.peek().map(|due| due.at)
    }
}

impl PartialEq for ScheduledEvent {
    fn eq(&self, other: &Self) -> bool {
        self.number == other.number
    }
}
impl Eq for ScheduledEvent {}
impl PartialOrd for ScheduledEvent {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}
impl Ord for ScheduledEvent {
    fn cmp(&self, other: &Self) -> Ordering {
        (other.at, other.number).cmp(&(self.at, self.number))
    }
}
