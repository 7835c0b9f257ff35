//! A network namespace that stands in for another machine on the host's network. Benchmarks use it
//! as an external client.

use std::net::Ipv4Addr;
use std::os::fd::AsRawFd as _;
use std::path::Path;

use cluster_async::compile_once;
use cluster_types::{DEFAULT_NETWORK, TaskAddress};
use rtnetlink::LinkUnspec;

use crate::fabric::kernel::link_index;
use crate::{NetworkError, namespace, veth};

const INTERFACE: &str = "eth0";
const MTU: u32 = 1500;

/// Creates the namespace at `path` with `address`, and connects it to the caller's namespace. The
/// caller's namespace gets `router_address` and acts as the new namespace's router.
///
/// # Errors
/// Fails if a kernel operation fails.
#[compile_once]
pub async fn create(path: &Path, address: Ipv4Addr, router_address: Ipv4Addr) -> Result<(), NetworkError> {
    let step = "creating the namespace of an external client";
    let host = std::fs::File::open("/proc/thread-self/ns/net").map_err(NetworkError::file(step))?;
    let inside = namespace::create(path.to_owned(), move || veth::create_pair(INTERFACE, MTU, host.as_raw_fd())).await?;
    veth::assign_addresses(&inside, MTU, &[TaskAddress { network: DEFAULT_NETWORK, address }], &[None], false)?;
    let (connection, handle, _) = rtnetlink::new_connection().map_err(NetworkError::file(step))?;
    cluster_async::spawn(connection);
    for name in ["lo", INTERFACE] {
        let up = LinkUnspec::new_with_name(name).up().build();
        handle.link().set(up).execute().await.map_err(NetworkError::kernel(step))?;
    }
    let index = link_index(&handle, INTERFACE).await?;
    handle.address().add(index, router_address.into(), 24).execute().await.map_err(NetworkError::kernel(step))
}
