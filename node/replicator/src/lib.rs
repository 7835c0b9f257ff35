//! Runs the protocol of `cluster-fencing` on one node, with the data in `cluster-snapshots`. See docs/decisions/0051.
//!
//! A [`Replicator`] saves each record before it obeys it, has each permit enforced before it sends anything that
//! depends on it, and moves the data when the node's role changes. It reaches everything else through its
//! [`Environment`].

pub mod durable;
mod environment;
mod error;
mod replicator;
mod store;

pub use environment::Environment;
pub use error::ReplicatorError;
pub use replicator::Replicator;
pub use store::Store;
