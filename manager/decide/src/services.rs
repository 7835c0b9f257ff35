//! The steps that create, replace and remove the tasks of services, and what they no longer need.

pub(crate) mod admission;
pub mod autoscale;
pub(crate) mod blame;
pub mod counts;
pub(crate) mod enforce;
pub(crate) mod exits;
pub(crate) mod explain;
pub(crate) mod host_ties;
pub(crate) mod job;
pub(crate) mod migration;
pub(crate) mod orchestrate;
pub mod prefetch;
pub(crate) mod prune;
pub mod reap;
pub mod rebalance;
pub(crate) mod restart;
pub(crate) mod rollout;
pub(crate) mod side_by_side;
pub(crate) mod sidecar;
pub(crate) mod witness;
