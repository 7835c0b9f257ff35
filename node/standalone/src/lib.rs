//! Plain containers: those of one host that belong to no service, as `docker run` and `docker compose up` make them, with their networks and volumes.
//!
//! No manager hears of them, so they need no cluster; for a network of the cluster their host borrows addresses. They run on the runtime and the network that tasks have, and outlive the daemon as those do. Unlike a
//! task, one can be started again, with the files that it wrote. `container`, `restart`, `health`, `network` and `view` are data and decisions; `plain` acts.
//! Docker's API calls it, and its errors have docker's words, on which clients act.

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
