//! The router's timeouts and limits for clients and replicas. Tests use smaller values.

use std::time::Duration;

/// The router's timeouts and limits.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Limits {
    /// The timeout for a handshake, and for a request's headers.
    pub(crate) head: Duration,
    /// The timeout for every [`Self::pace`] bytes of a request's body. Uploads from a pipe or a mobile network pause.
    pub(crate) body: Duration,
    /// The number of body bytes that a client must send within each [`Self::body`] period.
    pub(crate) pace: usize,
    /// The timeout of an idle connection. It is longer than the idle timeouts of load balancers in
    /// front of the router.
    pub(crate) idle: Duration,
    /// The timeout for a client that does not read its response.
    pub(crate) stall: Duration,
    /// The timeout for a replica's response headers, unless the route overrides it.
    pub(crate) answer: Duration,
    /// How long a request may wait for its service to have a replica.
    pub(crate) hold: Duration,
    /// The maximum number of waiting requests per service.
    pub(crate) held: usize,
    /// The maximum number of client connections.
    pub(crate) connections: usize,
    /// The maximum number of connections from one address. It is high because an office or a mobile
    /// network has many users behind one address.
    pub(crate) per_address: usize,
}

impl Default for Limits {
    fn default() -> Self {
        let [head, body, idle, stall, answer, hold] = [10, 60, 620, 120, 60, 30].map(Duration::from_secs);
        Self { head, body, pace: 14_400, idle, stall, answer, hold, held: 1_000, connections: 100_000, per_address: 10_000 }
    }
}
