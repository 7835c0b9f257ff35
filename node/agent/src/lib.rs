//! The node agent. It maintains a session with the managers, persists its assignments before acting
//! on them, runs the tasks and reports their status.
//!
//! The agent has six parts:
//! - The session connects to the leader and receives its messages.
//! - The task store persists assignments and task state.
//! - The worker steps every task with `cluster-task` and calls the container runtime.
//! - The applier passes the latest network view to the data path.
//! - The prefetcher pulls images before their tasks are assigned.
//! - The report queue holds the statuses that the managers have not acknowledged yet.
//!
//! The agent does not run containers or route packets itself, and it makes no scheduling decisions.
//! The worker keeps running while no manager is reachable. The daemon starts one agent, and
//! `cluster-bench agents` starts thousands.

pub mod agent;
mod applier;
pub mod clock;
pub mod data_path;
pub mod dial;
mod logs;
mod prefetch;
mod questions;
mod relay;
mod reports;
mod session;
pub mod store;
mod task_store;
mod upgrade;
mod usage;
mod worker;

pub use agent::{Agent, AgentConfig, AgentStatus, SessionState};
pub use clock::{Clock, SystemClock};
pub use data_path::{DataPath, NoDataPath};
pub use dial::{Dial, DialError};
pub use store::{HostStore, NoHostStore};
pub use task_store::TaskStoreError;
pub use upgrade::{NoUpgrader, Upgrader};
