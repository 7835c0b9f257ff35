//! The daemon: the composition root of a host.
//!
//! It opens the runtime, the network and the image store, connects them to the membership, the
//! registry, the metrics endpoint and the Docker API, and serves the Unix socket. This crate holds
//! only that wiring, the startup and the shutdown.

#[cfg(feature = "docker-api")]
mod adoptions;
mod cleanup;
mod containers;
mod daemon;
mod data_path;
mod demand;
mod dns;
#[cfg(feature = "docker-api")]
mod docker;
mod doctor;
mod key_handoff;
mod local;
mod shutdown;
pub mod shutdown_unit;
mod successor;

pub use cleanup::clean_up_host;
pub use cluster_network::wireguard::process as wireguard;
pub use cluster_router::process as router;
pub use daemon::{run, run_with_fake_runtime};
