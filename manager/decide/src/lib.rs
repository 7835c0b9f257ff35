//! The managers' decision logic, as pure functions. The inputs are a view of the replicated state,
//! the time and a seed. The outputs are changes, log notes and the next wake-up time. The crate
//! does no I/O, reads no clock, has no source of randomness and uses only ordered collections.
//!
//! Start with [`pass()`], which runs the thirteen reconciliation steps in order. The leader loop in
//! `cluster-manager` calls it and proposes the changes that it returns.

pub mod admission;
pub mod ahead;
mod allocate;
mod ascending;
pub mod assignment;
pub mod canary;
pub mod certificates;
pub mod constraint;
pub mod cron;
pub mod dirty;
mod draft;
pub mod drain;
mod enforce;
pub mod images;
mod job;
pub mod liveness;
pub mod loans;
pub mod membership;
mod moving;
pub mod network;
pub mod network_view;
pub mod news;
mod orchestrate;
mod pass;
pub mod preview;
pub mod progress;
pub mod reap;
pub mod rebalance;
mod restart;
pub mod revision;
mod rollout;
pub mod routes;
pub mod schedule;
mod sealing;
mod sidecar;
mod slots;
pub mod stack;
mod stopping;
mod template;
pub mod validate;
pub mod values;
pub mod volume_access;
pub mod volume_move;

#[cfg(test)]
mod samples;
#[cfg(test)]
mod testbed;

pub use dirty::Dirty;
pub use job::{JobProgress, job_progress};
pub use moving::{DrainProgress, drain_progress};
pub use pass::{Note, Plan, pass};
