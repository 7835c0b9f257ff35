//! Validates published ports.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use cluster_types::{NetworkMode, Protocol, PublishMode, ServiceSpec};

use super::Problems;

pub(super) fn check(problems: &mut Problems, spec: &ServiceSpec) {
    let network = match &spec.task.network {
        NetworkMode::Default => None,
        NetworkMode::Host => {
            Some("cannot be combined with host networking, where the container listens on the host directly: remove `ports`")
        }
        NetworkMode::None => Some("cannot be combined with the network mode `none`: remove `ports`, or change the mode"),
        NetworkMode::Service(_) => Some("the container shares another service's network: publish the ports on that service"),
    };
    if let Some(reason) = network.filter(|_| !spec.ports.is_empty()) {
        problems.add("ports", reason);
    }
    let mut published: BTreeMap<(u16, Protocol), Vec<Option<Ipv4Addr>>> = BTreeMap::new();
    let mut chosen: BTreeSet<(u16, Protocol, PublishMode, Option<Ipv4Addr>)> = BTreeSet::new();
    for (place, port) in spec.ports.iter().enumerate() {
        problems.within(&format!("ports[{place}]"), |problems| {
            if port.target == 0 {
                problems.add("target", "must be from 1 to 65535");
            }
            if let Some(reason) = port.address.and_then(|address| address_error(address, port.mode)) {
                problems.add("address", reason);
            }
            let others = published.entry((port.published, port.protocol)).or_default();
            // The same port may be published separately on different addresses.
            if port.published != 0 && others.iter().any(|other| other.is_none() || port.address.is_none() || *other == port.address) {
                problems.add("published", format!("{} is published twice", port.published));
            }
            others.push(port.address);
            if port.published == 0 && !chosen.insert((port.target, port.protocol, port.mode, port.address)) {
                problems.add("target", format!("{} is published twice on an automatically assigned port", port.target));
            }
        });
    }
}

/// Returns why a port cannot be published on an address.
fn address_error(address: Ipv4Addr, mode: PublishMode) -> Option<&'static str> {
    if mode == PublishMode::Ingress {
        return Some("cannot be set for an ingress port, which is open on every host: use mode=host, or remove the address");
    }
    if address.is_loopback() && address != Ipv4Addr::LOCALHOST {
        return Some("must be 127.0.0.1 or a non-loopback address: ports cannot be published on the rest of 127.0.0.0/8");
    }
    let is_ones = !address.is_unspecified() && !address.is_multicast() && !address.is_broadcast();
    (!is_ones).then_some("must be a unicast address of a host")
}
