//! The benchmark's testbed: one network namespace that acts as the host, with containers attached,
//! and another that acts as an external client.

use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::sync::Arc;

use cluster_types::{DEFAULT_NETWORK, TaskAddress, TaskId, Version};
use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, unshare};

use super::services;
use cluster_network::{HostNetwork, NetworkConfig, NetworkError, neighbor};

/// The host's external address.
pub(super) const HOST_ADDRESS: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 1);
/// The address of the external client.
const EXTERNAL_ADDRESS: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 9);

/// The host network and the namespaces of the benchmark.
pub(super) struct Testbed {
    pub(super) network: HostNetwork,
    /// The namespaces of the backend containers.
    pub(super) backends: Vec<PathBuf>,
    /// The namespace of the client container.
    pub(super) client: PathBuf,
    /// The namespace of the external client.
    pub(super) outside: PathBuf,
}

/// Moves the calling thread into new mount and network namespaces with a private temporary
/// directory.
pub(super) fn enter_new_namespaces() -> Result<(), NetworkError> {
    let (step, none) = ("creating namespaces (requires root)", None::<&str>);
    unshare(CloneFlags::CLONE_NEWNS | CloneFlags::CLONE_NEWNET).map_err(NetworkError::kernel(step))?;
    mount(none, "/", none, MsFlags::MS_REC | MsFlags::MS_PRIVATE, none).map_err(NetworkError::kernel(step))?;
    mount(Some("tmpfs"), &std::env::temp_dir(), Some("tmpfs"), MsFlags::empty(), none).map_err(NetworkError::kernel(step))
}

impl Testbed {
    /// Creates the testbed in the namespaces of the calling thread.
    pub(super) async fn open() -> Result<Self, NetworkError> {
        let dir = std::env::temp_dir();
        let outside = dir.join("outside");
        neighbor::create(&outside, EXTERNAL_ADDRESS, HOST_ADDRESS).await?;
        let network = HostNetwork::open(NetworkConfig { tag: "bench".to_owned(), dir: dir.join("network") }).await?;
        network.set_underlay(HOST_ADDRESS);
        network.apply(&Arc::new(services::empty_view()), Version(1)).await?;
        let mut backends = Vec::new();
        for number in 0..services::BACKEND_COUNT {
            backends.push(attach(&network, number).await?);
        }
        let client = attach(&network, services::BACKEND_COUNT).await?;
        Ok(Self { network, backends, client, outside })
    }
}

async fn attach(network: &HostNetwork, number: u32) -> Result<PathBuf, NetworkError> {
    let has = TaskAddress { network: DEFAULT_NETWORK, address: services::container(number) };
    Ok(network.attach(TaskId::from_bits(u128::from(number) + 1), &[has], &[], &Default::default()).await?.netns)
}
