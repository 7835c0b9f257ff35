//! Opens connections to other managers.

use std::net::SocketAddr;
use std::time::Duration;

use tonic::transport::{Channel, Endpoint};

/// Opens connections that are authenticated with this node's credentials.
pub trait Dial: Send + Sync + 'static {
    /// Returns a channel that connects on first use and reconnects after a failure. It should use a
    /// connect timeout of about one second, because nothing else detects a host that has
    /// disappeared.
    fn dial(&self, address: SocketAddr) -> Channel;
}

/// Opens unencrypted connections, for tests and benchmarks on one machine.
#[derive(Debug, Clone, Copy, Default)]
pub struct PlaintextDial;

impl Dial for PlaintextDial {
    fn dial(&self, address: SocketAddr) -> Channel {
        // A socket address always forms a valid URI, so the fallback is never used.
        Endpoint::from_shared(format!("http://{address}"))
            .unwrap_or_else(|_| Endpoint::from_static("http://invalid.invalid"))
            .connect_timeout(Duration::from_secs(1))
            .tcp_nodelay(true)
            .connect_lazy()
    }
}
