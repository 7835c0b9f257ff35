//! Describes the path between two nodes, for `node inspect` and `doctor`.

use std::fmt;
use std::time::Duration;

use crate::pb;

impl fmt::Display for pb::PeerPath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.endpoint.as_str(), self.relay.as_str()) {
            ("", "") => return write!(f, "{}: no path", self.hostname),
            ("", relay) => write!(f, "{}: relayed through {relay}", self.hostname)?,
            (endpoint, _) => write!(f, "{}: direct to {endpoint}", self.hostname)?,
        }
        write!(f, ", MTU {}, round trip {:.1} ms", self.mtu, Duration::from_micros(self.round_trip_us).as_secs_f64() * 1e3)
    }
}
