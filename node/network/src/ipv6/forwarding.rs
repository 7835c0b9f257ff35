//! Enables IPv6 forwarding, and restores the host's settings afterward.
//!
//! A host that forwards ignores router advertisements and deletes the routes that it learned from them,
//! unless `accept_ra` is 2. A file records the boot in which the daemon enabled forwarding, followed by
//! the interfaces on which it raised that setting.

use std::fs;
use std::path::Path;

use crate::forwarding::boot_id;
use crate::naming::is_container_bridge;
use crate::{NetworkError, sysctl};

const RECORD: &str = "forwarding6";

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

/// Enables forwarding, which must happen only after the rules are in place.
pub(crate) fn enable(dir: &Path) -> Result<(), NetworkError> {
    if is_enabled() {
        return Ok(());
    }
    let links =
        fs::read_dir(sysctl::path("ipv6/conf")).into_iter().flatten().flatten().filter_map(|link| link.file_name().into_string().ok());
    let listening = links.filter(|link| !is_container_bridge(link) && sysctl::has_value(&format!("ipv6/conf/{link}/accept_ra"), "1"));
    let changed = listening.fold(record(dir).unwrap_or_default(), |changed, link| changed + &link + "\n");
    fs::write(dir.join(RECORD), boot_id() + &changed).map_err(NetworkError::file("recording that IPv6 forwarding was disabled"))?;
    changed.lines().for_each(|link| set(link, "accept_ra", "2"));
    set("all", "forwarding", "1");
    Ok(())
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
