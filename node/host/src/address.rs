//! Selects the advertise address, at which other nodes reach this node. An address given by the
//! user takes precedence over one detected from the host's interfaces and routes.

use std::net::{IpAddr, Ipv4Addr, SocketAddr, ToSocketAddrs as _, UdpSocket};

use cluster_network::naming::{is_container_bridge, is_managed_interface};
use nix::ifaddrs::getifaddrs;
use nix::net::if_::InterfaceFlags;

/// An advertise address and the reason it was selected.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AdvertiseAddress {
    /// The IP address of this node, with the port that it listens on as a manager.
    pub address: SocketAddr,
    /// A human-readable explanation of the choice.
    pub reason: String,
}

/// Returns the node's underlay address, to which overlay packets are sent, or `None` if the
/// advertise address is not IPv4.
#[must_use]
pub fn underlay(advertise: SocketAddr) -> Option<Ipv4Addr> {
    match advertise.ip() {
        IpAddr::V4(address) => Some(address),
        IpAddr::V6(_) => None,
    }
}

/// An error in selecting or resolving an address.
#[derive(Debug, thiserror::Error)]
pub enum AddressError {
    /// The input is not a valid address.
    #[error("invalid address `{0}`: expected HOST or HOST:PORT")]
    Invalid(String),
    /// The host name does not resolve.
    #[error("failed to resolve `{0}`: not found in /etc/hosts or DNS")]
    Unknown(String),
    /// The host has only a loopback address.
    #[error("this host has no network address: specify one with --advertise-addr")]
    None,
    /// The host has several addresses, so the user must choose one.
    #[error("this host has multiple addresses ({0}): choose one with --advertise-addr")]
    Several(String),
}

/// Returns the requested address, or detects one if none was requested. `towards` is the address of
/// a manager that must be able to reach this node.
///
/// # Errors
/// Fails if the requested address is invalid, or if none was requested and the host does not have
/// exactly one candidate address.
pub fn choose(asked: Option<&str>, port: u16, towards: Option<SocketAddr>) -> Result<AdvertiseAddress, AddressError> {
    if let Some(asked) = asked {
        // Like Docker, accept an interface name such as eth0.
        let of_link = interface_addresses(|link| link == asked).into_iter().next().map(|(_, address)| SocketAddr::new(address, port));
        return Ok(AdvertiseAddress { address: of_link.map_or_else(|| resolve(asked, port), Ok)?, reason: "as specified".to_owned() });
    }
    if let Some(source) = towards.and_then(source_address_for) {
        let reason = format!("the source address for connections to {}", towards.map_or_else(String::new, |to| to.to_string()));
        return Ok(AdvertiseAddress { address: SocketAddr::new(source, port), reason });
    }
    let found = interface_addresses(|name| !is_container_bridge(name));
    match found.as_slice() {
        [] => Err(AddressError::None),
        [(link, address)] => {
            Ok(AdvertiseAddress { address: SocketAddr::new(*address, port), reason: format!("the only address, on {link}") })
        }
        several => {
            let list: Vec<String> = several.iter().map(|(link, address)| format!("{address} on {link}")).collect();
            Err(AddressError::Several(list.join(", ")))
        }
    }
}

/// Resolves `HOST` or `HOST:PORT` to a socket address.
///
/// # Errors
/// The text is malformed, or the host name does not resolve.
pub fn resolve(text: &str, port: u16) -> Result<SocketAddr, AddressError> {
    if let Ok(ip) = text.parse::<IpAddr>() {
        return Ok(SocketAddr::new(ip, port));
    }
    let with_port =
        if text.rsplit_once(':').is_some_and(|(_, port)| port.parse::<u16>().is_ok()) { text.to_owned() } else { format!("{text}:{port}") };
    let found = with_port.to_socket_addrs().ok().and_then(|mut found| found.next());
    let host = with_port.rsplit_once(':').map_or(text, |(host, _)| host);
    let is_name = !host.is_empty() && host.chars().all(|c| c.is_ascii_alphanumeric() || "-._".contains(c));
    found.ok_or_else(|| if is_name { AddressError::Unknown(host.to_owned()) } else { AddressError::Invalid(text.to_owned()) })
}

/// Returns the address of `ssh_host`, the name or address by which the user reached this host over
/// SSH, if it is a suitable default advertise address. `manager` is `None` for the first node.
#[must_use]
pub fn from_ssh(ssh_host: &str, is_default_port: bool, manager: Option<&str>) -> Option<IpAddr> {
    let address = resolve(ssh_host, 0).ok()?.ip();
    // An address that is not on a local interface may still reach this host through NAT. Assume so
    // only for a literal IP address on the default SSH port: a host name may refer to a jump host
    // or a load balancer, and another port suggests port forwarding.
    let is_translated = is_default_port && ssh_host.parse::<IpAddr>().is_ok();
    let manager = manager.and_then(|manager| resolve(manager, 0).ok()).map(|manager| manager.ip());
    is_ssh_default(address, is_local(address) || is_translated, manager).then_some(address)
}

/// Returns whether the SSH address is a suitable default advertise address. It must be private if
/// the manager's address is private, and public otherwise. This keeps a cluster on its private
/// network even when its hosts are set up through their public addresses.
fn is_ssh_default(address: IpAddr, leads_here: bool, manager: Option<IpAddr>) -> bool {
    let is_private = |address: IpAddr| match address {
        // Also treat 100.64.0.0/10 as private, because carrier-grade NAT and VPNs use it.
        IpAddr::V4(address) => address.is_private() || (address.octets()[0] == 100 && address.octets()[1] & 0xc0 == 64),
        IpAddr::V6(_) => false,
    };
    leads_here && address.is_ipv4() && !address.is_loopback() && manager.is_none_or(|manager| is_private(manager) == is_private(address))
}

/// Returns whether the address is assigned to an interface of this host.
pub fn is_local(address: IpAddr) -> bool {
    source_address_for(SocketAddr::new(address, cluster_api::DEFAULT_PORT)) == Some(address)
        || all_addresses(|_| true).iter().any(|(_, own)| *own == address)
}

/// Returns the source address of packets to `target`, without sending any.
pub fn source_address_for(target: SocketAddr) -> Option<IpAddr> {
    let any = if target.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" };
    let socket = UdpSocket::bind(any).ok()?;
    socket.connect(target).ok()?;
    socket.local_addr().ok().map(|address| address.ip())
}

/// Returns whether this host has an IPv6 address that is not link-local.
#[must_use]
pub fn has_ipv6() -> bool {
    all_addresses(|name| !is_container_bridge(name)).iter().any(|(_, address)| address.is_ipv6())
}

/// Returns the IPv4 addresses of the chosen interfaces, or their IPv6 addresses if there are none.
fn interface_addresses(is_chosen: impl Fn(&str) -> bool) -> Vec<(String, IpAddr)> {
    let (ipv4, ipv6): (Vec<_>, Vec<_>) = all_addresses(is_chosen).into_iter().partition(|(_, address)| address.is_ipv4());
    if ipv4.is_empty() { ipv6 } else { ipv4 }
}

/// Returns the addresses of the interfaces that are up and match `is_chosen`. Loopback interfaces,
/// interfaces created by a cluster daemon and link-local IPv6 addresses are skipped.
fn all_addresses(is_chosen: impl Fn(&str) -> bool) -> Vec<(String, IpAddr)> {
    let links = getifaddrs().into_iter().flatten();
    let usable = links.filter(|link| {
        link.flags.contains(InterfaceFlags::IFF_UP)
            && !link.flags.contains(InterfaceFlags::IFF_LOOPBACK)
            && !is_managed_interface(&link.interface_name)
            && is_chosen(&link.interface_name)
    });
    let ip = |address: nix::sys::socket::SockaddrStorage| match address.as_sockaddr_in() {
        Some(address) => Some(IpAddr::V4(address.ip())),
        None => Some(address.as_sockaddr_in6()?.ip()).filter(|ip| !ip.is_unicast_link_local()).map(IpAddr::V6),
    };
    usable.filter_map(|link| Some((link.interface_name, ip(link.address?)?))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_explicit_address_is_used_with_or_without_a_port() {
        assert_eq!(choose(Some("10.1.2.3"), 4740, None).unwrap().address, "10.1.2.3:4740".parse().unwrap());
        assert_eq!(choose(Some("10.1.2.3:99"), 4740, None).unwrap().address, "10.1.2.3:99".parse().unwrap());
        assert!(matches!(choose(Some("no host:x"), 4740, None), Err(AddressError::Invalid(_))));
    }

    #[test]
    fn container_engine_bridges_are_not_address_candidates() {
        assert!(["docker0", "docker_gwbridge", "br-3f2a9c0d11e7", "podman0", "virbr0"].into_iter().all(is_container_bridge));
        assert!(!["eth0", "br0", "br-lan", "bond0", "wg0", "vmbr0"].into_iter().any(is_container_bridge));
    }

    #[test]
    fn the_ssh_address_is_the_default_unless_only_it_or_the_manager_is_public() {
        let is_default =
            |address: &str, leads_here, manager: &str| is_ssh_default(address.parse().unwrap(), leads_here, manager.parse().ok());
        assert!(is_default("10.0.0.1", true, "") && is_default("203.0.113.1", true, "") && is_default("10.0.0.2", true, "100.64.0.1"));
        assert!(is_default("203.0.113.2", true, "198.51.100.1"));
        assert!(!is_default("203.0.113.2", true, "10.0.0.1") && !is_default("10.0.0.2", true, "203.0.113.1"));
        assert!(!is_default("127.0.1.1", true, "") && !is_default("10.0.0.1", false, "") && !is_default("2001:db8::1", true, ""));
    }

    #[test]
    fn the_loopback_address_is_chosen_for_a_manager_on_loopback() {
        let found = choose(None, 4740, Some("127.0.0.1:9".parse().unwrap())).unwrap();
        assert_eq!(found.address, "127.0.0.1:4740".parse().unwrap());
    }
}
