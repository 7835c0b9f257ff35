//! Opens the TCP ports to which other nodes connect.

use std::io;
use std::net::SocketAddr;

use cluster_async::compile_once;
use nix::sys::socket::{setsockopt, sockopt};
use tokio::net::TcpListener;

/// The largest segment that fits in a packet of 1,280 bytes, which every IPv6 link must carry.
const MAX_SEGMENT_BYTES: u32 = 1_220;

/// Listens with small segments in both directions, so that a path that silently drops large packets
/// does not stall the connections.
///
/// # Errors
/// The address is not available.
#[compile_once]
pub async fn listen_for_nodes(address: SocketAddr) -> io::Result<TcpListener> {
    let listener = TcpListener::bind(address).await?;
    if !address.ip().is_loopback() {
        setsockopt(&listener, sockopt::TcpMaxSeg, &MAX_SEGMENT_BYTES)?;
    }
    Ok(listener)
}
