//! Converts published ports.

use std::net::{IpAddr, Ipv4Addr};

use cluster_types::{Protocol, PublishMode, PublishedPort};

use super::Converter;
use crate::model::{Port, Service};

impl Converter<'_> {
    pub(super) fn ports(&mut self, path: &str, service: &Service) -> Vec<PublishedPort> {
        let mut ports = Vec::new();
        if let Some(why) = self.why_unpublished(service).filter(|_| !service.ports.is_empty()) {
            self.note(&format!("{path}.ports"), format!("{path}.ports is ignored: {why}"));
            return ports;
        }
        for (place, port) in service.ports.iter().enumerate() {
            // The same port may be listed once for IPv4 and once for IPv6.
            let port = self.port(&format!("{path}.ports[{place}]"), port).filter(|port| !ports.contains(port));
            ports.extend(port);
        }
        ports
    }

    fn port(&mut self, path: &str, port: &Port) -> Option<PublishedPort> {
        let address = self.address(path, port)?;
        let protocol = match port.protocol.as_str() {
            "" | "tcp" => Protocol::Tcp,
            "udp" => Protocol::Udp,
            other => {
                self.error(path, format!("the protocol {other} is not supported for ports"), "use tcp or udp");
                return None;
            }
        };
        let first = port.published.split('-').next().unwrap_or_default();
        let Ok(published) = (if first.is_empty() { Ok(0) } else { first.parse() }) else {
            self.error(path, format!("{} is not a valid published port", port.published), "use a number from 1 to 65535, or a range");
            return None;
        };
        let target = port.target;
        let mode = if port.mode == "host" || address.is_some() { PublishMode::Host } else { PublishMode::Ingress };
        Some(PublishedPort { target, published, protocol, mode, address })
    }

    /// Returns the host address to bind: `Some(None)` for all addresses, or `None` if the port is
    /// not published.
    #[expect(clippy::option_option, reason = "an unpublished port differs from one that is bound to all addresses")]
    fn address(&mut self, path: &str, port: &Port) -> Option<Option<Ipv4Addr>> {
        let number = if port.published.is_empty() { port.target.to_string() } else { port.published.clone() };
        match port.host_ip.parse::<IpAddr>() {
            _ if port.host_ip.is_empty() => Some(None),
            Ok(address) if address.is_unspecified() => Some(None),
            Ok(IpAddr::V4(address)) => {
                self.note(path, format!("port {number} is published only on {address} of the hosts that run the service's tasks"));
                Some(Some(address))
            }
            Ok(IpAddr::V6(address)) => {
                let why = "IPv6 is not supported between hosts and containers";
                self.note(path, format!("port {number} is not published on {address}: {why}; use an IPv4 address"));
                None
            }
            Err(_) => {
                let what = format!("cannot publish a port on {}", port.host_ip);
                self.error(path, what, "use an IPv4 address, or omit the address to publish on every host");
                None
            }
        }
    }
}
