//! Docker's Engine API: what the `docker` command, Compose and their kin say to a daemon, answered by a cluster.
//!
//! It translates, and decides nothing. What is the cluster's it asks of this host's daemon, as any client does; plain containers are
//! `cluster-standalone`'s. The daemon serves it. `endpoints` has one line for each call; a folder has the calls of one noun.

mod container;
mod disk_usage;
mod endpoints;
mod engine;
mod events;
mod exec;
mod image;
pub mod listeners;
mod network;
mod swarm;
mod system;
mod volume;
mod wire;

pub use endpoints::Access;
pub use engine::{Commit, Engine};
