//! Legacy links (`--link`), which give a container an alias and environment variables for another
//! container. This module performs no I/O.

use std::net::Ipv4Addr;

use crate::Container;

/// Splits a link into the name of the other container and its alias.
pub(crate) fn parse(link: &str) -> (&str, &str) {
    let (name, alias) = link.split_once(':').unwrap_or((link, link));
    (name.trim_start_matches('/'), alias.rsplit('/').next().unwrap_or(alias))
}

/// Returns the variables through which the container `owner` learns about `target`.
pub(crate) fn variables(owner: &str, alias: &str, target: &Container, address: Ipv4Addr) -> Vec<String> {
    let prefix = alias.to_uppercase().replace('-', "_");
    let exposed = target.desired.given["Config"]["ExposedPorts"].as_object().into_iter().flatten();
    let mut ports: Vec<(&str, u16)> = exposed
        .filter_map(|(port, _)| port.split_once('/').and_then(|(number, protocol)| Some((protocol, number.parse().ok()?))))
        .collect();
    ports.sort_unstable();
    let mut all = vec![format!("{prefix}_NAME=/{owner}/{alias}")];
    all.extend(ports.first().map(|(protocol, port)| format!("{prefix}_PORT={protocol}://{address}:{port}")));
    for (protocol, port) in ports {
        let name = format!("{prefix}_PORT_{port}_{}", protocol.to_uppercase());
        all.push(format!("{name}={protocol}://{address}:{port}"));
        all.extend([format!("{name}_ADDR={address}"), format!("{name}_PORT={port}"), format!("{name}_PROTO={protocol}")]);
    }
    let is_shared = |pair: &&String| pair.split_once('=').is_some_and(|(name, _)| !["HOME", "PATH"].contains(&name));
    all.extend(target.desired.spec.container.env.iter().filter(is_shared).map(|pair| format!("{prefix}_ENV_{pair}")));
    all
}
