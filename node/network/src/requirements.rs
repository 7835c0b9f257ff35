//! Checks that `nft` and the kernel support the features that container networking uses, without
//! changing the host. The daemon runs this check before starting anything, because otherwise it
//! would appear healthy while no port responds.

use std::io::ErrorKind;
use std::process::{Command, Stdio};

use cluster_async::compile_once;
use netlink_packet_route::RouteNetlinkMessage::NewLink;
use netlink_packet_route::link::LinkMessage;
use rtnetlink::{LinkVeth, LinkVxlan};

use crate::naming::VNI;
use crate::route_socket::RouteSocket;
use crate::{NetworkError, distribution, namespace, nft};

/// A requirement that the host does not meet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MissingRequirement {
    /// A description that completes the sentence "this host lacks ...".
    pub what: String,
    /// A command that installs the requirement.
    pub fix: &'static str,
}

/// A ruleset that uses each required nftables feature once.
const FEATURE_TEST_RULES: &str = "table ip cluster_needs {
  map verdicts { type ipv4_addr : verdict; flags interval; }
  map zones { typeof ether saddr : ct zone; }
  chain zoning { type filter hook prerouting priority raw; iifname \"x\" ct original zone set ether saddr map @zones; }
  chain martian { type filter hook prerouting priority raw; fib saddr . iif oif missing drop; }
  chain origin { type filter hook prerouting priority mangle; iifname \"x\" reject with tcp reset; }
  chain prerouting { type nat hook prerouting priority dstnat; ip daddr vmap @verdicts; ct mark set ct mark | 0x1; goto choice; }
  chain choice { numgen inc mod 2 0 dnat ip to 192.0.2.1; jhash ip saddr mod 2 seed 0x0 0 dnat ip to 192.0.2.2; }
  chain postrouting { type nat hook postrouting priority srcnat; masquerade; }
  chain forward { type filter hook forward priority filter; meta iifkind \"bridge\" accept; ct status dnat accept; }
}
";

/// Checks all requirements.
///
/// # Errors
/// Returns the first requirement that the host does not meet.
#[compile_once]
pub async fn check() -> Result<(), MissingRequirement> {
    if matches!(Command::new("nft").arg("--version").stdout(Stdio::null()).status(), Err(error) if error.kind() == ErrorKind::NotFound) {
        return Err(MissingRequirement { what: "the program `nft`".to_owned(), fix: distribution::fixes().nftables });
    }
    let kernel =
        |what: &str, error: NetworkError| MissingRequirement { what: format!("{what} ({error})"), fix: distribution::fixes().kernel };
    nft::check(FEATURE_TEST_RULES).await.map_err(|error| kernel("kernel support for nftables with NAT", error))?;
    // The test interfaces are created in a temporary namespace, which disappears when the socket is
    // closed.
    let inside = namespace::run_in_anonymous(RouteSocket::open).await.map_err(|error| kernel("network namespaces", error))?;
    let links: [(&str, LinkMessage); 2] = [
        ("kernel support for `veth` interfaces", LinkVeth::new("one", "other").build()),
        ("kernel support for `vxlan` interfaces", LinkVxlan::new("overlay", VNI).port(4789).build()),
    ];
    for (what, link) in links {
        inside.execute("creating a test interface", NewLink(link)).map_err(|error| kernel(what, error))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    #[tokio::test]
    async fn the_test_host_meets_all_requirements() {
        assert_eq!(super::check().await, Ok(()));
    }
}
