//! The simulators' only source of randomness. The same seed always produces the same numbers.

use std::ops::RangeInclusive;
use std::time::Duration;

use cluster_types::{Id, IdStream};

/// A deterministic random number generator.
#[derive(Debug, Clone)]
pub struct SeededRng(IdStream);

impl SeededRng {
    /// Creates a generator. Each salt gives a different sequence for the same seed.
    #[must_use]
    pub fn new(seed: u64, salt: u128) -> Self {
        Self(IdStream::new(seed, salt))
    }

    /// Returns 64 random bits.
    pub fn next_u64(&mut self) -> u64 {
        self.0.next_u64()
    }

    /// Returns a new random id.
    pub fn id<K>(&mut self) -> Id<K> {
        self.0.next_id()
    }

    /// Returns a number below `count`. If `count` is 0, returns 0 without advancing the generator.
    pub fn below(&mut self, count: u64) -> u64 {
        if count == 0 { 0 } else { self.next_u64() % count }
    }

    /// Returns a number in `range`.
    pub fn within(&mut self, range: RangeInclusive<u64>) -> u64 {
        range.start() + self.below(range.end() - range.start() + 1)
    }

    /// Returns `true` with the given probability in percent.
    pub fn percent(&mut self, percent: u64) -> bool {
        self.below(100) < percent
    }

    /// Returns a duration in the given range of milliseconds.
    pub fn millis(&mut self, range: RangeInclusive<u64>) -> Duration {
        Duration::from_millis(self.within(range))
    }

    /// Returns a duration in the given range of microseconds.
    pub fn micros(&mut self, range: RangeInclusive<u64>) -> Duration {
        Duration::from_micros(self.within(range))
    }

    /// Returns an index below `length`, or 0 if `length` is 0.
    pub fn index(&mut self, length: usize) -> usize {
        usize::try_from(self.below(length as u64)).unwrap_or(0)
    }

    /// Returns a random element, or `None` if the slice is empty.
    pub fn pick<T: Copy>(&mut self, from: &[T]) -> Option<T> {
        let index = self.index(from.len());
        from.get(index).copied()
    }
}
