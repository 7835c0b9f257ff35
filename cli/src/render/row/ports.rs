//! Formats published ports for a table cell, as Docker does.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use cluster_types::PublishedPort;

/// Formats ports as `*:8080->80/tcp,*:9000-9004->90-94/udp`, merging consecutive ports into ranges.
/// A port that is not allocated yet is shown as `80/tcp`. A port bound to one host address shows
/// that address instead of `*`.
pub(crate) fn ports(ports: &[PublishedPort]) -> String {
    let parts = |port: &PublishedPort| (port.address, port.protocol.as_str(), port.published, port.target);
    let sorted: BTreeSet<_> = ports.iter().map(parts).collect();
    let mut runs: Vec<PortRange> = Vec::new();
    for (address, protocol, published, target) in sorted {
        match runs.last_mut() {
            Some(run) if run.address == address && run.is_followed_by(protocol, published, target) => run.more += 1,
            _ => runs.push(PortRange { address, protocol, published, target, more: 0 }),
        }
    }
    runs.iter().map(PortRange::text).collect::<Vec<_>>().join(",")
}

/// A range of ports whose published and target numbers are both consecutive.
struct PortRange {
    address: Option<Ipv4Addr>,
    protocol: &'static str,
    published: u16,
    target: u16,
    /// The number of ports after the first.
    more: u16,
}

impl PortRange {
    fn is_followed_by(&self, protocol: &str, published: u16, target: u16) -> bool {
        let after = |first: u16| first.checked_add(self.more).and_then(|last| last.checked_add(1));
        protocol == self.protocol && self.published != 0 && after(self.published) == Some(published) && after(self.target) == Some(target)
    }

    fn text(&self) -> String {
        let range = |first: u16| if self.more == 0 { first.to_string() } else { format!("{first}-{}", first.saturating_add(self.more)) };
        let address = self.address.map_or_else(|| "*".to_owned(), |address| address.to_string());
        let outside = if self.published == 0 { String::new() } else { format!("{address}:{}->", range(self.published)) };
        format!("{outside}{}/{}", range(self.target), self.protocol)
    }
}

#[cfg(test)]
mod tests {
    use cluster_types::{Protocol, PublishMode};

    use super::*;

    fn port(published: u16, target: u16, protocol: Protocol) -> PublishedPort {
        PublishedPort { target, published, protocol, mode: PublishMode::Ingress, address: None }
    }

    #[test]
    fn consecutive_ports_are_collapsed_into_ranges() {
        use Protocol::{Tcp, Udp};
        let at = |port| PublishedPort { address: Some(Ipv4Addr::LOCALHOST), ..port };
        for (given, text) in [
            (vec![], ""),
            (vec![port(8080, 80, Tcp)], "*:8080->80/tcp"),
            (vec![at(port(5432, 5432, Tcp)), port(5433, 5433, Tcp)], "*:5433->5433/tcp,127.0.0.1:5432->5432/tcp"),
            (vec![port(0, 80, Tcp), port(0, 81, Tcp)], "80/tcp,81/tcp"),
            (vec![port(8002, 82, Tcp), port(8000, 80, Tcp), port(8001, 81, Tcp)], "*:8000-8002->80-82/tcp"),
            (vec![port(8000, 80, Tcp), port(8001, 81, Udp)], "*:8000->80/tcp,*:8001->81/udp"),
            (vec![port(8000, 80, Tcp), port(8001, 80, Tcp)], "*:8000->80/tcp,*:8001->80/tcp"),
            (vec![port(65535, 65535, Tcp), port(65534, 65534, Tcp)], "*:65534-65535->65534-65535/tcp"),
        ] {
            assert_eq!(ports(&given), text);
        }
    }
}
