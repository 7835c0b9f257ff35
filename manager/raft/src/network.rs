//! The Raft transport between managers. Every message carries the cluster id and the Raft id of its
//! intended recipient, and any other manager rejects it. A new manager at an old address is
//! therefore never mistaken for its predecessor.
//!
//! - [`dial`]: the trait that provides connections.
//! - [`wire`]: the encoding of openraft's messages.
//! - `messages`: the messages whose encoding differs from openraft's.
//! - [`client`]: the sending side, with one channel per peer.
//! - [`service`]: the receiving side.
//! - `peer_health`: logs when a peer stops and resumes responding.
//! - `log_reversion`: detects followers that lost acknowledged entries.
//! - [`pipeline`]: both sides of pipelined appends.

pub mod client;
pub mod dial;
mod log_reversion;
mod messages;
mod peer_health;
pub mod pipeline;
pub mod service;
pub mod wire;
