//! Reads and sets the network sysctls of the host, of our interfaces and of containers. All
//! functions act on the calling thread's network namespace.

use std::fs::File;
use std::io::{self, Write as _};
use std::os::fd::{AsFd, OwnedFd};

use rustix::fs::{CWD, Mode, OFlags, openat};
use rustix::mount::{FsMountFlags, FsOpenFlags, MountAttrFlags, fsconfig_create, fsmount, fsopen};

use crate::NetworkError;
use crate::naming::OVERLAY_PREFIX;

/// The only host-wide IPv4 sysctl that the daemon changes.
const FORWARDING: &str = "ipv4/ip_forward";
/// The kernel sets this to the opposite of `ip_forward` whenever that changes.
const ACCEPT_REDIRECTS: &str = "ipv4/conf/all/accept_redirects";

/// Enables forwarding, which must happen only after the rules are in place. Returns the name of the
/// sysctl if it had to be changed.
pub(crate) fn enable_forwarding() -> Result<Option<&'static str>, NetworkError> {
    if is_forwarding() {
        return Ok(None);
    }
    std::fs::write(path(FORWARDING), "1").map_err(NetworkError::file("enabling IP forwarding"))?;
    Ok(Some(FORWARDING))
}

/// Returns whether IP forwarding is enabled.
pub(crate) fn is_forwarding() -> bool {
    has_value(FORWARDING, "1")
}

/// Returns whether this host accepts ICMP redirects.
pub(crate) fn accepts_redirects() -> bool {
    has_value(ACCEPT_REDIRECTS, "1")
}

/// Disables forwarding and undoes its side effect on `accept_redirects`.
pub(crate) fn stop_forwarding(accepts_redirects: bool) {
    set_all("ipv4", &[("ip_forward", "0"), ("conf/all/accept_redirects", if accepts_redirects { "1" } else { "0" })]);
}

/// Returns whether this host has one of Docker's standard bridges.
pub(crate) fn has_docker() -> bool {
    ["docker0", "docker_gwbridge"].iter().any(|link| std::path::Path::new(&path("ipv4/conf")).join(link).exists())
}

/// Returns whether any daemon has a VXLAN device on this host.
pub(crate) fn has_overlay() -> bool {
    let links = std::fs::read_dir(path("ipv4/conf")).into_iter().flatten().flatten();
    links.into_iter().any(|link| link.file_name().to_string_lossy().starts_with(OVERLAY_PREFIX))
}

/// The sysctls of our interfaces. `route_localnet` lets 127.0.0.1 on this host reach containers
/// through published ports, and the rules drop 127.0.0.0/8 from other sources.
const INTERFACE_SYSCTLS: [(&str, &str); 2] = [("send_redirects", "0"), ("route_localnet", "1")];

/// Returns the IPv6 sysctls of an interface. Router advertisements are ignored, because a container
/// could otherwise become the host's router.
fn ipv6_sysctls(is_enabled: bool) -> &'static [(&'static str, &'static str)] {
    if is_enabled {
        &[("accept_ra", "0"), ("accept_redirects", "0"), ("accept_dad", "0"), ("disable_ipv6", "0")]
    } else {
        &[("disable_ipv6", "1"), ("accept_ra", "0")]
    }
}

/// Returns whether IPv6 is enabled on an interface.
pub(crate) fn has_ipv6(link: &str) -> bool {
    has_value(&format!("ipv6/conf/{link}/disable_ipv6"), "0")
}

/// Enables or disables IPv6 on a container's interface.
pub(crate) fn set_container_ipv6(link: &str, is_enabled: bool) {
    set_in_container(&[(&format!("ipv6/conf/{link}"), ipv6_sysctls(is_enabled))]);
}

/// Sets the sysctls of one of our interfaces, preferably before it is up. Returns whether any had
/// to be changed. IPv6 may be enabled only while the rules that filter it are in place.
pub(crate) fn configure_interface(link: &str, has_ipv6: bool) -> bool {
    // Packets from external clients also arrive through the overlay, and strict reverse path
    // filtering would drop them. The kernel uses the higher of the values for `all` and for the
    // interface. Setting loose mode (2) on our interfaces therefore overrides a host-wide strict
    // mode (1) without weakening the other interfaces.
    // udev gives each new interface the distribution's default, so a change is expected and not reported.
    if !["all", link].iter().all(|name| has_value(&format!("ipv4/conf/{name}/rp_filter"), "0")) {
        set_all(&format!("ipv4/conf/{link}"), &[("rp_filter", "2")]);
    }
    set_all(&format!("ipv6/conf/{link}"), ipv6_sysctls(has_ipv6)) | set_all(&format!("ipv4/conf/{link}"), &INTERFACE_SYSCTLS)
}

/// The sysctls of a container's namespace. New interfaces have no IPv6, but the existing loopback
/// interface keeps `::1`.
///
/// `TIME_WAIT` is disabled. A client may reconnect from the same address and port through another
/// host, and its TCP timestamps and sequence numbers differ per destination host. A server with the
/// old connection in `TIME_WAIT` would mistake the new connection for a delayed packet, and the
/// client would wait a second or more. The hosts' conntrack tables still filter delayed packets.
///
/// Disabling `TIME_WAIT` has a side effect: unless `tcp_fin_timeout` exceeds one minute, the kernel
/// immediately drops connections that the server has closed but the client has not. With a timeout
/// of 120 seconds, those connections last one minute, as usual.
const CONTAINER_SYSCTLS: [(&str, &[(&str, &str)]); 2] =
    [("ipv6/conf/default", &[("disable_ipv6", "1")]), ("ipv4", &[("tcp_max_tw_buckets", "0"), ("tcp_fin_timeout", "120")])];

/// Sets the sysctls of a new container namespace.
pub(crate) fn configure_container_namespace() {
    set_in_container(&CONTAINER_SYSCTLS);
}

/// Lets a container's interface accept the replies from Docker's DNS address, which is a loopback
/// address. This is safe because the host, which is the interface's only peer, forwards no other
/// packets from or to 127.0.0.0/8. The interfaces that a container creates, such as VPN tunnels, have
/// no such protection and must not get this setting.
pub(crate) fn configure_container_interface(link: &str) {
    set_in_container(&[(&format!("ipv4/conf/{link}"), &[("route_localnet", "1")])]);
}

fn set_in_container(sysctls: &[(&str, &[(&str, &str)])]) {
    // Mount a private procfs. If we used the host's `/proc`, each namespace would leave identically
    // named directory entries in it, which slows down every later lookup.
    let own = fsopen("proc", FsOpenFlags::FSOPEN_CLOEXEC).and_then(|proc| {
        fsconfig_create(&proc)?;
        fsmount(&proc, FsMountFlags::FSMOUNT_CLOEXEC, MountAttrFlags::empty())
    });
    for (directory, switches) in sysctls {
        match &own {
            Ok(proc) => set_all_at(proc, &format!("sys/net/{directory}"), switches),
            Err(_) => set_all(directory, switches),
        };
    }
}

/// Sets sysctls and returns whether any had to be changed. Missing ones are ignored, because the
/// kernel may lack IPv6 or the interface may be gone.
pub(crate) fn set_all(directory: &str, switches: &[(&str, &str)]) -> bool {
    set_all_at(CWD, &path(directory), switches)
}

fn set_all_at(from: impl AsFd, directory: &str, switches: &[(&str, &str)]) -> bool {
    let Ok(directory) = openat(from, directory, OFlags::PATH | OFlags::CLOEXEC, Mode::empty()) else { return false };
    switches.iter().fold(false, |changed, (name, value)| set(&directory, name, value) || changed)
}

fn set(directory: &OwnedFd, name: &str, value: &str) -> bool {
    let open = |way| openat(directory, name, way | OFlags::CLOEXEC, Mode::empty()).map(File::from).map_err(io::Error::from);
    match open(OFlags::RDONLY).and_then(io::read_to_string) {
        Ok(has) if has.trim() == value => return false,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return false,
        _ => {}
    }
    if let Err(error) = open(OFlags::WRONLY).and_then(|mut file| file.write_all(value.as_bytes())) {
        tracing::warn!(%error, name, "failed to set a network sysctl");
    }
    true
}

pub(crate) fn has_value(name: &str, value: &str) -> bool {
    std::fs::read_to_string(path(name)).is_ok_and(|has| has.trim() == value)
}

pub(crate) fn path(name: &str) -> String {
    format!("/proc/sys/net/{name}")
}
