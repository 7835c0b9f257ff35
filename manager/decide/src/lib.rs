//! The managers' decision logic, as pure functions. The inputs are a view of the replicated state,
//! the time and a seed. The outputs are changes, log notes and the next wake-up time. The crate
//! does no I/O, reads no clock, has no source of randomness and uses only ordered collections.
//!
//! Start with [`pass()`], which runs the reconciliation steps in order. The leader loop in
//! `cluster-manager` calls it and proposes the changes that it returns.
//!
//! A module uses only those in the layers below its own, which `tests/tidy` checks:
//!
//! 1. [`reports`]: problems, alerts and events.
//! 2. [`predictions`]: dry runs of changes and losses.
//! 3. `pass`: the order of the steps.
//! 4. [`judge`]: the step that decides whether a change works, and what follows if it does not.
//! 5. [`planning`]: deploys, rollbacks and previews.
//! 6. [`services`], [`nodes`] and [`networking`]: the other steps, and what the nodes are sent.
//! 7. [`storage`]: images, volumes and backups.
//! 8. [`schedule`] and [`validate`].
//! 9. [`queries`]: the questions that several subjects ask.
//! 10. [`base`]: the draft, and rules about single objects.

pub mod base;
pub mod judge;
pub mod networking;
pub mod nodes;
mod pass;
pub mod planning;
pub mod predictions;
pub mod queries;
pub mod reports;
pub mod schedule;
pub mod services;
pub mod storage;
pub mod validate;

#[cfg(test)]
mod samples;
#[cfg(test)]
mod testbed;

pub use base::dirty::Dirty;
pub use base::plan::{Note, Plan};
pub use cluster_diagnosis as diagnosis;
pub use pass::pass;
pub use services::job::{JobProgress, job_progress};
pub use services::migration::{DrainProgress, drain_progress};
