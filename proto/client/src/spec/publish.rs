//! Parses `--publish`: Docker's short form `[[ADDRESS:]PUBLISHED:]TARGET[/PROTOCOL]`, which allows
//! ranges, and the long form `mode=host,target=80,published=8080`. A port with an address is
//! published in host mode, and only on hosts that both run a task and have that address.

use std::fmt;
use std::net::Ipv4Addr;
use std::ops::RangeInclusive;

use cluster_types::{Protocol, PublishMode, PublishedPort};

/// The ports of one `--publish` flag, in order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Publish(pub Vec<PublishedPort>);

/// A `--publish-rm` value. It matches by target port, and also by published port if one is given.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Unpublish {
    text: String,
    target: u16,
    published: Option<u16>,
    protocol: Option<Protocol>,
}

impl Unpublish {
    /// Returns whether this value matches `port`.
    pub fn matches(&self, port: &PublishedPort) -> bool {
        port.target == self.target
            && self.published.is_none_or(|published| port.published == published)
            && self.protocol.is_none_or(|protocol| port.protocol == protocol)
    }

    /// Returns whether the number given is the published port of `port` rather than its target
    /// port, which is a common mistake.
    pub fn matches_published_port(&self, port: &PublishedPort) -> bool {
        port.published == self.target && port.target != self.target
    }
}

impl fmt::Display for Unpublish {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

/// Parses the short or the long form.
pub fn publish(text: &str) -> Result<Publish, String> {
    if text.contains('=') { parse_long(text).map(|port| Publish(vec![port])) } else { parse_short(text).map(Publish) }
}

/// Parses `TARGET[/PROTOCOL]`, as well as Docker's `PUBLISHED:TARGET` and
/// `published=8080,target=80`.
pub fn unpublish(text: &str) -> Result<Unpublish, String> {
    if text.contains('=') {
        let PublishedPort { target, published, protocol, .. } = parse_long(text)?;
        let protocol = text.contains("protocol").then_some(protocol);
        return Ok(Unpublish { text: text.to_owned(), target, published: Some(published).filter(|port| *port != 0), protocol });
    }
    let (ports, protocol) = text.split_once('/').map_or((text, None), |(ports, protocol)| (ports, Some(protocol)));
    let (published, target) = ports.rsplit_once(':').map_or((None, ports), |(published, target)| (Some(published), target));
    let (published, protocol) = (published.map(port).transpose()?, protocol.map(parse_protocol).transpose()?);
    Ok(Unpublish { text: text.to_owned(), target: port(target)?, published, protocol })
}

fn parse_short(text: &str) -> Result<Vec<PublishedPort>, String> {
    let (ports, protocol) = text.split_once('/').unwrap_or((text, "tcp"));
    let protocol = parse_protocol(protocol)?;
    let (outside, target) = ports.rsplit_once(':').map_or((None, ports), |(outside, target)| (Some(outside), target));
    let (at, published) = match outside.and_then(|outside| outside.rsplit_once(':')) {
        None => (None, outside),
        Some((at, published)) => (address(at)?, Some(published).filter(|published| !published.is_empty())),
    };
    let targets = range(target)?;
    let published = published.map(range).transpose()?;
    if published.as_ref().is_some_and(|published| published.len() != targets.len()) {
        return Err(format!("the port ranges in `{text}` have different lengths"));
    }
    let first = published.map_or(0, |published| *published.start());
    let port = |(offset, target)| {
        let published = if first == 0 { 0 } else { first + offset };
        let mode = if at.is_some() { PublishMode::Host } else { PublishMode::Ingress };
        PublishedPort { target, published, protocol, mode, address: at }
    };
    Ok((0_u16..).zip(targets).map(port).collect())
}

fn parse_long(text: &str) -> Result<PublishedPort, String> {
    let mut port_read = PublishedPort { target: 0, published: 0, protocol: Protocol::Tcp, mode: PublishMode::Ingress, address: None };
    for part in text.split(',') {
        let (key, value) = part.split_once('=').ok_or_else(|| format!("`{part}` is not KEY=VALUE"))?;
        match key.trim().to_ascii_lowercase().as_str() {
            "target" => port_read.target = port(value)?,
            "published" => port_read.published = port(value)?,
            "protocol" => port_read.protocol = parse_protocol(value)?,
            "mode" => port_read.mode = mode(value)?,
            "host_ip" | "host-ip" => port_read.address = address(value)?,
            other => return Err(format!("unknown port option `{other}`: use target, published, protocol, mode or host_ip")),
        }
    }
    if port_read.target == 0 { Err(format!("`{text}` has no target port")) } else { Ok(port_read) }
}

/// Parses a host address. Returns `None` for 0.0.0.0, which means all addresses.
fn address(text: &str) -> Result<Option<Ipv4Addr>, String> {
    let address: Ipv4Addr = text.parse().map_err(|_| format!("invalid host IP `{text}`: expected an IPv4 address"))?;
    Ok(Some(address).filter(|address| !address.is_unspecified()))
}

fn port(text: &str) -> Result<u16, String> {
    text.parse().ok().filter(|port| *port != 0).ok_or_else(|| format!("`{text}` is not a port: use 1 to 65535"))
}

fn range(text: &str) -> Result<RangeInclusive<u16>, String> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    let (first, last) = (port(first)?, port(last)?);
    if first <= last { Ok(first..=last) } else { Err(format!("invalid port range `{text}`: the start is greater than the end")) }
}

fn parse_protocol(text: &str) -> Result<Protocol, String> {
    match text.to_ascii_lowercase().as_str() {
        "tcp" => Ok(Protocol::Tcp),
        "udp" => Ok(Protocol::Udp),
        "sctp" => Err("the protocol sctp is not supported yet: use tcp or udp".to_owned()),
        other => Err(format!("`{other}` is not a protocol: use tcp or udp")),
    }
}

fn mode(text: &str) -> Result<PublishMode, String> {
    match text.to_ascii_lowercase().as_str() {
        "ingress" => Ok(PublishMode::Ingress),
        "host" => Ok(PublishMode::Host),
        other => Err(format!("`{other}` is not a publish mode: use ingress or host")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn published_ports_parse_in_short_and_long_syntax() {
        use Protocol::{Tcp, Udp};
        use PublishMode::{Host, Ingress};
        let port = |published, target, protocol, mode| PublishedPort { target, published, protocol, mode, address: None };
        let read = |text: &str| publish(text).map(|publish| publish.0);
        assert_eq!(read("8080:80"), Ok(vec![port(8080, 80, Tcp, Ingress)]));
        assert_eq!(read("53/udp"), Ok(vec![port(0, 53, Udp, Ingress)]));
        assert_eq!(read("8000-8001:80-81/tcp"), Ok(vec![port(8000, 80, Tcp, Ingress), port(8001, 81, Tcp, Ingress)]));
        let at = |port| PublishedPort { address: Some(Ipv4Addr::LOCALHOST), ..port };
        assert_eq!(read("127.0.0.1:8080:80"), Ok(vec![at(port(8080, 80, Tcp, Host))]));
        assert_eq!(read("127.0.0.1::80"), Ok(vec![at(port(0, 80, Tcp, Host))]));
        assert_eq!(read("0.0.0.0:8080:80"), Ok(vec![port(8080, 80, Tcp, Ingress)]));
        assert_eq!(read("mode=host,target=80,host_ip=127.0.0.1"), Ok(vec![at(port(0, 80, Tcp, Host))]));
        assert_eq!(read("mode=host,target=80,published=8080,protocol=udp"), Ok(vec![port(8080, 80, Udp, Host)]));
        for (wrong, why) in [
            ("[::1]:80:80", "expected an IPv4 address"),
            ("localhost:80:80", "expected an IPv4 address"),
            ("0:80", "is not a port"),
            ("80:70000", "is not a port"),
            ("8000-8002:80-81", "different length"),
            ("9-8:1-2", "the start is greater than the end"),
            ("80/sctp", "not supported yet"),
            ("mode=host,published=80", "no target"),
            ("mode=world,target=80", "not a publish mode"),
            ("target=80,host=x", "unknown port option"),
        ] {
            assert!(read(wrong).unwrap_err().contains(why), "{wrong}: {:?}", read(wrong));
        }
    }
}
