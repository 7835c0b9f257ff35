//! Enables IPv6 forwarding, and restores the host's settings afterward.
//!
//! A host that forwards ignores router advertisements and deletes the routes that it learned from them,
//! unless `accept_ra` is 2. A file records the boot in which the daemon enabled forwarding, followed by
//! the interfaces on which it raised that setting.

use std::collections::BTreeSet;
use std::fs;
use std::net::{Ipv6Addr, SocketAddrV6};
use std::path::Path;
use std::time::Duration;

use rustix::net::{AddressFamily, SendFlags, SocketFlags, SocketType, ipproto, sendto, socket_with};

use crate::forwarding::boot_id;
use crate::naming::{is_container_bridge, is_managed_interface};
use crate::{NetworkError, sysctl};

const RECORD: &str = "forwarding6";
/// The number and the interval of router solicitations, as in the kernel.
const SOLICITATIONS: u32 = 3;
const SOLICITATION_INTERVAL: Duration = Duration::from_secs(4);

fn is_enabled() -> bool {
    sysctl::has_value("ipv6/conf/all/forwarding", "1")
}

fn set(link: &str, name: &str, value: &str) {
    sysctl::set_all(&format!("ipv6/conf/{link}"), &[(name, value)]);
}

/// Returns the changed interfaces, one per line, if this daemon has enabled forwarding in this boot.
fn record(dir: &Path) -> Option<String> {
    Some(fs::read_to_string(dir.join(RECORD)).ok()?.strip_prefix(&boot_id())?.to_owned())
}

/// Returns whether someone else has enabled forwarding, so that the host must keep forwarding everything.
pub(crate) fn is_router(dir: &Path) -> bool {
    is_enabled() && record(dir).is_none()
}

/// Enables forwarding, which must happen only after the rules are in place. Call it again whenever an
/// interface changes, because ifupdown lowers `accept_ra` each time that it brings one up.
pub(crate) fn enable(dir: &Path) -> Result<(), NetworkError> {
    if is_router(dir) {
        return Ok(());
    }
    let links =
        fs::read_dir(sysctl::path("ipv6/conf")).into_iter().flatten().flatten().filter_map(|link| link.file_name().into_string().ok());
    let is_listening = |link: &String| !is_container_bridge(link) && sysctl::has_value(&format!("ipv6/conf/{link}/accept_ra"), "1");
    let listening: Vec<String> = links.filter(|link| !is_managed_interface(link)).filter(is_listening).collect();
    if listening.is_empty() && is_enabled() {
        return Ok(());
    }
    let recorded = record(dir).unwrap_or_default();
    let changed: BTreeSet<&str> = recorded.lines().chain(listening.iter().map(String::as_str)).collect();
    let text = changed.into_iter().fold(boot_id(), |text, link| text + link + "\n");
    fs::write(dir.join(RECORD), text).map_err(NetworkError::file("recording that IPv6 forwarding was disabled"))?;
    listening.iter().for_each(|link| set(link, "accept_ra", "2"));
    if is_enabled() {
        // The interface has ignored the advertisements so far, and the next one may be minutes away.
        listening.iter().for_each(|link| solicit_routers(link));
    }
    set("all", "forwarding", "1");
    Ok(())
}

/// Asks the routers on a link to advertise themselves (RFC 4861, section 4.1).
fn solicit_routers(link: &str) {
    const SOLICITATION: [u8; 8] = [133, 0, 0, 0, 0, 0, 0, 0];
    const ALL_ROUTERS: Ipv6Addr = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 2);
    let Ok(index) = nix::net::if_::if_nametoindex(link) else { return };
    let Ok(socket) = socket_with(AddressFamily::INET6, SocketType::RAW, SocketFlags::CLOEXEC, Some(ipproto::ICMPV6)) else { return };
    cluster_async::spawn(async move {
        // An interface that has just come up cannot send until its address is known to be unique.
        for _ in 0..SOLICITATIONS {
            let _ = nix::sys::socket::setsockopt(&socket, nix::sys::socket::sockopt::Ipv6MulticastHops, &255);
            let _ = sendto(&socket, &SOLICITATION, SendFlags::DONTWAIT, &SocketAddrV6::new(ALL_ROUTERS, 0, 0, index));
            tokio::time::sleep(SOLICITATION_INTERVAL).await;
        }
    });
}

/// Disables forwarding if this daemon enabled it, unless another program's bridge now relies on it.
pub(crate) fn restore(dir: &Path) {
    if let Some(changed) = record(dir).filter(|_| !has_bridge_with_ipv6()) {
        set("all", "forwarding", "0");
        changed.lines().for_each(|link| set(link, "accept_ra", "1"));
    }
    let _ = fs::remove_file(dir.join(RECORD));
}

fn has_bridge_with_ipv6() -> bool {
    let bridges = nix::ifaddrs::getifaddrs().into_iter().flatten().filter(|link| is_container_bridge(&link.interface_name));
    bridges.filter_map(|link| Some(link.address?.as_sockaddr_in6()?.ip())).any(|address| !address.is_unicast_link_local())
}
