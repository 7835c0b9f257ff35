//! `cluster adopt`: moves running Swarm stacks and Compose projects from Docker to the cluster, and back.
//!
//! A manager's daemon reads Docker's state on all nodes (`survey`), and turns it into a `plan` with one Compose file
//! for each stack. The leader's daemon then performs the `steps` and records each one (`driver`). It is a client of
//! the managers like any other, and reaches the other `hosts` through their daemons. Each daemon works only on its
//! own `host`.
//!
//! `units` and `plan` are pure.

mod commands;
mod driver;
mod host;
mod hosts;
mod json;
mod names;
mod plan;
mod steps;
mod survey;
mod units;

pub use commands::handle;
pub use driver::Drivers;
pub use host::LocalHost;
