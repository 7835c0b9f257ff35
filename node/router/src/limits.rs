//! What a router bears of clients and of replicas. Tests make them smaller.

use std::time::Duration;

/// See the module.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Limits {
    /// For a handshake, for the head of a request, and for each [`Self::pace`] of its body.
    pub(crate) head: Duration,
    /// Bytes.
    pub(crate) pace: usize,
    /// For a connection without a request: longer than balancers before us keep theirs.
    pub(crate) idle: Duration,
    /// For a client that takes nothing of its answer.
    pub(crate) stall: Duration,
    /// Until a replica begins its answer, unless the route says otherwise.
    pub(crate) answer: Duration,
    /// For a request that waits until its service has a replica.
    pub(crate) hold: Duration,
    /// Requests of one service that may wait so.
    pub(crate) held: usize,
    /// Connections of all clients.
    pub(crate) connections: usize,
    /// Connections from one address: an office or a mobile network has many people behind it.
    pub(crate) per_address: usize,
}

impl Default for Limits {
    fn default() -> Self {
        let [head, idle, stall, answer, hold] = [10, 620, 120, 60, 30].map(Duration::from_secs);
        Self { head, pace: 2_400, idle, stall, answer, hold, held: 1_000, connections: 100_000, per_address: 10_000 }
    }
}
