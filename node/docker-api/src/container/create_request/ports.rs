//! Parses the ports that a container publishes on its host.

use std::net::IpAddr;

use cluster_types::{Protocol, PublishMode, PublishedPort};
use serde::Deserialize;
use serde_json::{Map, Value};

use super::HostConfig;
use crate::wire::ApiError;

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct Binding {
    host_ip: String,
    host_port: String,
}

/// Returns the explicit port bindings and, with `-P`, all other exposed ports.
pub(super) fn read(host: &HostConfig, exposed: &Map<String, Value>, warnings: &mut Vec<String>) -> Result<Vec<PublishedPort>, ApiError> {
    let mut ports = Vec::new();
    for (inside, bindings) in &host.port_bindings {
        for binding in bindings {
            match binding.port(inside)? {
                Some(port) => ports.push(port),
                None => warnings.push(format!("Port {inside} was not published on {}: IPv6 is not supported.", binding.host_ip)),
            }
        }
    }
    for inside in exposed.keys().filter(|_| host.publish_all_ports) {
        let port = Binding::default().port(inside)?;
        ports.extend(port.filter(|port| ports.iter().all(|other| (other.target, other.protocol) != (port.target, port.protocol))));
    }
    Ok(ports)
}

impl Binding {
    fn port(&self, inside: &str) -> Result<Option<PublishedPort>, ApiError> {
        let number = |text: &str| {
            text.parse().map_err(|_| {
                ApiError::bad_request(format!(
                    "invalid port specification: {text:?}: specify a single port, or omit it to get a random one"
                ))
            })
        };
        let (target, protocol) = match inside.split_once('/').unwrap_or((inside, "tcp")) {
            (target, "tcp") => (number(target)?, Protocol::Tcp),
            (target, "udp") => (number(target)?, Protocol::Udp),
            (_, other) => return Err(ApiError::bad_request(format!("invalid protocol {other}: use tcp or udp"))),
        };
        let address = match if self.host_ip.is_empty() { "0.0.0.0" } else { &self.host_ip }.parse() {
            Ok(IpAddr::V4(address)) => Some(address).filter(|address| !address.is_unspecified()),
            Ok(IpAddr::V6(_)) => return Ok(None),
            Err(_) => return Err(ApiError::bad_request(format!("invalid host address: {:?}", self.host_ip))),
        };
        // Of a range, Docker takes a free port. The first is taken here, as for a service.
        let first = self.host_port.split('-').next().unwrap_or_default();
        let published = if self.host_port.is_empty() { 0 } else { number(first)? };
        Ok(Some(PublishedPort { target, published, protocol, mode: PublishMode::Host, address }))
    }
}
