//! The task state machine of a node. From a task's desired state, its observed container and its
//! stored state, it computes the next action and the status to report.
//!
//! The crate is pure: it reads no clock and performs no I/O. The agent's worker executes the
//! actions and passes their outcomes back, and the simulation drives the same functions. The crate
//! has no knowledge of managers, sessions or runtimes.

pub mod action;
pub mod fence;
pub mod memory;
pub mod probe;
pub mod step;
pub mod tracked_task;
pub mod volumes;

#[cfg(test)]
mod samples;

pub use action::{Action, Outcome};
pub use fence::{Fence, FenceError, SessionSequence};
pub use memory::TaskMemory;
pub use probe::ProbeResult;
pub use step::{TaskStep, step};
pub use tracked_task::{RuntimeOperation, TaskEffects, TrackedTask};
pub use volumes::blocking_volume_writer;
