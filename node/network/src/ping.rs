//! Sends ICMP echo requests to the overlay addresses of other hosts. Their kernels reply even if no
//! daemon is running, and the packets take the same path as container traffic.

use std::collections::BTreeSet;
use std::io;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::time::{Duration, Instant};

use rustix::io::Errno;
use rustix::net::sockopt::{Timeout, set_socket_timeout};
use rustix::net::{AddressFamily, RecvFlags, SendFlags, SocketType, ipproto, recv, sendto, socket};

/// How long to wait for replies.
const REPLY_TIMEOUT: Duration = Duration::from_secs(1);
/// The timeout of a single receive call.
const RECEIVE_TIMEOUT: Duration = Duration::from_millis(100);
/// The size of the IP and ICMP headers.
const HEADER_BYTES: u16 = 28;

/// Returns the hosts that reply to an echo request. Blocks until all have replied or one second has
/// passed.
pub(crate) fn reachable_hosts(hosts: &BTreeSet<Ipv4Addr>) -> io::Result<BTreeSet<Ipv4Addr>> {
    let requests = hosts.iter().map(|host| (*host, HEADER_BYTES)).collect();
    Ok(replies(&requests, REPLY_TIMEOUT)?.into_iter().map(|(host, _)| host).collect())
}

/// Sends an echo request for each pair of a host and a packet size, and returns the pairs that get
/// a reply within `timeout`.
pub(crate) fn replies(requests: &BTreeSet<(Ipv4Addr, u16)>, timeout: Duration) -> io::Result<BTreeSet<(Ipv4Addr, u16)>> {
    let socket = socket(AddressFamily::INET, SocketType::RAW, Some(ipproto::ICMP))?;
    set_socket_timeout(&socket, Timeout::Recv, Some(RECEIVE_TIMEOUT))?;
    let id: [u8; 2] = rand::random();
    for (host, size) in requests {
        // Pad the request to `size` with zeros, which leave its checksum valid.
        let packet = [request(id).as_slice(), &vec![0; usize::from(size.saturating_sub(HEADER_BYTES))]].concat();
        // A failed send is treated as a missing reply.
        let _ = sendto(&socket, &packet, SendFlags::empty(), &SocketAddrV4::new(*host, 0));
    }
    let (mut answered, start, mut buffer) = (BTreeSet::new(), Instant::now(), [0; 128]);
    while answered.len() < requests.len() && start.elapsed() < timeout {
        match recv(&socket, &mut buffer, RecvFlags::empty()) {
            Ok((length, _)) => {
                let size = u16::from_be_bytes([buffer[2], buffer[3]]);
                answered.extend(reply_sender(&buffer[..length], id).map(|host| (host, size)).filter(|reply| requests.contains(reply)));
            }
            Err(Errno::AGAIN | Errno::INTR) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(answered)
}

/// Builds an echo request. The checksum makes the ones' complement sum of its 16-bit words all
/// ones.
fn request(id: [u8; 2]) -> [u8; 8] {
    let sum = 0x0800 + u32::from(u16::from_be_bytes(id));
    let check = u16::try_from((sum & 0xffff) + (sum >> 16)).unwrap_or_default();
    let [high, low] = (!check).to_be_bytes();
    [8, 0, high, low, id[0], id[1], 0, 0]
}

/// Returns the sender of the packet if it is an echo reply with this ID.
pub(crate) fn reply_sender(packet: &[u8], id: [u8; 2]) -> Option<Ipv4Addr> {
    let header = usize::from(packet.first()? & 0x0f) * 4;
    let is_answer = packet.get(header) == Some(&0) && packet.get(header + 4..header + 6) == Some(id.as_slice());
    let sender: [u8; 4] = packet.get(12..16)?.try_into().ok()?;
    is_answer.then(|| sender.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_echo_request_has_a_valid_checksum_and_only_its_reply_matches() {
        for id in [[0, 0], [0xf8, 0], [0xff, 0xff], [1, 2]] {
            let sum: u32 = request(id).chunks(2).map(|word| u32::from(word[0]) << 8 | u32::from(word[1])).sum();
            assert_eq!((sum & 0xffff) + (sum >> 16), 0xffff, "{id:?}");
        }
        let mut packet =
            [[0x45, 0, 0, 28, 0, 0, 0, 0, 64, 1, 0, 0, 10, 192, 0, 2, 10, 192, 0, 1].as_slice(), &[0, 0, 9, 9, 1, 2, 0, 0]].concat();
        assert_eq!(reply_sender(&packet, [1, 2]), Some(Ipv4Addr::new(10, 192, 0, 2)));
        assert_eq!(reply_sender(&packet, [2, 1]), None);
        packet[20] = 8;
        assert_eq!((reply_sender(&packet, [1, 2]), reply_sender(&packet[..9], [1, 2])), (None, None));
    }
}
