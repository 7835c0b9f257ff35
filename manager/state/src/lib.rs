//! The replicated cluster state. All managers have the same state at the same log index.
//!
//! [`State::apply`] is the only way to change the state. A [`View`] is an immutable snapshot of it
//! that is cheap to create and to keep. This crate makes no decisions (see `cluster-decide`) and is
//! deterministic: it uses no clock, no I/O, no randomness and only ordered iteration. The Raft
//! layer feeds it log entries and snapshots; the decision logic and the API read views.

mod addresses;
mod apply;
pub mod codec;
mod dedup;
mod entries;
mod generic;
mod image_locality;
mod images;
mod index;
mod invariants;
mod migrate;
mod network;
mod node_usage;
mod record;
mod releases;
mod removed_nodes;
mod revisions;
mod service;
mod snapshot;
mod state;
mod steps;
mod table;
#[cfg(test)]
mod tests;
mod versioned_files;
mod view;
mod volumes;

pub use addresses::AddressHolder;
pub use dedup::DEDUP_CAPACITY;
pub use entries::EntryBatches;
pub use generic::Instances;
pub use node_usage::NodeUsage;
pub use snapshot::DecodeError;
pub use state::{Applied, State};
pub use view::View;
