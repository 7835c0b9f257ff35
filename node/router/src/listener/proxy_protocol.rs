//! The PROXY protocol, versions 1 and 2, with which a load balancer sends the client's address
//! before the client's data. No byte beyond the header is consumed.

use std::io;
use std::net::IpAddr;

use tokio::io::AsyncReadExt as _;
use tokio::net::TcpStream;

const V2_SIGNATURE: [u8; 12] = *b"\r\n\r\n\0\r\nQUIT\n";
/// The maximum length of a version 1 header.
const V1_MAX_LINE_BYTES: usize = 107;

/// Reads the header and returns the client's address, or `None` for the load balancer's own
/// connections, such as health checks.
pub(super) async fn read_client_address(stream: &mut TcpStream) -> io::Result<Option<IpAddr>> {
    let mut front = [0; V2_SIGNATURE.len()];
    stream.read_exact(&mut front).await?;
    let client = if front == V2_SIGNATURE { read_v2(stream).await? } else { read_v1(stream, front.into()).await? };
    Ok(client.map(|client| client.to_canonical()))
}

async fn read_v1(stream: &mut TcpStream, mut line: Vec<u8>) -> io::Result<Option<IpAddr>> {
    while line.starts_with(b"PROXY ") && !line.ends_with(b"\n") && line.len() < V1_MAX_LINE_BYTES {
        let mut ahead = [0; V1_MAX_LINE_BYTES];
        let seen = stream.peek(&mut ahead).await?;
        let end = ahead.iter().position(|byte| *byte == b'\n').map_or(seen.max(1), |end| end + 1);
        let own = &mut ahead[..end];
        stream.read_exact(own).await?;
        line.extend_from_slice(own);
    }
    match String::from_utf8_lossy(&line).strip_suffix("\r\n").unwrap_or_default().split(' ').collect::<Vec<_>>()[..] {
        ["PROXY", "UNKNOWN", ..] => Ok(None),
        ["PROXY", "TCP4" | "TCP6", client, _, _, _] => client.parse().map(Some).map_err(io::Error::other),
        _ => Err(io::ErrorKind::InvalidData.into()),
    }
}

async fn read_v2(stream: &mut TcpStream) -> io::Result<Option<IpAddr>> {
    let [command, family, high, low] = stream.read_u32().await?.to_be_bytes();
    let mut rest = vec![0; u16::from_be_bytes([high, low]).into()];
    stream.read_exact(&mut rest).await?;
    match (command, family, rest.first_chunk::<4>(), rest.first_chunk::<16>()) {
        (0x20, ..) | (0x21, 0, ..) => Ok(None),
        (0x21, 0x11, Some(client), _) => Ok(Some((*client).into())),
        (0x21, 0x21, _, Some(client)) => Ok(Some((*client).into())),
        _ => Err(io::ErrorKind::InvalidData.into()),
    }
}
