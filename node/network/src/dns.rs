//! The DNS server of a node. It resolves services, tasks and addresses for the node's containers at
//! an address that is the same on every host. Other queries are forwarded to the host's DNS
//! servers, or to those configured for the service with `--dns`.
//!
//! Pure code (`directory`, `verdict`, `reply`) computes the response from the network view and the
//! client's networks, and the other modules perform the I/O. There is no cache, because the view is
//! local and the host's DNS server has its own. The caller that starts the server supplies a
//! function that identifies clients.

mod address;
mod directory;
mod forward;
mod frame;
mod limiter;
mod reply;
mod resolver;
mod tcp;
mod udp;
mod upstreams;
mod verdict;

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use tokio::net::{TcpListener, UdpSocket};
use tokio::task::JoinSet;

pub use address::ensure_address;
pub use directory::{Answer, Directory};
pub use reply::Reply;
pub use resolver::ClientInfo;
pub use upstreams::Upstreams;
pub use verdict::{QueryAction, QueryContext, evaluate_query};

use crate::NetworkError;
use resolver::Resolver;

/// The address of the DNS server, as written to each container's resolv.conf.
pub const RESOLVER: Ipv4Addr = Ipv4Addr::new(169, 254, 1, 53);
/// The address of Docker's DNS server, which is written into the configuration of many programs.
/// The host forwards its containers' queries for it to [`RESOLVER`].
pub const DOCKER_RESOLVER: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 11);
/// The DNS port.
pub const PORT: u16 = 53;
/// A recursive query for the name servers of the root zone, which every resolver can answer from
/// its cache.
pub(crate) const ROOT_QUERY: [u8; 17] = [0, 1, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 0, 2, 0, 1];

/// A running DNS server. Dropping it stops the server.
#[derive(Debug)]
pub struct DnsServer {
    address: SocketAddr,
    _loops: JoinSet<()>,
}

impl DnsServer {
    /// Starts serving on `listen` over UDP and TCP. Port 0 selects a free port. An address outside
    /// 127.0.0.0/8 is first added to the loopback interface.
    ///
    /// `lookup` returns the client that has a source address, or `None` if the address is not a
    /// container's.
    ///
    /// # Errors
    /// Fails if the address cannot be added to the loopback interface or another program is using
    /// the port.
    pub async fn serve(
        listen: Ipv4Addr,
        port: u16,
        lookup: impl Fn(Ipv4Addr) -> Option<ClientInfo> + Clone + Send + Sync + 'static,
        upstreams: Upstreams,
    ) -> Result<Self, NetworkError> {
        if !listen.is_loopback() {
            ensure_address(listen).await?;
        }
        let datagrams = UdpSocket::bind((listen, port)).await.map_err(NetworkError::kernel("binding the DNS server's UDP port"))?;
        let address = datagrams.local_addr().map_err(NetworkError::kernel("reading the DNS server's port"))?;
        let streams = TcpListener::bind(address).await.map_err(NetworkError::kernel("binding the DNS server's TCP port"))?;
        let resolver = Arc::new(Resolver::new(Arc::new(lookup), upstreams));
        let mut loops = JoinSet::new();
        loops.spawn(udp::serve(datagrams, Arc::clone(&resolver)));
        loops.spawn(tcp::serve(streams, resolver));
        Ok(Self { address, _loops: loops })
    }

    /// Returns the address on which the server listens.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.address
    }
}

/// Returns the source address of a packet. Both sockets are IPv4, so the IPv6 case never occurs.
fn client_address(from: SocketAddr) -> Ipv4Addr {
    match from {
        SocketAddr::V4(from) => *from.ip(),
        SocketAddr::V6(_) => Ipv4Addr::UNSPECIFIED,
    }
}

#[cfg(test)]
mod tests;
