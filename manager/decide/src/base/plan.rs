//! The result of a pass.

use std::collections::BTreeSet;
use std::time::Duration;

use cluster_types::evidence::TrafficQuery;
use cluster_types::{Change, NodeId, ObjectKey, Timestamp};

use crate::base::dirty::Dirty;
use crate::base::evidence::Inquiry;

/// How long a query in [`Plan::watched`] lasts. A later pass renews it in time if it is still needed.
pub const WATCH_PERIOD: Duration = Duration::from_secs(12);

/// A log message about a decision.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Note {
    /// The object that the message is about.
    pub about: ObjectKey,
    /// The message.
    pub text: String,
}

/// The result of a pass.
#[derive(Debug, Clone, Default)]
pub struct Plan {
    /// The changes to propose, in order, with `EntryMode::Each`: a stale change is rejected when it
    /// is applied, and the others still take effect.
    pub changes: Vec<Change>,
    /// Further log entries, to propose after `changes`. Each takes effect as a whole or not at all.
    pub transactions: Vec<Vec<Change>>,
    /// When to run the next pass if no event arrives.
    pub wake_at: Option<Timestamp>,
    /// Log messages about the decisions.
    pub notes: Vec<Note>,
    /// The objects that the next pass must reconcile even without an event: those with pending
    /// timers or unschedulable tasks. The leader loop adds new events to this set. If it could not
    /// propose all changes, it uses [`Dirty::all`] instead.
    pub carry: Dirty,
    /// Whether later passes need a recent measurement of the memory in use.
    pub wants_memory: bool,
    /// The nodes from which later passes need a message, without waiting for their next heartbeat.
    pub pings: BTreeSet<NodeId>,
    /// The questions to nodes whose replies later passes need. A pass repeats one until it has its reply.
    pub inquiries: Vec<Inquiry>,
    /// The services whose requests the routers must report for the next [`WATCH_PERIOD`].
    pub watched: Vec<TrafficQuery>,
}
