//! Under which address other nodes reach this one: what the user said, else what the machine suggests, with the reason.

use std::net::{IpAddr, Ipv4Addr, SocketAddr, ToSocketAddrs as _, UdpSocket};

use cluster_network::rules::{LINK_PREFIX, OVERLAY_PREFIX};
use nix::ifaddrs::getifaddrs;
use nix::net::if_::InterfaceFlags;

/// An address and why it was taken.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Advertise {
    /// Address and port of a manager's gRPC port on this node.
    pub address: SocketAddr,
    /// For people.
    pub reason: String,
}

/// Where the overlay's packets to a node go: its address, when that is of IPv4.
#[must_use]
pub fn underlay(advertise: SocketAddr) -> Option<Ipv4Addr> {
    match advertise.ip() {
        IpAddr::V4(address) => Some(address),
        IpAddr::V6(_) => None,
    }
}

/// Why there is no address.
#[derive(Debug, thiserror::Error)]
pub enum AddressError {
    /// What was given is none.
    #[error("`{0}` is no address: write HOST or HOST:PORT")]
    Invalid(String),
    /// A name that nobody knows here.
    #[error("the name `{0}` has no address here: neither /etc/hosts nor the name servers know it")]
    Unknown(String),
    /// This machine has no address but its loopback.
    #[error("this machine has no network address: give one with --advertise-addr")]
    None,
    /// It has several, and only the user knows which one is meant.
    #[error("this machine has several addresses ({0}): choose one with --advertise-addr")]
    Several(String),
}

/// The address that was asked for, or the one the machine suggests. `towards` is a manager that it must be reachable from.
///
/// # Errors
/// When nothing was asked for and the machine has none, or several that could be meant.
pub fn choose(asked: Option<&str>, port: u16, towards: Option<SocketAddr>) -> Result<Advertise, AddressError> {
    if let Some(asked) = asked {
        // Docker's users name a link, such as eth0.
        let of_link = addresses_of(|_| true).into_iter().find(|(link, _)| link == asked).map(|(_, address)| SocketAddr::new(address, port));
        return Ok(Advertise { address: of_link.map_or_else(|| resolve(asked, port), Ok)?, reason: "as given".to_owned() });
    }
    if let Some(source) = towards.and_then(source_towards) {
        let reason = format!("the address from which this machine reaches {}", towards.map_or_else(String::new, |to| to.to_string()));
        return Ok(Advertise { address: SocketAddr::new(source, port), reason });
    }
    let found = addresses_of(|name| !is_container_bridge(name));
    match found.as_slice() {
        [] => Err(AddressError::None),
        [(link, address)] => Ok(Advertise { address: SocketAddr::new(*address, port), reason: format!("the only address, on {link}") }),
        several => {
            let list: Vec<String> = several.iter().map(|(link, address)| format!("{address} on {link}")).collect();
            Err(AddressError::Several(list.join(", ")))
        }
    }
}

/// `HOST` or `HOST:PORT` as an address.
///
/// # Errors
/// When it is neither, or its name has no address.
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

/// The address to advertise when the user reached this host as `ssh_host`, if that is a sensible default. `manager` is absent for the first node.
#[must_use]
pub fn from_ssh(ssh_host: &str, is_default_port: bool, manager: Option<&str>) -> Option<IpAddr> {
    let address = resolve(ssh_host, 0).ok()?.ip();
    // A name may stand for a jump host or a load balancer, and another port for a forwarded one.
    let is_translated = is_default_port && ssh_host.parse::<IpAddr>().is_ok();
    let manager = manager.and_then(|manager| resolve(manager, 0).ok()).map(|manager| manager.ip());
    is_ssh_default(address, is_local(address) || is_translated, manager).then_some(address)
}

/// A cluster on a private network stays on it when its hosts are set up through their public addresses, and the other way round.
fn is_ssh_default(address: IpAddr, leads_here: bool, manager: Option<IpAddr>) -> bool {
    let is_private = |address: IpAddr| match address {
        // 100.64.0.0/10 is used by carriers and by VPNs.
        IpAddr::V4(address) => address.is_private() || (address.octets()[0] == 100 && address.octets()[1] & 0xc0 == 64),
        IpAddr::V6(_) => false,
    };
    leads_here && address.is_ipv4() && !address.is_loopback() && manager.is_none_or(|manager| is_private(manager) == is_private(address))
}

/// Whether an interface of this host has the address.
pub fn is_local(address: IpAddr) -> bool {
    source_towards(SocketAddr::new(address, cluster_api::DEFAULT_PORT)) == Some(address)
        || addresses_of(|_| true).iter().any(|(_, own)| *own == address)
}

/// The address that packets to `target` leave from. Nothing is sent.
pub fn source_towards(target: SocketAddr) -> Option<IpAddr> {
    let any = if target.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" };
    let socket = UdpSocket::bind(any).ok()?;
    socket.connect(target).ok()?;
    socket.local_addr().ok().map(|address| address.ip())
}

/// Whether a link was made by a daemon of this machine.
pub(crate) fn is_own_link(name: &str) -> bool {
    [LINK_PREFIX, OVERLAY_PREFIX].iter().any(|prefix| name.starts_with(prefix))
}

/// Whether an interface leads only to containers or virtual machines of this host: Docker's, Podman's, libvirt's, LXC's or a CNI plugin's.
fn is_container_bridge(name: &str) -> bool {
    let is_dockers = name.strip_prefix("br-").is_some_and(|id| id.len() == 12 && id.bytes().all(|byte| byte.is_ascii_hexdigit()));
    is_dockers || ["docker", "podman", "cni", "virbr", "lxcbr", "lxdbr", "incusbr", "flannel"].iter().any(|prefix| name.starts_with(prefix))
}

/// The IPv4 addresses of the chosen interfaces that are up, without loopbacks and the daemons' own interfaces.
fn addresses_of(is_chosen: impl Fn(&str) -> bool) -> Vec<(String, IpAddr)> {
    let links = getifaddrs().into_iter().flatten();
    let usable = links.filter(|link| {
        link.flags.contains(InterfaceFlags::IFF_UP)
            && !link.flags.contains(InterfaceFlags::IFF_LOOPBACK)
            && !is_own_link(&link.interface_name)
            && is_chosen(&link.interface_name)
    });
    usable.filter_map(|link| Some((link.interface_name.clone(), IpAddr::V4(link.address?.as_sockaddr_in()?.ip())))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_was_asked_for_is_taken_with_or_without_a_port() {
        assert_eq!(choose(Some("10.1.2.3"), 4740, None).unwrap().address, "10.1.2.3:4740".parse().unwrap());
        assert_eq!(choose(Some("10.1.2.3:99"), 4740, None).unwrap().address, "10.1.2.3:99".parse().unwrap());
        assert!(matches!(choose(Some("no host:x"), 4740, None), Err(AddressError::Invalid(_))));
    }

    #[test]
    fn the_bridges_of_container_engines_are_no_candidates() {
        assert!(["docker0", "docker_gwbridge", "br-3f2a9c0d11e7", "podman0", "virbr0"].into_iter().all(is_container_bridge));
        assert!(!["eth0", "br0", "br-lan", "bond0", "wg0", "vmbr0"].into_iter().any(is_container_bridge));
    }

    #[test]
    fn the_ssh_address_is_the_default_unless_it_is_on_another_kind_of_network_than_the_manager() {
        let is_default =
            |address: &str, leads_here, manager: &str| is_ssh_default(address.parse().unwrap(), leads_here, manager.parse().ok());
        assert!(is_default("10.0.0.1", true, "") && is_default("203.0.113.1", true, "") && is_default("10.0.0.2", true, "100.64.0.1"));
        assert!(is_default("203.0.113.2", true, "198.51.100.1"));
        assert!(!is_default("203.0.113.2", true, "10.0.0.1") && !is_default("10.0.0.2", true, "203.0.113.1"));
        assert!(!is_default("127.0.1.1", true, "") && !is_default("10.0.0.1", false, "") && !is_default("2001:db8::1", true, ""));
    }

    #[test]
    fn a_manager_on_this_machine_is_reached_from_its_loopback() {
        let found = choose(None, 4740, Some("127.0.0.1:9".parse().unwrap())).unwrap();
        assert_eq!(found.address, "127.0.0.1:4740".parse().unwrap());
    }
}
