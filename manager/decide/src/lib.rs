//! The managers' decision logic, as pure functions. The inputs are a view of the replicated state,
//! the time and a seed. The outputs are changes, log notes and the next wake-up time. The crate
//! does no I/O, reads no clock, has no source of randomness and uses only ordered collections.
//!
//! Start with [`pass()`], which runs the reconciliation steps in order. The leader loop in
//! `cluster-manager` calls it and proposes the changes that it returns.

pub mod admission;
pub mod alerts;
mod allocate;
pub mod assignment;
pub mod autoscale;
pub mod backup;
pub mod canary;
pub mod certificates;
pub mod constraint;
pub mod counts;
pub mod cron;
pub mod dirty;
mod draft;
pub mod drain;
mod encryption;
mod enforce;
pub mod events;
pub mod images;
pub mod influence;
mod job;
pub mod leases;
pub mod liveness;
pub mod membership;
mod merge_join;
mod migration;
pub mod network;
pub mod network_view;
mod obstacle;
mod orchestrate;
pub mod overlay;
mod pass;
pub mod prefetch;
pub mod preview;
mod prune;
pub mod reap;
pub mod rebalance;
mod restart;
pub mod resubmission;
pub mod revision;
mod rollout;
pub mod routes;
pub mod schedule;
mod scratch;
mod sidecar;
mod slots;
pub mod stack;
mod stop_timeout;
mod template;
pub mod validate;
pub mod versioned_files;
pub mod view_acks;
pub mod volume;
pub mod what_if;

#[cfg(test)]
mod samples;
#[cfg(test)]
mod testbed;

pub use cluster_diagnosis as diagnosis;
pub use dirty::Dirty;
pub use job::{JobProgress, job_progress};
pub use migration::{DrainProgress, drain_progress};
pub use pass::{Note, Plan, pass};
