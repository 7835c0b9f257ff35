//! The membership and the liveness of nodes, and what each of them is sent.

pub mod admission;
pub mod assignment;
pub mod clocks;
pub mod departure;
pub(crate) mod encryption;
pub mod liveness;
pub mod membership;
pub mod versioned_files;
