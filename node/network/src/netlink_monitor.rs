//! Monitors netlink for changes to the host's interfaces, addresses, routes, policy rules and
//! neighbors, so that the drift check can skip reading them when nothing changed. It does not
//! report what changed or which process changed it, so the daemon's own changes count too.
//!
//! Only two interface sysctls can be monitored this way: the kernel announces changes to
//! `rp_filter`, and enabling IPv6 shows up as new routes and addresses. The other sysctls change
//! without a notification.

use rtnetlink::sys::Socket;
use rtnetlink::sys::protocols::NETLINK_ROUTE;
use rustix::io::Errno;
use rustix::net::{RecvFlags, recv};

use crate::NetworkError;

/// `RTNLGRP_*`: `LINK`, `NEIGH`, `IPV4_IFADDR`, `IPV4_ROUTE`, `IPV4_RULE`, `IPV6_IFADDR`,
/// `IPV6_ROUTE`, `IPV4_NETCONF`.
const MULTICAST_GROUPS: [u32; 8] = [1, 3, 5, 7, 8, 9, 11, 24];
/// `RTM_NEWNEIGH` and `RTM_DELNEIGH`.
const NEIGHBOR_MESSAGE_TYPES: [u16; 2] = [28, 29];
/// The number of bytes read from each message: the header and a neighbor message's fields up to the
/// interface index.
const MESSAGE_PREFIX_BYTES: usize = 24;
/// The maximum number of messages read per call, which is more than the socket buffer holds. It
/// ends the loop if messages arrive as fast as they are read.
const MAX_MESSAGES_PER_POLL: usize = 1000;

/// A socket that receives netlink notifications. It is polled, and notifications stay in its buffer
/// until then.
#[derive(Debug)]
pub(crate) struct NetlinkMonitor {
    socket: Socket,
}

impl NetlinkMonitor {
    /// Subscribes to notifications in the calling thread's namespace.
    pub(crate) fn open() -> Result<Self, NetworkError> {
        let step = "subscribing to netlink notifications";
        let mut socket = Socket::new(NETLINK_ROUTE).map_err(NetworkError::file(step))?;
        socket.bind_auto().map_err(NetworkError::file(step))?;
        MULTICAST_GROUPS.into_iter().try_for_each(|group| socket.add_membership(group)).map_err(NetworkError::file(step))?;
        Ok(Self { socket })
    }

    /// Returns whether anything changed since the last call. Neighbor changes count only on the
    /// VXLAN device, because on other interfaces normal traffic causes them all the time.
    pub(crate) fn take_changed(&self, overlay: Option<u32>) -> bool {
        let (mut any, mut message) = (false, [0; MESSAGE_PREFIX_BYTES]);
        for _ in 0..MAX_MESSAGES_PER_POLL {
            match recv(&self.socket, &mut message, RecvFlags::DONTWAIT) {
                Ok(_) => any |= neighbor_interface(message).is_none_or(|link| Some(link) == overlay),
                Err(Errno::AGAIN) => return any,
                // The buffer overflowed, so any change may have been lost.
                Err(_) => any = true,
            }
        }
        true
    }
}

fn neighbor_interface(message: [u8; MESSAGE_PREFIX_BYTES]) -> Option<u32> {
    let kind = u16::from_ne_bytes([message[4], message[5]]);
    let link = u32::from_ne_bytes(*message.last_chunk()?);
    NEIGHBOR_MESSAGE_TYPES.contains(&kind).then_some(link)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::lab::{TestNamespace, until};

    /// Needs root.
    #[test]
    fn changes_are_reported_once_and_neighbors_of_other_interfaces_are_ignored() {
        let place = TestNamespace::new();
        place.sh("echo 1 > /proc/sys/net/ipv6/conf/default/disable_ipv6; ip link add ours index 7 type veth peer name other index 8");
        let news = place.within(NetlinkMonitor::open).unwrap();
        let is_news = |script: &str| {
            place.sh(script);
            news.take_changed(Some(7))
        };
        let neighbour = "ip neigh add 192.0.2.9 lladdr 02:00:00:00:00:09 dev";
        assert!(!is_news(&format!("{neighbour} other")));
        for change in [
            &format!("{neighbour} ours"),
            "ip link set ours mtu 1400",
            "ip addr add 192.0.2.1/32 dev ours",
            "ip route add unreachable 10.0.0.0/8",
            "ip rule add pref 5 table 5",
            "echo 1 > /proc/sys/net/ipv4/conf/ours/rp_filter; echo 2 > /proc/sys/net/ipv4/conf/ours/rp_filter",
            // The route's notification is lost in the flood of neighbor notifications.
            "(seq 2000 | sed 's/.*/neigh replace 192.0.2.8 lladdr 02:00:00:00:00:08 dev other\\nneigh del 192.0.2.8 dev other/'; \
             echo route del 10.0.0.0/8) | ip -batch -",
        ] {
            assert!(is_news(change), "{change}");
            assert!(!is_news("true"), "after {change}");
        }
        place.sh("ip link set other up; ip link set ours up");
        until("the links are up", || place.sh("ip link").matches("state UP").count() == 2 && !is_news("true"));
        assert!(is_news("echo 0 > /proc/sys/net/ipv6/conf/ours/disable_ipv6"));
    }
}
