//! Observes the TCP connections to a container without taking part in them.

use std::collections::BTreeSet;
use std::io::{self, Read as _};
use std::os::fd::OwnedFd;
use std::path::PathBuf;

use socket2::{Domain, SockFilter, Socket, Type};

/// The states in `/proc/net/tcp` in which a client may wait for a response: established, half open,
/// and closed only by the client.
const OPEN_STATES: [&str; 3] = ["01", "03", "08"];
const LISTEN: &str = "0A";
/// `ETH_P_ALL` in network byte order.
const ALL_PROTOCOLS: u16 = 3_u16.to_be();
/// More packets than the smallest receive buffer holds.
const MAX_QUEUED_PACKETS: usize = 64;

/// Packet sockets that receive the first packet of each connection: from outside the container, and
/// from inside it. The latter include those of health checks, so they end a sleep but do not delay one.
pub(super) struct Arrivals([Socket; 2]);

impl Arrivals {
    pub(super) async fn open(namespace: PathBuf) -> io::Result<Self> {
        let sockets = cluster_network::namespace::run_in(namespace, || Ok([false, true].map(open_socket)));
        let [external, local] = sockets.await.map_err(io::Error::other)?;
        Ok(Self([external?, local?]))
    }

    /// Empties the sockets, and returns whether a connection has come from outside.
    pub(super) fn take(&self) -> bool {
        let [external, _] =
            self.0.each_ref().map(|mut socket| (0..MAX_QUEUED_PACKETS).take_while(|_| socket.read(&mut [0]).is_ok()).count());
        external > 0
    }

    pub(super) fn descriptors(&self) -> io::Result<[OwnedFd; 2]> {
        Ok([self.0[0].try_clone()?.into(), self.0[1].try_clone()?.into()])
    }
}

fn open_socket(is_local: bool) -> io::Result<Socket> {
    let socket = Socket::new(Domain::PACKET, Type::DGRAM.nonblocking(), Some(i32::from(ALL_PROTOCOLS).into()))?;
    socket.attach_filter(&syn_filter(is_local))?;
    socket.set_recv_buffer_size(0)?;
    Ok(socket)
}

/// Returns a classic BPF program that accepts incoming TCP packets with SYN and without ACK.
fn syn_filter(is_local: bool) -> [SockFilter; 19] {
    // The offsets at which the kernel provides data about a packet.
    let [protocol, direction, interface] = [0, 4, 8].map(|offset| libc::SKF_AD_OFF.cast_unsigned() + offset);
    let [word, byte, header_length, byte_after_header, and, skip, keep] =
        [0x20, 0x30, 0xb1, 0x50, 0x54, 0x05, 0x06].map(|code| move |value| SockFilter::new(code, 0, 0, value));
    // Skips `then` instructions if the loaded value is equal, and `otherwise` instructions if it is not.
    let equals = |value, then, otherwise| SockFilter::new(0x15, then, otherwise, value);
    let (incoming, loopback, ipv4, ipv6, tcp, flags, syn, ack) = (0, 1, 0x0800, 0x86dd, 6, 13, 0x02, 0x10);
    [
        word(direction),
        equals(incoming, 0, 16),
        word(interface),
        if is_local { equals(loopback, 0, 14) } else { equals(loopback, 14, 0) },
        word(protocol),
        equals(ipv4, 0, 5),
        byte(9),
        equals(tcp, 0, 10),
        header_length(0),
        byte_after_header(flags),
        skip(4),
        equals(ipv6, 0, 6),
        byte(6),
        equals(tcp, 0, 4),
        byte(40 + flags),
        and(syn | ack),
        equals(syn, 0, 1),
        keep(1),
        keep(0),
    ]
}

/// Returns whether a process's network namespace listens for connections, and has accepted none that
/// is still open.
pub(super) async fn only_listens(pid: i32) -> io::Result<bool> {
    let read = move |table| std::fs::read_to_string(format!("/proc/{pid}/net/{table}"));
    cluster_async::spawn_blocking(move || Ok(is_idle(&(read("tcp")? + &read("tcp6").unwrap_or_default())))).await?
}

fn is_idle(table: &str) -> bool {
    let sockets = table.lines().filter_map(|row| Some((row.split_whitespace().nth(1)?.split_once(':')?, row.split_whitespace().nth(3)?)));
    let listeners = sockets.clone().filter(|(_, state)| *state == LISTEN).map(|(local, _)| local);
    let ports: BTreeSet<&str> = listeners.clone().map(|(_, port)| port).collect();
    // Nothing could wake a container that listens only on loopback addresses.
    listeners.into_iter().any(|(address, _)| !super::super::listening::is_loopback(address))
        && !sockets.into_iter().any(|((_, port), state)| OPEN_STATES.contains(&state) && ports.contains(port))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_accepted_connections_keep_a_server_awake() {
        let with = |row: &str| is_idle(&format!("0: 00000000:0050 00000000:0000 0A\n1: {row}"));
        assert!(with("0200000A:9000 0300000A:1538 01") && with("0200000A:0050 0300000A:9000 06"));
        assert!(!with("0200000A:0050 0300000A:9000 01") && !with("0200000A:0050 0300000A:9000 08"));
        assert!(!is_idle("0: 0B00007F:0035 00000000:0000 0A"));
    }
}
