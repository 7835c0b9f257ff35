//! Parses the kernel's socket tables.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};

use cluster_diagnosis::ports::{Port, PortState};
use cluster_types::Protocol;

/// The files that list the sockets of a network namespace.
pub(super) const SOCKET_TABLES: [&str; 4] = ["/proc/net/tcp", "/proc/net/tcp6", "/proc/net/udp", "/proc/net/udp6"];
/// The address of the DNS server that the daemon provides inside a container.
const EMBEDDED_DNS: IpAddr = IpAddr::V4(Ipv4Addr::new(127, 0, 0, 11));

/// Returns the listening ports in the concatenated [`SOCKET_TABLES`], or `None` if the text is
/// something else.
pub(super) fn listening_ports(tables: &str) -> Option<BTreeMap<Port, PortState>> {
    tables.lines().next().filter(|header| header.contains("local_address"))?;
    let mut ports = BTreeMap::new();
    for (address, port) in tables.lines().filter_map(listener).filter(|(address, _)| *address != EMBEDDED_DNS) {
        let state = ports.entry(port).or_insert(PortState::LoopbackOnly);
        if !address.is_loopback() {
            *state = PortState::Open;
        }
    }
    Some(ports)
}

fn listener(line: &str) -> Option<(IpAddr, Port)> {
    let mut fields = line.split_whitespace().skip(1);
    let (address, port) = fields.next()?.split_once(':')?;
    // The state identifies the protocol: LISTEN exists only for TCP, and only unconnected UDP
    // sockets are listed as CLOSE.
    let protocol = match fields.nth(1)? {
        "0A" => Protocol::Tcp,
        "07" => Protocol::Udp,
        _ => return None,
    };
    // An address is printed as 32-bit words in host order, and all supported hosts are little-endian.
    let word = |index: usize| u32::from_str_radix(address.get(index * 8..index * 8 + 8)?, 16).ok().map(u32::to_le_bytes);
    let bytes = (0..address.len() / 8).map(word).collect::<Option<Vec<_>>>()?.concat();
    let address = <[u8; 4]>::try_from(&*bytes).map(IpAddr::from).or_else(|_| <[u8; 16]>::try_from(&*bytes).map(IpAddr::from)).ok()?;
    Some((address.to_canonical(), (u16::from_str_radix(port, 16).ok()?, protocol)))
}

/// Returns the ports that an image's JSON configuration exposes.
pub(super) fn exposed_ports(config: &[u8]) -> BTreeSet<Port> {
    let config: serde_json::Value = serde_json::from_slice(config).unwrap_or_default();
    let port = |key: &String| match key.split_once('/').unwrap_or((key, "tcp")) {
        (number, "tcp") => Some((number.parse().ok()?, Protocol::Tcp)),
        (number, "udp") => Some((number.parse().ok()?, Protocol::Udp)),
        _ => None,
    };
    config["config"]["ExposedPorts"].as_object().into_iter().flat_map(|ports| ports.keys()).filter_map(port).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn listeners_are_told_apart_from_connections_and_loopback_listeners() {
        let tables = "  sl  local_address rem_address   st tx_queue rx_queue
   0: 00000000:1F40 00000000:0000 0A 00000000:00000000
   1: 0100007F:0BB8 00000000:0000 0A 00000000:00000000
   2: 0100007F:1F40 00000000:0000 0A 00000000:00000000
   3: 0B00007F:0035 00000000:0000 0A 00000000:00000000
   4: 0200000A:C350 0300000A:1538 01 00000000:00000000
   5: zzzzzzzz:0050 00000000:0000 0A
   6: 0000ü00:0050 00000000:0000 0A
  sl  local_address                         remote_address                        st
   0: 00000000000000000000000000000000:01BB 00000000000000000000000000000000:0000 0A
   1: 00000000000000000000000001000000:1F90 00000000000000000000000000000000:0000 0A
   2: 0000000000000000FFFF00000100007F:1F91 00000000000000000000000000000000:0000 0A
 100: 00000000:0202 00000000:0000 07
";
        let (tcp, open, local) = (Protocol::Tcp, PortState::Open, PortState::LoopbackOnly);
        let expected = [
            ((443, tcp), open.clone()),
            ((514, Protocol::Udp), open.clone()),
            ((3000, tcp), local.clone()),
            ((8000, tcp), open),
            ((8080, tcp), local.clone()),
            ((8081, tcp), local),
        ];
        assert_eq!(listening_ports(tables), Some(expected.into()));
        assert_eq!((listening_ports(""), listening_ports("cat: not found")), (None, None));
    }

    #[test]
    fn exposed_ports_are_read_from_the_image_configuration() {
        let config = br#"{"config":{"ExposedPorts":{"8000/tcp":{},"53/udp":{},"90":{},"x/tcp":{},"1/sctp":{}}}}"#;
        assert_eq!(exposed_ports(config), [(53, Protocol::Udp), (90, Protocol::Tcp), (8000, Protocol::Tcp)].into());
        assert!(exposed_ports(b"[").is_empty());
    }
}
