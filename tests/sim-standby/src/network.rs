//! The links between the hosts. Each direction can fail alone, and a bad link delays, repeats, reorders and
//! loses messages.

use std::collections::BTreeMap;

use cluster_fencing::{Grant, LeaseRequest, Pair, Snapshot, StandbyReport};
use cluster_seeds::SeededRng;

use crate::host::StandbyCopy;
use crate::{TICKS_PER_SECOND, Tick};

pub(crate) const MAX_HOSTS: usize = 5;
const MAX_DELAY: Tick = 30 * TICKS_PER_SECOND;

#[derive(Debug, Clone, Copy)]
pub(crate) enum Message {
    Record(Pair),
    LeaderRequest(LeaseRequest),
    LeaderGrant(Grant),
    Report(StandbyReport),
    StandbyRequest(LeaseRequest),
    StandbyGrant(Grant),
    /// A transfer needs a connection, so it can only reach the boot that it was sent to.
    Transfer(StandbyCopy, u128),
    Stored(Snapshot),
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct Envelope {
    pub(crate) from: usize,
    pub(crate) to: usize,
    pub(crate) message: Message,
}

pub(crate) struct Network {
    rng: SeededRng,
    queue: BTreeMap<(Tick, u64), Envelope>,
    count: u64,
    /// When each direction of each link works again.
    cut_until: [[Tick; MAX_HOSTS]; MAX_HOSTS],
    /// When the links of each host are fast and reliable again.
    pub(crate) bad_until: [Tick; MAX_HOSTS],
    /// When the last message of each host arrives.
    pub(crate) last_arrival: [Tick; MAX_HOSTS],
}

impl Network {
    pub(crate) fn new(rng: SeededRng) -> Self {
        let never = [0; MAX_HOSTS];
        Self { rng, queue: BTreeMap::new(), count: 0, cut_until: [never; MAX_HOSTS], bad_until: never, last_arrival: never }
    }

    pub(crate) fn cut(&mut self, from: usize, to: usize, until: Tick) {
        self.cut_until[from][to] = self.cut_until[from][to].max(until * u64::from(from != to));
    }

    /// Returns whether messages pass in both directions.
    pub(crate) fn connects(&self, one: usize, other: usize, now: Tick) -> bool {
        self.cut_until[one][other].max(self.cut_until[other][one]) <= now
    }

    /// Returns whether they also pass without loss or delay.
    pub(crate) fn is_sound(&self, one: usize, other: usize, now: Tick) -> bool {
        self.connects(one, other, now) && self.bad_until[one].max(self.bad_until[other]) <= now
    }

    pub(crate) fn send(&mut self, from: usize, to: usize, message: Message, now: Tick) {
        if self.cut_until[from][to] > now {
            return;
        }
        let is_bad = self.bad_until[from].max(self.bad_until[to]) > now;
        let usual_delay = if matches!(message, Message::Transfer(..)) { 2 * TICKS_PER_SECOND } else { 2 };
        let (copies, delay) = if is_bad { (self.rng.below(3), MAX_DELAY) } else { (1, usual_delay) };
        for _ in 0..copies {
            let due = now + self.rng.within(1..=delay);
            self.deliver_at(due, Envelope { from, to, message });
        }
    }

    pub(crate) fn deliver_at(&mut self, due: Tick, envelope: Envelope) {
        self.count += 1;
        self.last_arrival[envelope.from] = self.last_arrival[envelope.from].max(due);
        self.queue.insert((due, self.count), envelope);
    }

    pub(crate) fn next_due(&mut self, now: Tick) -> Option<Envelope> {
        self.queue.first_entry().filter(|entry| entry.key().0 <= now).map(|entry| entry.remove())
    }
}
