//! The state that all parts of a simulation share: time, randomness, the event queue, the network
//! and the invariant checker.

use std::collections::BTreeMap;
use std::time::Duration;

use cluster_seeds::{SeededRng, Trace};

use crate::event::Event;
use crate::fault::{Class, Fired, NetworkConditions};
use crate::host::Records;
use crate::inbox::Inbox;
use crate::invariants::Checker;
use crate::link::Links;
use crate::queue::Queue;
use crate::relay::Relays;

/// The shared state of a simulation.
pub(crate) struct Context {
    /// The virtual time, in milliseconds since the start.
    pub(crate) now: u64,
    pub(crate) chance: SeededRng,
    pub(crate) queue: Queue,
    pub(crate) links: Links,
    pub(crate) open_relays: Relays,
    /// The backups that are stored, by ID.
    pub(crate) bucket: BTreeMap<String, Records>,
    pub(crate) is_bucket_down: bool,
    /// The number of records that containers have written.
    pub(crate) records: u64,
    pub(crate) inbox: Inbox,
    /// The node whose disk is nearly full.
    pub(crate) full_disk: Option<cluster_types::NodeId>,
    /// The number of requests that the routers have received for each service.
    pub(crate) requests: BTreeMap<String, u64>,
    pub(crate) trace: Trace,
    pub(crate) conditions: NetworkConditions,
    pub(crate) watch: Checker,
    /// The number of times that each fault class has taken effect.
    pub(crate) fired: Fired,
}

impl Context {
    /// Schedules `event` after `millis` milliseconds.
    pub(crate) fn after(&mut self, millis: u64, event: Event) {
        self.queue.push(self.now + millis, event);
    }

    /// Schedules `event` after a random delay in the given range.
    pub(crate) fn after_random(&mut self, millis: std::ops::RangeInclusive<u64>, event: Event) {
        let millis = self.chance.within(millis);
        self.after(millis, event);
    }

    pub(crate) fn log(&mut self, text: &str) {
        self.trace.log(Duration::from_millis(self.now), text);
    }

    /// Records that a fault took effect.
    pub(crate) fn fired(&mut self, class: Class) {
        self.fired[class as usize] += 1;
        self.trace.mix(class as u64);
    }
}
