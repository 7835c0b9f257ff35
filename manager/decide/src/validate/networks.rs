//! Validates network specs and a service's network attachments.

use std::collections::BTreeSet;

use cluster_types::compose::is_resolvable_name;
use cluster_types::{EndpointMode, NetworkMode, NetworkSpec, ServiceSpec, TaskSpec, limits};

use super::{Problems, labels, name, name_in_any_case, syntax};

/// Names that no network may have, because a service uses them to select a network mode.
const RESERVED_NAMES: [&str; 2] = ["host", "none"];
/// The subnet prefix lengths that users may request.
const PREFIX_LENGTHS: std::ops::RangeInclusive<u8> = 8..=29;

/// Validates a network spec.
pub(super) fn check(problems: &mut Problems, spec: &NetworkSpec) {
    name_in_any_case(problems, "name", &spec.name);
    if RESERVED_NAMES.contains(&spec.name.as_str()) {
        problems.add("name", format!("{} is reserved for a network mode: choose another name", spec.name));
    }
    labels(problems, &spec.labels);
    let bytes: usize = spec.labels.iter().map(|(key, value)| key.len() + value.len()).sum();
    if bytes > limits::MAX_SPEC_BYTES {
        problems.add("labels", format!("the total size is {bytes} bytes: the limit is {} bytes", limits::MAX_SPEC_BYTES));
    }
    if let Some(subnet) = spec.subnet.filter(|subnet| !PREFIX_LENGTHS.contains(&subnet.prefix())) {
        problems.add(
            "subnet",
            format!("{subnet} is too large or too small: use a prefix length from {} to {}", PREFIX_LENGTHS.start(), PREFIX_LENGTHS.end()),
        );
    }
}

/// Validates a task's networks. Each may appear once, and only with the default network mode.
pub(super) fn attachments(problems: &mut Problems, task: &TaskSpec) {
    let other = match &task.network {
        NetworkMode::Default => None,
        NetworkMode::Host => Some("cannot be combined with host networking: remove `networks`"),
        NetworkMode::None => Some("cannot be combined with the network mode `none`: remove `networks`, or change the mode"),
        NetworkMode::Service(_) => Some("the container shares another service's network: remove `networks`, or set them on that service"),
    };
    if let NetworkMode::Service(other) = &task.network {
        name_in_any_case(problems, "network", other);
        if !task.container.dns.is_empty() {
            problems.add(
                "container.dns",
                "the container uses the DNS servers of the service whose network it shares: set them on that service",
            );
        }
    }
    if let Some(reason) = other.filter(|_| !task.networks.is_empty()) {
        problems.add("networks", reason);
    }
    let mut networks = BTreeSet::new();
    for (place, attachment) in task.networks.iter().enumerate() {
        problems.within(&format!("networks[{place}]"), |problems| {
            if !networks.insert(attachment.network) {
                problems.add("network", format!("{} is specified twice", attachment.network));
            }
            problems.each("aliases", &attachment.aliases, |problems, alias| {
                if !(syntax::is_host_name(alias) || task.container.compose.is_some() && is_resolvable_name(alias)) {
                    name(problems, "", alias);
                }
            });
        });
    }
}

/// Validates fixed addresses. A fixed address becomes the service's VIP, so it cannot be used with
/// an endpoint mode that has no VIP.
pub(super) fn addresses(problems: &mut Problems, spec: &ServiceSpec) {
    let asks = spec.task.networks.iter().position(|attachment| attachment.address.is_some());
    if let Some(place) = asks.filter(|_| spec.endpoint.mode == EndpointMode::Dnsrr) {
        let reason = "a service with the endpoint mode `dnsrr` has no virtual IP: remove the address, or use the mode `vip`";
        problems.add(&format!("task.networks[{place}].address"), reason);
    }
}
