//! The agent of a node: keeps a session with the managers, saves what it is told before it acts, runs it, and reports.
//!
//! Six parts: the session (who to obey, what was said), the ledger (what was said, on disk), the worker (steps every task with
//! `cluster-task` and lets the runtime act), the applier (hands the newest network view to the data path), the images that are fetched ahead,
//! and the reports (what the managers do not know yet). It does not know how a container is run or how a packet finds its way, nor why either is wanted. Without managers the
//! worker goes on alone. The daemon starts it, and so does [`bench::FakeFleet`], by the thousand.

pub mod agent;
mod ahead;
mod applier;
pub mod clock;
pub mod data_path;
pub mod dial;
mod errands;
mod ledger;
mod logs;
mod reports;
mod session;
pub mod store;
mod successor;
mod usage;
mod worker;

pub use agent::{Agent, AgentConfig, AgentStatus, Presence};
pub use clock::{Clock, SystemClock};
pub use data_path::{DataPath, NoDataPath};
pub use dial::{Dial, DialError};
pub use ledger::LedgerError;
pub use store::{NoStore, Store};
pub use successor::{NoSuccessor, Successor};
