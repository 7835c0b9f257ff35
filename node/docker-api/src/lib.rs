//! The Docker Engine API, served by the daemon for the `docker` CLI, Compose and other Docker
//! clients.
//!
//! This crate only translates. It sends cluster operations to this host's daemon like any other
//! client, and leaves standalone containers to `cluster-standalone`. `endpoints` lists the routes,
//! and each directory implements the endpoints of one resource type.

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
pub use engine::{CommitFn, Engine};
