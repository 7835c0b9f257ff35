//! Sends the packets of the data path checks. Each probe opens a new flow, because a firewall
//! accepts established flows regardless of its other rules.

use std::collections::BTreeSet;
use std::io::{self, ErrorKind};
use std::net::{Ipv4Addr, TcpListener, TcpStream, UdpSocket};
use std::time::Duration;

use cluster_types::REGISTRY_PORT;

use super::sandbox::Sandbox;
use super::verdict::{Outbound, Peer, Reachability};
use crate::dns::{PORT, RESOLVER, ROOT_QUERY};
use crate::naming::{CHECK_PORT, GATEWAY};
use crate::{NetworkError, ping};

/// The timeout of a probe, which is long enough for one retransmission of a TCP SYN.
const PROBE_TIMEOUT: Duration = Duration::from_millis(1500);
/// The size of the smallest echo request.
const SMALL_PACKET_BYTES: u16 = 28;
/// The size of an echo request that is so large that both the request and the reply are fragmented,
/// each at its sender's MTU. This detects a peer whose packets are too large to reach this host,
/// even if this host's packets reach the peer.
const FRAGMENTED_PACKET_BYTES: u16 = 9000;

/// Returns whether the cluster's DNS server responds to a container. The server answers the
/// sandbox's query with REFUSED, which is enough to show that it is reachable.
pub(crate) async fn dns(container: &Sandbox) -> Result<bool, NetworkError> {
    let query = || {
        let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0))?;
        socket.connect((RESOLVER, PORT))?;
        socket.set_read_timeout(Some(PROBE_TIMEOUT))?;
        Ok((0..2).any(|_| socket.send(&ROOT_QUERY).and_then(|_| socket.recv(&mut [0; 512])).is_ok()))
    };
    container.run(query).await
}

/// Returns whether a client's connection to a published port of the host reaches a container.
pub(crate) async fn published_port(client: &Sandbox, container: &Sandbox) -> Result<bool, NetworkError> {
    let _listener = container.run(|| TcpListener::bind((Ipv4Addr::UNSPECIFIED, CHECK_PORT))).await?;
    client.run(|| Ok(TcpStream::connect_timeout(&(GATEWAY, CHECK_PORT).into(), PROBE_TIMEOUT).is_ok())).await
}

/// Pings `targets` from a container. Outbound traffic counts as blocked only if the host gets a
/// reply from a target that did not reply to the container.
pub(crate) async fn outbound(container: &Sandbox, host: &Sandbox, targets: Vec<Ipv4Addr>) -> Result<Outbound, NetworkError> {
    let requests: BTreeSet<(Ipv4Addr, u16)> = targets.into_iter().map(|target| (target, SMALL_PACKET_BYTES)).collect();
    let replies = ping(container, requests.clone()).await?;
    let missing = &requests - &replies;
    if !missing.is_empty() && !ping(host, missing).await?.is_empty() {
        return Ok(Outbound::Blocked);
    }
    Ok(replies.first().map_or(Outbound::Unanswered, |(target, _)| Outbound::Reached(*target)))
}

/// Checks whether a container reaches each of the `peers` through the overlay with packets of up to
/// `mtu` bytes.
pub(crate) async fn overlay(
    container: &Sandbox,
    host: &Sandbox,
    peers: &[Peer],
    mtu: u16,
) -> Result<Vec<(Peer, Reachability)>, NetworkError> {
    let sizes = [SMALL_PACKET_BYTES, mtu, FRAGMENTED_PACKET_BYTES];
    let replies = ping(container, peers.iter().flat_map(|peer| sizes.map(|size| (peer.overlay, size))).collect()).await?;
    let judge = async |peer: &Peer| {
        let reach = match sizes.iter().filter(|size| replies.contains(&(peer.overlay, **size))).count() {
            0 => diagnose_unreachable_peer(container, host, *peer).await?,
            count if count == sizes.len() => Reachability::Full,
            _ => Reachability::SmallOnly,
        };
        Ok::<_, NetworkError>((*peer, reach))
    };
    futures::future::try_join_all(peers.iter().map(judge)).await
}

/// Distinguishes a blocked overlay from a peer that is down or ignores echo requests. It connects
/// to the registry port, on which every running daemon listens.
async fn diagnose_unreachable_peer(container: &Sandbox, host: &Sandbox, peer: Peer) -> Result<Reachability, NetworkError> {
    let connect = |address: Ipv4Addr| move || Ok(TcpStream::connect_timeout(&(address, REGISTRY_PORT).into(), PROBE_TIMEOUT).map(drop));
    let (inner, outer) = tokio::try_join!(container.run(connect(peer.overlay)), host.run(connect(peer.underlay)))?;
    let responds = inner.err().is_none_or(|error: io::Error| error.kind() == ErrorKind::ConnectionRefused);
    Ok(if !responds && outer.is_ok() { Reachability::Blocked } else { Reachability::Unknown })
}

async fn ping(from: &Sandbox, requests: BTreeSet<(Ipv4Addr, u16)>) -> Result<BTreeSet<(Ipv4Addr, u16)>, NetworkError> {
    let twice = move || {
        let first = ping::replies(&requests, PROBE_TIMEOUT / 3)?;
        Ok(&first | &ping::replies(&(&requests - &first), PROBE_TIMEOUT * 2 / 3)?)
    };
    from.run(twice).await
}
