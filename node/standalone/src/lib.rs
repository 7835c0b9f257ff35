//! Standalone containers: containers on one host that belong to no service, as created by
//! `docker run` and `docker compose up`, with their networks and volumes.
//!
//! These containers work without a cluster, and the managers learn only which ports, resources and
//! volumes they use. To attach one to a cluster network, its host leases an address block from the
//! managers. They use the same runtime and network as tasks, and likewise outlive the daemon.
//! Unlike a task, a standalone container can be restarted with its files intact.
//!
//! `container`, `restart`, `health`, `network`, `usage` and `view` hold data and pure logic, and
//! `engine` performs the I/O. The Docker API calls this crate. Error messages match Docker's,
//! because clients depend on them.

mod block_lease;
mod container;
mod engine;
mod error;
mod events;
mod health;
mod json_store;
mod link;
mod network;
mod restart;
mod usage;
mod view;
mod volume;

pub use block_lease::BlockLeaseClient;
pub use cluster_image::{Image, ImageConfig};
pub use cluster_runtime::standalone::container_id;
pub use container::{Container, Endpoint, Phase, StandaloneSpec, State};
pub use engine::{PendingAttach, StandaloneConfig, StandaloneEngine, StopOptions, WaitCondition, find_network, start_failure_exit_code};
pub use error::StandaloneError;
pub use events::{Event, EventLog, now_ns};
pub use health::{Health, Probe};
pub use network::{BRIDGE, Network};
pub use restart::RestartPolicy;
pub use volume::{ANONYMOUS_VOLUME_LABEL, Volume};
