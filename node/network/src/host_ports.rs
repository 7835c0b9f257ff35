//! Tracks the ports that other programs on this host use or recently used. The cluster does not
//! take such a port until it has been free for a full minute.
//!
//! Otherwise a server that restarts, for example for an upgrade, would lose its port to a service.
//! The list is persisted, so that a server that starts after this daemon at boot keeps its port
//! too. Port usage is read from `/proc`, because a trial bind could interfere with the port's
//! owner.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, BufRead as _, BufReader};
use std::net::{Ipv4Addr, Ipv6Addr};
use std::path::{Path, PathBuf};
use std::time::Duration;

use cluster_types::{Protocol, PublishedPort};
use tokio::time::Instant;

use crate::NetworkError;
use crate::ingress::PortKey;
use crate::port::{ReservedPort, serves_published_ports};

/// How long a port must be free before the cluster may take it.
const RELEASE_DELAY: Duration = Duration::from_secs(60);

/// The ports of other programs on this host.
#[derive(Debug, Default)]
pub(crate) struct HostPorts {
    file: PathBuf,
    /// Maps each port to the time when it became free, or to `None` while it is in use.
    theirs: BTreeMap<PortKey, Option<Instant>>,
    /// How long a port must be free before it is dropped from the list.
    pub(crate) rest: Duration,
}

impl HostPorts {
    /// Loads the saved list from a directory.
    pub(crate) fn in_dir(dir: &Path) -> Self {
        let file = dir.join("host-ports");
        let known: Vec<PortKey> = fs::read(&file).ok().and_then(|bytes| serde_json::from_slice(&bytes).ok()).unwrap_or_default();
        Self { file, theirs: known.into_iter().map(|key| (key, None)).collect(), rest: RELEASE_DELAY }
    }

    /// Checks which of the ports are free. It must be called frequently.
    pub(crate) fn refresh(&mut self) {
        if self.theirs.is_empty() {
            return;
        }
        let (used, now, count) = (used_ports(), Instant::now(), self.theirs.len());
        for (key, free) in &mut self.theirs {
            *free = if used.contains(key) { None } else { free.or(Some(now)) };
        }
        self.theirs.retain(|_, free| free.is_none_or(|since| now - since < self.rest));
        if self.theirs.len() != count {
            self.save();
        }
    }

    /// Reserves a port for a container or service, unless it belongs to another program. A port for
    /// which `is_ours` returns true is never recorded as another program's.
    pub(crate) fn reserve(&mut self, port: PublishedPort, is_ours: impl Fn(PortKey) -> bool) -> Result<ReservedPort, NetworkError> {
        let key = (port.published, port.protocol);
        if self.theirs.contains_key(&key) {
            return Err(NetworkError::PortTaken { port: port.published, protocol: port.protocol });
        }
        let taken = ReservedPort::reserve(port);
        // Record the port only if another program serves on it. The bind can also fail because an
        // outgoing connection uses the port, but such a connection does not need the port again
        // after it closes.
        if matches!(taken, Err(NetworkError::PortTaken { .. })) && !is_ours(key) && used_ports().contains(&key) {
            self.theirs.insert(key, None);
            self.save();
        }
        taken
    }

    /// Makes ports available at once, because their owner has given them up for good.
    pub(crate) fn forget(&mut self, ports: &BTreeSet<PortKey>) {
        self.theirs.retain(|key, _| !ports.contains(key));
        self.save();
    }

    fn save(&self) {
        let keys: Vec<&PortKey> = self.theirs.keys().collect();
        let fresh = self.file.with_extension("new");
        let written = serde_json::to_vec(&keys).map_err(io::Error::from).and_then(|bytes| fs::write(&fresh, bytes));
        if let Err(error) = written.and_then(|()| fs::rename(&fresh, &self.file)) {
            tracing::warn!(%error, "failed to save the list of ports that other programs use");
        }
    }
}

/// Returns the ports that are bound on addresses where published ports are served.
fn used_ports() -> BTreeSet<PortKey> {
    ports_in_use("thread-self")
}

/// Returns the ports that are bound in the network namespace of a process, which is a name in `/proc`. Of the
/// loopback addresses, only 127.0.0.1 counts.
#[must_use]
pub fn ports_in_use(process: &str) -> BTreeSet<(u16, Protocol)> {
    let tables = [("tcp", Protocol::Tcp), ("tcp6", Protocol::Tcp), ("udp", Protocol::Udp), ("udp6", Protocol::Udp)];
    tables.into_iter().flat_map(|(table, protocol)| ports(process, table).into_iter().map(move |port| (port, protocol))).collect()
}

/// Returns the ports in one `/proc` socket table that are bound on addresses where published ports
/// are served. A TCP table lists the listeners first, so we stop reading at the first connection;
/// there may be a hundred thousand of them.
fn ports(process: &str, table: &str) -> Vec<u16> {
    // A kernel without IPv6 has no IPv6 tables.
    let Ok(file) = File::open(format!("/proc/{process}/net/{table}")) else { return Vec::new() };
    let lines = BufReader::new(file).lines().skip(1).map_while(Result::ok);
    let sockets = lines.map_while(|line| parse_line(&line)).take_while(|socket| socket.listens || table.starts_with("udp"));
    sockets.filter(|socket| socket.matters).map(|socket| socket.port).collect()
}

/// One parsed line of a socket table.
#[derive(Debug, PartialEq, Eq)]
struct ProcSocket {
    port: u16,
    listens: bool,
    /// Whether published ports are also served on the socket's address. A listener on `::` always
    /// counts, because the table does not show whether it is IPv6-only.
    matters: bool,
}

fn parse_line(line: &str) -> Option<ProcSocket> {
    let mut words = line.split_whitespace().skip(1);
    let (address, port) = words.next()?.split_once(':')?;
    let state = words.nth(1)?;
    let bytes: Vec<u8> = address.as_bytes().chunks(8).map(parse_hex_word).collect::<Option<Vec<_>>>()?.concat();
    let address = match <[u8; 16]>::try_from(bytes.as_slice()).map(Ipv6Addr::from) {
        Ok(Ipv6Addr::UNSPECIFIED) => Some(Ipv4Addr::UNSPECIFIED),
        Ok(address) => address.to_ipv4_mapped(),
        Err(_) => <[u8; 4]>::try_from(bytes.as_slice()).ok().map(Ipv4Addr::from),
    };
    Some(ProcSocket {
        port: u16::from_str_radix(port, 16).ok()?,
        listens: state == "0A",
        matters: address.is_some_and(serves_published_ports),
    })
}

/// Parses four bytes of an address, which the kernel prints as a number in native byte order.
fn parse_hex_word(digits: &[u8]) -> Option<[u8; 4]> {
    u32::from_str_radix(std::str::from_utf8(digits).ok()?, 16).ok().map(u32::to_ne_bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[cfg(target_endian = "little")]
    fn a_socket_conflicts_only_on_addresses_that_serve_published_ports() {
        let told = |address: &str, state: &str| {
            let socket = parse_line(&format!("  12: {address}:0035 00000000:0000 {state} 00000000:00000000 00:00000000")).unwrap();
            assert_eq!(socket.port, 53);
            (socket.matters, socket.listens)
        };
        assert_eq!(told("00000000", "0A"), (true, true), "0.0.0.0");
        assert_eq!(told("0100007F", "01"), (true, false), "127.0.0.1");
        assert_eq!(told("3500007F", "0A"), (false, true), "127.0.0.53");
        assert_eq!(told("3501FEA9", "0A"), (false, true), "169.254.1.53");
        assert_eq!(told("00000000000000000000000000000000", "0A"), (true, true), "::");
        assert_eq!(told("0000000000000000FFFF00000100007F", "0A"), (true, true), "::ffff:127.0.0.1");
        assert_eq!(told("00000000000000000000000001000000", "0A"), (false, true), "::1");
        assert_eq!(parse_line("garbage"), None);
    }
}
