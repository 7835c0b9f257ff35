//! Carries out the leader's orders for the volumes of a node that have a standby. See docs/decisions/0051.
//!
//! [`Standbys`] fetches the orders, and runs a worker for each set. A worker converts the volumes, runs the set's
//! replicator, and keeps the links of the volumes in agreement with the node's role.

mod conversion;
mod environment;
mod host;
mod leader;
mod links;
mod peer;
mod standbys;
mod worker;

pub use leader::Membership;
pub use standbys::Standbys;
