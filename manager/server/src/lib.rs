//! The manager server: the I/O layer around the pure decision logic in `cluster-decide` and the
//! replicated state.
//!
//! The modules are layered. A module may only use modules in lower layers, which
//! `tests/tidy/tests/rules/layers.rs` enforces. From top to bottom:
//!
//! 1. [`manager`]: the entry point that a daemon starts, including cluster creation and recovery.
//! 2. `leader`: the reconciliation loop and the leader's other duties.
//! 3. `control`: the user-facing API. `dispatcher`: the sessions with the agents.
//! 4. [`ca`]: node certificates and join tokens. `acme`: route certificates. `membership`: adding
//!    and removing managers. `identities`: looks up callers for authorization. `logs`, `relay` and
//!    `usage`: connect clients to the nodes that serve them. `forward`: forwards requests to the
//!    leader. `history`: stores events, and copies the history between managers. `watchdog`: reports
//!    a missing leader.
//! 5. `core`: shared by all layers above. It reads the state, proposes changes and tracks the
//!    leader.
//! 6. `reports` and `view_rounds`: node reports on their way into the log, and the views sent back
//!    to nodes. `event_history`: recent events.
//! 7. `sessions`: the connected agents. `pending_requests`: the requests sent to them. `config`:
//!    the manager's settings. `standbys`: the leases and reports of the volumes with a standby.
//! 8. `authors`, `clock`, `dial`, `node_description`, `request` and `scope`; `prober` and `tag_resolver`,
//!    which the daemon implements; `metrics`.
//!
//! This crate makes no decisions. The state is in Raft, and the history is in `cluster-history`.

mod acme;
mod authors;
pub mod ca;
pub mod clock;
mod config;
mod control;
mod core;
mod dial;
mod dispatcher;
mod event_history;
mod forward;
mod history;
mod identities;
mod leader;
mod logs;
pub mod manager;
mod membership;
mod metrics;
mod node_description;
mod pending_requests;
mod prober;
mod relay;
mod reports;
mod request;
mod scope;
mod sessions;
mod standbys;
mod tag_resolver;
mod usage;
mod view_rounds;
mod watchdog;

pub use clock::{Clock, SystemClock};
pub use config::ManagerConfig;
pub use dial::TlsDial;
pub use leader::MAX_LEADER_SEARCH_TIME;
pub use manager::recovery;
pub use manager::{FIRST_RAFT_ID, FirstNode, Manager, NewCluster};
pub use metrics::{BackupMetrics, ClusterMetrics, ServiceMetrics};
pub use prober::{Probe, ProbeResult, ProbeSource, Prober};
pub use tag_resolver::{ImageDeclarations, LookupFailure, TagResolution, TagResolver};
