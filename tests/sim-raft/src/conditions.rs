//! The network and disk faults that are currently active.

use std::collections::BTreeMap;
use std::time::Duration;

use cluster_seeds::SeededRng;

/// The current conditions of the network and the disks.
#[derive(Debug, Default)]
pub(crate) struct Conditions {
    /// Whether fault injection has ended.
    pub(crate) is_fair: bool,
    /// The percentage of messages that are lost.
    pub(crate) loss: u64,
    /// The percentage of messages that are duplicated.
    pub(crate) doubled: u64,
    /// The maximum extra delay of a message, in milliseconds.
    pub(crate) late: u64,
    /// The number of active faults that cut each link from one manager to another.
    cuts: BTreeMap<(u64, u64), u32>,
    /// The maximum sync time of each slow disk, in milliseconds.
    pub(crate) slow: BTreeMap<u64, u64>,
}

impl Conditions {
    pub(crate) fn cut(&mut self, ways: &[(u64, u64)]) {
        ways.iter().for_each(|way| *self.cuts.entry(*way).or_default() += 1);
    }

    pub(crate) fn restore(&mut self, ways: &[(u64, u64)]) {
        for way in ways {
            self.cuts.entry(*way).and_modify(|cuts| *cuts = cuts.saturating_sub(1));
        }
    }

    pub(crate) fn is_cut(&self, from: u64, to: u64) -> bool {
        self.cuts.get(&(from, to)).is_some_and(|cuts| *cuts > 0)
    }

    pub(crate) fn end_all_faults(&mut self) {
        *self = Self { is_fair: true, ..Self::default() };
    }

    /// Returns a random latency for a message.
    pub(crate) fn delay(&self, chance: &mut SeededRng) -> Duration {
        chance.micros(100..=2_000) + if self.late > 0 { chance.millis(0..=self.late) } else { Duration::ZERO }
    }

    /// Returns a random duration for a sync on a manager's disk.
    pub(crate) fn sync_time(&self, manager: u64, chance: &mut SeededRng) -> Duration {
        match self.slow.get(&manager) {
            Some(most) => chance.millis(20..=*most),
            None => chance.micros(200..=4_000),
        }
    }
}
