//! A bounded listener for servers that accept untrusted clients.
//!
//! [`Listener`] accepts connections, survives failed accepts, and applies the [`Limits`] that its
//! server chooses. A server that identifies clients by something other than their address uses the
//! two limiters directly: [`ClientQuota`] rejects a new connection at its limit, and
//! [`ConnectionLimiter`] evicts the oldest one. [`BatchedWrites`] combines the small writes of an
//! accepted connection. This crate implements neither TLS nor HTTP.

mod batched_writes;
mod eviction;
mod listener;
mod quota;
mod socket;

pub use batched_writes::BatchedWrites;
pub use eviction::{ConnectionLimiter, ConnectionSlot};
pub use listener::{Admission, Limits, Listener};
pub use quota::{ClientQuota, QuotaPermit};
pub use socket::Socket;
