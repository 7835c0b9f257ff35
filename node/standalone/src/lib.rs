//! Standalone containers: containers on one host that belong to no service, as created by
//! `docker run` and `docker compose up`, with their networks and volumes.
//!
//! The managers do not track them, so they work without a cluster. To attach them to a cluster
//! network, their host leases an address block. They use the same runtime and network as tasks, and
//! likewise outlive the daemon. Unlike a task, a standalone container can be restarted with its
//! files intact.
//!
//! `container`, `restart`, `health`, `network` and `view` hold data and pure logic, and `engine`
//! performs the I/O. The Docker API calls this crate. Its error messages match Docker's, because
//! clients depend on them.

mod container;
mod error;
mod health;
mod journal;
mod lender;
mod network;
mod plain;
mod restart;
mod shelf;
mod view;
mod volume;

pub use cluster_image::{Image, ImageConfig};
pub use container::{Container, Endpoint, Phase, State, Wish, container_id};
pub use error::PlainError;
pub use health::{Health, Probe};
pub use journal::{Event, Journal, now_ns};
pub use lender::Lender;
pub use network::{BRIDGE, Network};
pub use plain::{Attaching, Plain, PlainConfig, Stop, Until, meant, start_code};
pub use restart::Restart;
pub use volume::{ANONYMOUS, Volume};
