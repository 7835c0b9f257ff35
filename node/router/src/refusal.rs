//! Decides whether a request waits for a replica that refuses connections. A replica that is starting
//! or about to be replaced is worth waiting for, but a wrong port must be reported at once.

use std::time::{Duration, Instant};

/// How long a port may refuse connections in any case. The replica may have just exited, and the
/// view that removes it may be on its way.
const MIN_WAIT: Duration = Duration::from_secs(1);
/// The same for a port that has accepted connections before. It is also the time that the first
/// replicas of a service have to open their port.
const SHORT_WAIT: Duration = Duration::from_secs(5);

/// The outcomes of the connections to one port of one replica.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct PortHistory {
    pub(crate) has_accepted: bool,
    /// The time since which every connection was refused.
    pub(crate) refusing_since: Option<Instant>,
}

/// What is known about a replica that refuses connections.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Refusal {
    pub(crate) refusing_for: Duration,
    pub(crate) has_accepted: bool,
    /// How long the replica has been in the view.
    pub(crate) age: Duration,
    /// Whether the replica follows others that, as far as the router knows, served this port.
    pub(crate) is_successor: bool,
    /// Whether the service's replicas are being replaced.
    pub(crate) is_updating: bool,
}

impl Refusal {
    /// Returns whether the service may soon accept connections. `hold` is the time for which a
    /// request waits for a replica that is starting.
    pub(crate) fn may_end_soon(self, hold: Duration) -> bool {
        let is_starting = self.is_successor && !self.has_accepted && self.age < 2 * hold;
        let limit = match (self.is_updating || is_starting, self.has_accepted) {
            (true, _) => hold,
            (false, true) => SHORT_WAIT,
            (false, false) => MIN_WAIT,
        };
        self.refusing_for < limit || self.age < SHORT_WAIT
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_wait_only_for_replicas_that_start_or_are_replaced() {
        let hold = Duration::from_secs(30);
        let wrong_port = Refusal { refusing_for: 2 * MIN_WAIT, age: 2 * SHORT_WAIT, ..Refusal::default() };
        for (refusal, waits) in [
            (wrong_port, false),
            (Refusal { refusing_for: Duration::ZERO, ..wrong_port }, true),
            (Refusal { age: 2 * MIN_WAIT, ..wrong_port }, true),
            (Refusal { has_accepted: true, ..wrong_port }, true),
            (Refusal { has_accepted: true, is_successor: true, refusing_for: SHORT_WAIT, ..wrong_port }, false),
            (Refusal { is_successor: true, ..wrong_port }, true),
            (Refusal { is_successor: true, age: 2 * hold, ..wrong_port }, false),
            (Refusal { is_updating: true, age: 100 * hold, ..wrong_port }, true),
            (Refusal { is_updating: true, refusing_for: hold, ..wrong_port }, false),
        ] {
            assert_eq!(refusal.may_end_soon(hold), waits, "{refusal:?}");
        }
    }
}
