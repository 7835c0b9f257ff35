//! The Docker Engine API, served by the daemon for the `docker` CLI, Compose and other Docker
//! clients.
//!
//! This crate only translates. It sends cluster operations to this host's daemon like any other
//! client, and leaves standalone containers to `cluster-standalone`.
//!
//! The modules form layers, and each uses only those before it:
//!
//! 1. `wire`, `host` and `builtin_network`: Docker's HTTP conventions and facts about this host.
//! 2. `engine` and `handler`: the state that handlers share, and the definition of an endpoint.
//! 3. The resources: `swarm`, `image`, `volume`, `network` and `container`.
//! 4. The endpoints that span resources: `events`, `disk_usage` and `system`. Beside them, `translate`
//!    offers the parsers of the resources to adoptions.
//! 5. `endpoints`: the routing table.
//! 6. `server`: HTTP connections and their limits.
//! 7. `listeners`: the Unix sockets and the TLS port.

mod builtin_network;
mod container;
mod disk_usage;
mod endpoints;
mod engine;
mod events;
mod handler;
mod host;
mod image;
pub mod listeners;
mod network;
mod server;
mod swarm;
mod system;
pub mod translate;
mod volume;
mod wire;

pub use engine::{CommitFn, Engine};
pub use wire::Access;
