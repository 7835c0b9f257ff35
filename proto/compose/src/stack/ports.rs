//! Published ports.

use std::net::{IpAddr, Ipv4Addr};

use cluster_types::{Protocol, PublishMode, PublishedPort};

use super::Maker;
use crate::model::{Port, Service};

impl Maker<'_> {
    pub(super) fn ports(&mut self, path: &str, service: &Service) -> Vec<PublishedPort> {
        let mut ports = Vec::new();
        for (place, port) in service.ports.iter().enumerate() {
            ports.extend(self.port(&format!("{path}.ports[{place}]"), port));
        }
        ports
    }

    fn port(&mut self, path: &str, port: &Port) -> Option<PublishedPort> {
        let address = self.address(path, port)?;
        let protocol = match port.protocol.as_str() {
            "" | "tcp" => Protocol::Tcp,
            "udp" => Protocol::Udp,
            other => {
                self.problem(path, format!("ports of {other} are not supported"), "use tcp or udp");
                return None;
            }
        };
        let first = port.published.split('-').next().unwrap_or_default();
        let (target, published) = (port.target, if first.is_empty() { 0 } else { first.parse().ok()? });
        let mode = if port.mode == "host" || address.is_some() { PublishMode::Host } else { PublishMode::Ingress };
        Some(PublishedPort { target, published, protocol, mode, address })
    }

    /// Where on its hosts a port is open; none is everywhere. Outer none: nowhere.
    #[expect(clippy::option_option, reason = "a port that is left out is another thing than one that is open everywhere")]
    fn address(&mut self, path: &str, port: &Port) -> Option<Option<Ipv4Addr>> {
        let number = if port.published.is_empty() { port.target.to_string() } else { port.published.clone() };
        match port.host_ip.parse::<IpAddr>() {
            _ if port.host_ip.is_empty() => Some(None),
            Ok(address) if address.is_unspecified() => Some(None),
            Ok(IpAddr::V4(address)) => {
                self.note(path, format!("port {number} is open at {address} of the hosts where its tasks run, and nowhere else"));
                Some(Some(address))
            }
            Ok(IpAddr::V6(address)) if address.is_loopback() => {
                let why = "it is not published, for there is no IPv6 between hosts and containers";
                self.note(path, format!("port {number} is only for programs on {address}: {why}; use 127.0.0.1"));
                None
            }
            Ok(IpAddr::V6(_)) | Err(_) => {
                let what = format!("a port cannot be open at {}", port.host_ip);
                self.problem(path, what, "use an IPv4 address, or leave it out: every host answers");
                None
            }
        }
    }
}
