//! Forwards a query to the upstream DNS servers one at a time, unchanged except for its ID.
//!
//! Each query uses a random ID and its own socket, and only a response with the same ID and
//! question is accepted. This protects against spoofed responses from off-path attackers.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::Path;
use std::time::Duration;

use hickory_proto::op::{Header, MessageType, Query, ResponseCode};
use hickory_proto::serialize::binary::{BinDecodable as _, BinDecoder};
use tokio::net::{TcpSocket, UdpSocket};
use tokio::time::timeout;

use super::frame;

/// The timeout for each upstream server.
const UPSTREAM_TIMEOUT: Duration = Duration::from_secs(2);

/// The transport on which a query arrived and on which it is forwarded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Transport {
    /// UDP.
    Udp,
    /// TCP.
    Tcp,
}

/// Returns the first conclusive response from an upstream server. If there is none, returns the
/// first error response, or `None` if no server responds. `from` is the network namespace to use
/// instead of the host's.
pub(super) async fn forward(
    query: &[u8],
    question: &Query,
    upstreams: &[SocketAddr],
    transport: Transport,
    from: Option<&Path>,
) -> Option<Vec<u8>> {
    let mut unsettled = None;
    for upstream in upstreams {
        match timeout(UPSTREAM_TIMEOUT, query_upstream(query, question, *upstream, transport, from)).await {
            Ok(Ok(answer)) if is_conclusive(&answer) => return Some(answer),
            Ok(Ok(answer)) => unsettled = unsettled.or(Some(answer)),
            Ok(Err(error)) => tracing::debug!(%error, %upstream, "query to an upstream DNS server failed"),
            Err(_) => tracing::debug!(%upstream, "query to an upstream DNS server timed out"),
        }
    }
    unsettled
}

/// Returns whether a response is final. After SERVFAIL, REFUSED or NOTIMP, another server may still
/// resolve the query.
fn is_conclusive(answer: &[u8]) -> bool {
    let code = Header::from_bytes(answer).map(|header| header.metadata.response_code);
    !matches!(code, Ok(ResponseCode::ServFail | ResponseCode::Refused | ResponseCode::NotImp))
}

async fn query_upstream(
    query: &[u8],
    question: &Query,
    upstream: SocketAddr,
    transport: Transport,
    from: Option<&Path>,
) -> io::Result<Vec<u8>> {
    let id = rand::random();
    let sent = with_id(query.to_vec(), id);
    let answer = match transport {
        Transport::Udp => query_udp(&sent, |answer| is_response_to(answer, id, question), upstream, from).await?,
        Transport::Tcp => query_tcp(&sent, |answer| is_response_to(answer, id, question), upstream, from).await?,
    };
    let asked = query.first_chunk().map_or(0, |id| u16::from_be_bytes(*id));
    Ok(with_id(answer, asked))
}

async fn query_udp(query: &[u8], fits: impl Fn(&[u8]) -> bool, upstream: SocketAddr, from: Option<&Path>) -> io::Result<Vec<u8>> {
    let any: IpAddr = if upstream.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = open_in(from, move || std::net::UdpSocket::bind((any, 0))).await?;
    socket.set_nonblocking(true)?;
    let socket = UdpSocket::from_std(socket)?;
    socket.connect(upstream).await?;
    socket.send(query).await?;
    let mut answer = vec![0; usize::from(u16::MAX)];
    loop {
        let length = socket.recv(&mut answer).await?;
        if fits(&answer[..length]) {
            answer.truncate(length);
            return Ok(answer);
        }
    }
}

async fn query_tcp(query: &[u8], fits: impl Fn(&[u8]) -> bool, upstream: SocketAddr, from: Option<&Path>) -> io::Result<Vec<u8>> {
    let socket = open_in(from, if upstream.is_ipv4() { TcpSocket::new_v4 } else { TcpSocket::new_v6 }).await?;
    let mut stream = socket.connect(upstream).await?;
    frame::write(&mut stream, query).await?;
    loop {
        let answer = frame::read(&mut stream).await?;
        if fits(&answer) {
            return Ok(answer);
        }
    }
}

/// Opens a socket in a network namespace, to which it belongs from then on.
async fn open_in<T: Send + 'static>(namespace: Option<&Path>, open: impl FnOnce() -> io::Result<T> + Send + 'static) -> io::Result<T> {
    let Some(namespace) = namespace else { return open() };
    crate::namespace::run_in(namespace.to_owned(), || Ok(open())).await.map_err(io::Error::other)?
}

/// Returns whether `bytes` is a response to the query. Some servers omit the question in error
/// responses.
fn is_response_to(bytes: &[u8], id: u16, question: &Query) -> bool {
    let mut decoder = BinDecoder::new(bytes);
    let Ok(Header { metadata, counts }) = Header::read(&mut decoder) else { return false };
    if metadata.message_type != MessageType::Response || metadata.id != id {
        return false;
    }
    match counts.queries {
        0 => !matches!(metadata.response_code, ResponseCode::NoError | ResponseCode::NXDomain),
        1 => Query::read(&mut decoder).is_ok_and(|answered| answered == *question),
        _ => false,
    }
}

/// Replaces the ID of a message.
fn with_id(mut message: Vec<u8>, id: u16) -> Vec<u8> {
    if let Some(place) = message.first_chunk_mut() {
        *place = id.to_be_bytes();
    }
    message
}
