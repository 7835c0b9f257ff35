//! The names, routing table IDs and rule priorities of a daemon's kernel objects, all derived from
//! its tag by pure functions.
//!
//! Every host-wide object depends on the tag, so that several daemons on one host do not collide.

use std::net::Ipv4Addr;

pub use crate::dns::RESOLVER;

/// The name prefix of the containers' host-side veth interfaces.
pub const LINK_PREFIX: &str = "clu";
/// The name prefix of the VXLAN device.
pub const OVERLAY_PREFIX: &str = "clv";
/// The name prefix of the WireGuard devices.
pub const TUNNEL_PREFIX: &str = "clw";
/// The name prefix of a daemon's nftables table.
pub(crate) const TABLE_PREFIX: &str = "cluster_";
/// The default gateway of every container. No interface has this address, and a permanent neighbor
/// entry resolves it.
pub const GATEWAY: Ipv4Addr = Ipv4Addr::new(169, 254, 1, 1);
/// The first bytes of a connectivity probe between hosts. They are not a valid VXLAN header,
/// because the VNI flag is unset, so the kernel drops the packet.
pub const PROBE_MAGIC: [u8; 8] = *b"\x00CLPROBE";
/// The VXLAN network identifier of the overlay.
pub const VNI: u32 = 4096;
/// The number of bytes that VXLAN adds to each packet.
pub const VXLAN_OVERHEAD: u32 = 50;
/// The bit mask for the node number in a flow's mark. That number identifies the node through which
/// the flow entered the cluster.
pub const NODE_MARK: u32 = 0xffff;
/// The mark bit of flows that arrived through a published port.
pub const PUBLISHED_MARK: u32 = 0x1_0000;
/// The ID of the main routing table.
pub const MAIN_TABLE: u32 = 254;
/// The index of the loopback interface in every network namespace.
pub(crate) const LOOPBACK_INDEX: u32 = 1;
/// The ID of the local routing table, which holds the host's own addresses.
pub const LOCAL_TABLE: u32 = 255;

/// The TCP port that the check of published ports connects to.
pub(crate) const CHECK_PORT: u16 = 9;

/// The link to one of the network namespaces used by the data path checks: the name of the
/// host-side interface, and the link-local address inside the namespace.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct CheckLink {
    pub(crate) name: String,
    pub(crate) address: Ipv4Addr,
}

/// A MAC address.
pub type Mac = [u8; 6];

/// The names and numbers of one daemon's kernel objects.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KernelNames {
    /// The name of the nftables table.
    pub table: String,
    /// The name of the VXLAN device.
    pub device: String,
    /// The name prefix of this daemon's host-side veth interfaces.
    pub links: String,
    /// The name prefix of this daemon's WireGuard devices.
    pub tunnels: String,
    /// The first of the daemon's three policy rule priorities.
    pub priority: u32,
    /// The base of the per-node routing table IDs. A node's table is this plus its number.
    pub first_table: u32,
    /// The metric of the daemon's unreachable routes.
    pub metric: u32,
    /// The interface through which the checks act as a container. Its name uses index 0, which is
    /// never assigned to a container.
    pub(crate) checker: CheckLink,
    /// The interface through which the checks act as an external client. Its name has a different
    /// prefix, so the rules for our interfaces do not match it.
    pub(crate) check_client: CheckLink,
}

impl KernelNames {
    /// Derives the names and numbers from a daemon's tag.
    #[must_use]
    pub fn of(tag: &str) -> Self {
        let hash = hash(tag);
        let check_address = |last_bit: u8| Ipv4Addr::new(169, 254, 3, hash.to_be_bytes()[3] & 0xfe | last_bit);
        Self {
            checker: CheckLink { name: format!("{LINK_PREFIX}{tag}0"), address: check_address(0) },
            check_client: CheckLink { name: format!("clp{tag}"), address: check_address(1) },
            table: format!("{TABLE_PREFIX}{tag}"),
            device: format!("{OVERLAY_PREFIX}{tag}"),
            links: format!("{LINK_PREFIX}{tag}"),
            tunnels: format!("{TUNNEL_PREFIX}{tag}"),
            priority: 20_000 + 3 * (hash % 3000),
            first_table: 0x4300_0000 + ((hash % 256) << 16),
            metric: 100_000 + hash % 100_000,
        }
    }

    /// Returns the ID of the routing table whose default route leads to a node.
    #[must_use]
    pub fn table_of(&self, number: u16) -> u32 {
        self.first_table + u32::from(number)
    }

    /// Returns whether a policy rule priority belongs to this daemon.
    #[must_use]
    pub fn has_priority(&self, priority: u32) -> bool {
        (self.priority..self.priority + 3).contains(&priority)
    }
}

/// Returns the MAC address of a node's VXLAN device, which is locally administered and derived only
/// from the node's number.
#[must_use]
pub fn node_mac(number: u16) -> Mac {
    let [high, low] = number.to_be_bytes();
    [0x02, 0x43, 0x4c, 0x00, high, low]
}

/// Returns the 32-bit FNV-1a hash of `text`.
pub(crate) fn hash(text: &str) -> u32 {
    text.bytes().fold(0x811c_9dc5, |hash, byte| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193))
}

/// Returns whether an interface was created by a cluster daemon on this host.
#[must_use]
pub fn is_managed_interface(name: &str) -> bool {
    [LINK_PREFIX, OVERLAY_PREFIX, TUNNEL_PREFIX].iter().any(|prefix| name.starts_with(prefix))
}

/// Returns whether an interface connects only to containers or virtual machines on this host,
/// judging by the names that Docker, Podman, libvirt, LXC and CNI plugins use.
#[must_use]
pub fn is_container_bridge(name: &str) -> bool {
    let is_dockers = name.strip_prefix("br-").is_some_and(|id| id.len() == 12 && id.bytes().all(|byte| byte.is_ascii_hexdigit()));
    is_dockers || ["docker", "podman", "cni", "virbr", "lxcbr", "lxdbr", "incusbr", "flannel"].iter().any(|prefix| name.starts_with(prefix))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn interface_names_and_rule_priorities_fit_kernel_limits() {
        let places = KernelNames::of("abcdefg");
        assert!(places.device.len() <= 15 && format!("{}fffff", places.links).len() <= 15);
        assert!(places.priority + 3 < 32_766);
        assert!(!places.device.starts_with(LINK_PREFIX));
        assert_eq!(node_mac(0x0102), [0x02, 0x43, 0x4c, 0, 1, 2]);
    }
}
