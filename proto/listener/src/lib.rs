//! A bounded listener for servers that accept untrusted clients.
//!
//! [`Listener`] accepts connections, survives failed accepts, and applies the [`Limits`] that its
//! server chooses. A server that identifies clients by something other than their address uses the
//! two limiters directly: [`ClientQuota`] rejects a new connection at its limit, and
//! [`ConnectionLimiter`] evicts the oldest one. This crate knows nothing about TLS or HTTP.

mod eviction;
mod listener;
mod quota;
mod socket;

pub use eviction::{ConnectionLimiter, ConnectionSlot};
pub use listener::{Admission, Limits, Listener};
pub use quota::{ClientQuota, QuotaPermit};
pub use socket::Socket;
