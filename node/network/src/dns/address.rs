//! Adds the DNS server's address to the host's loopback interface.

use std::net::{IpAddr, Ipv4Addr};

use cluster_async::compile_once;
use netlink_packet_route::address::AddressScope;
use rtnetlink::Error;

use crate::NetworkError;
use crate::naming::LOOPBACK_INDEX;

/// Ensures that the loopback interface of this network namespace has `address`.
///
/// The address has host scope. With a wider scope, the kernel would use it as the source of the
/// host's own packets to containers, whose veth interfaces have no address.
///
/// # Errors
/// Fails if the kernel rejects the request.
#[compile_once]
pub async fn ensure_address(address: Ipv4Addr) -> Result<(), NetworkError> {
    let (connection, handle, _) =
        rtnetlink::new_connection().map_err(NetworkError::kernel("opening a netlink socket for the DNS server"))?;
    let connection = cluster_async::spawn(connection);
    let mut request = handle.address().add(LOOPBACK_INDEX, IpAddr::V4(address), 32);
    request.message_mut().header.scope = AddressScope::Host;
    let added = request.execute().await;
    connection.abort();
    match added {
        Err(Error::NetlinkError(error)) if error.raw_code() == -rustix::io::Errno::EXIST.raw_os_error() => Ok(()),
        added => added.map_err(NetworkError::kernel("adding the DNS server's address to the loopback interface")),
    }
}
