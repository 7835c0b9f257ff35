//! The short syntax of ports: `[address:][published:]target[/protocol]`, where both ports may be
//! ranges.

use std::net::IpAddr;

use serde_json::{Value as Json, json};

/// Expands a port into one map per container port.
pub(crate) fn port(text: &str) -> Result<Vec<Json>, String> {
    let (rest, target) = text.rsplit_once(':').unwrap_or(("", text));
    let (address, published) = rest.rsplit_once(':').unwrap_or(("", rest));
    let (target, protocol) = target.split_once('/').unwrap_or((target, "tcp"));
    let protocol = protocol.to_lowercase();
    if !["tcp", "udp", "sctp"].contains(&protocol.as_str()) {
        return Err(format!("invalid protocol \"{protocol}\": use tcp, udp or sctp"));
    }
    let address = address.strip_prefix('[').and_then(|address| address.strip_suffix(']')).unwrap_or(address);
    if !address.is_empty() && address.parse::<IpAddr>().is_err() {
        return Err(format!("\"{address}\" is not a valid IP address"));
    }
    let (first, last) = range(target, "in the container")?;
    let outside = if published.is_empty() { None } else { Some(range(published, "on the host")?) };
    if outside.is_some_and(|(begin, end)| last > first && end - begin != last - first) {
        return Err(format!("the port ranges {published} and {target} have different lengths"));
    }
    let name = |port: u16| {
        outside.map(|(begin, end)| match (first == last, begin == end) {
            (true, false) => format!("{begin}-{end}"),
            _ => (begin + (port - first)).to_string(),
        })
    };
    let mut ports: Vec<(String, Json)> = (first..=last).map(|port| (port.to_string(), map(address, name(port), port, &protocol))).collect();
    // Compose sorts the ports as strings.
    ports.sort_by(|one, other| one.0.cmp(&other.0));
    Ok(ports.into_iter().map(|(_, port)| port).collect())
}

fn map(address: &str, published: Option<String>, target: u16, protocol: &str) -> Json {
    let mut port = json!({ "mode": "ingress", "target": target, "protocol": protocol });
    if let Some(published) = published {
        port["published"] = published.into();
    }
    if !address.is_empty() {
        port["host_ip"] = address.into();
    }
    port
}

/// Parses a port or a range into its first and last port.
fn range(text: &str, side: &str) -> Result<(u16, u16), String> {
    let number = |text: &str| text.parse::<u16>().map_err(|_| format!("\"{text}\" is not a valid port {side}: use a number up to 65535"));
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    let (first, last) = (number(first)?, number(last)?);
    if last < first { Err(format!("invalid port range {text}: the start is greater than the end")) } else { Ok((first, last)) }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Formats each port as `address published target protocol`.
    fn ports(text: &str) -> Result<Vec<String>, String> {
        let field = |port: &Json, name: &str| port[name].as_str().map_or_else(|| port[name].to_string(), ToOwned::to_owned);
        let line = |port: &Json| ["host_ip", "published", "target", "protocol"].map(|name| field(port, name)).join(" ");
        port(text).map(|ports| ports.iter().map(line).collect())
    }

    #[test]
    fn short_port_syntax_is_parsed() {
        let cases: [(&str, &[&str]); 10] = [
            ("80", &["null null 80 tcp"]),
            ("8080:80", &["null 8080 80 tcp"]),
            ("127.0.0.1:8080:80/UDP", &["127.0.0.1 8080 80 udp"]),
            ("127.0.0.1::80", &["127.0.0.1 null 80 tcp"]),
            ("[::1]:80:80", &["::1 80 80 tcp"]),
            ("::1:80:80", &["::1 80 80 tcp"]),
            (":80", &["null null 80 tcp"]),
            ("8000-8001:80-81", &["null 8000 80 tcp", "null 8001 81 tcp"]),
            ("8000-8010:80", &["null 8000-8010 80 tcp"]),
            ("9-10", &["null null 10 tcp", "null null 9 tcp"]),
        ];
        for (text, expected) in cases {
            assert_eq!(ports(text).unwrap(), expected, "{text}");
        }
    }

    #[test]
    fn invalid_ports_are_rejected() {
        for text in ["", "80:", "1-2:1-3", "localhost:1:1", "65536", "80/icmp", "2-1", "a:80", "1.2.3.4.5:1:1"] {
            assert!(port(text).is_err(), "{text}");
        }
    }
}
