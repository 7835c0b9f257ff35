//! The replicated cluster state. All managers have the same state at the same log index.
//!
//! [`State::apply`] is the only way to change the state. A [`View`] is an immutable snapshot of it
//! that is cheap to create and to keep. This crate makes no decisions (see `cluster-decide`) and is
//! deterministic: it uses no clock, no I/O, no randomness and only ordered iteration. The Raft
//! layer feeds it log entries and snapshots; the decision logic and the API read views.

mod addresses;
mod apply;
mod check;
mod departed;
mod entries;
mod generic;
mod images;
mod index;
mod loads;
mod network;
mod record;
mod requests;
mod revisions;
mod service;
mod snapshot;
mod state;
mod steps;
mod stock;
pub mod stored;
mod table;
#[cfg(test)]
mod tests;
mod values;
mod view;
mod volumes;

pub use addresses::Holder;
pub use entries::Entries;
pub use generic::Instances;
pub use loads::Load;
pub use requests::REQUESTS_KEPT;
pub use snapshot::DecodeError;
pub use state::{Applied, State};
pub use view::View;
