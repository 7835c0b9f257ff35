//! Validates a container's host access settings: devices must be well formed, and settings must not
//! conflict. [`cluster_types::privileges`] covers whether the caller may grant them.

use std::collections::BTreeSet;

use cluster_types::host_access::is_device_access;
use cluster_types::{ContainerSpec, DeviceMount, DeviceRule, HostNamespace};

use super::Problems;
use super::mounts::{check_path, components};
use super::syntax::Quoted;
use cluster_types::DOCKER_ACCESS_LABEL;

/// The device nodes that every container has in `/dev`. As in Docker, a Compose file can replace
/// them.
const BUILT_IN_DEVICES: [&str; 8] = ["console", "full", "null", "ptmx", "random", "tty", "urandom", "zero"];
/// The symlinks and directories that every container has in `/dev`.
const RESERVED_ENTRIES: [&str; 8] = ["core", "fd", "mqueue", "pts", "shm", "stderr", "stdin", "stdout"];

pub(super) fn check(problems: &mut Problems, container: &ContainerSpec) {
    let isolation = &container.isolation;
    let mut targets = BTreeSet::new();
    for (place, device) in isolation.devices.iter().enumerate() {
        problems.within(&format!("isolation.devices[{place}]"), |problems| {
            if device.source.starts_with('/') {
                check_device_mount(problems, device, container.compose.is_some());
            } else if !is_cdi(&device.source) {
                problems.add("source", format!("{} is not a device: use a path such as /dev/snd", Quoted(&device.source)));
            }
            let place = if device.target.is_empty() { &device.source } else { &device.target };
            if !targets.insert(components(place)) {
                problems.add("target", format!("{} is specified twice", Quoted(place)));
            }
        });
    }
    problems.each("isolation.device_rules", &isolation.device_rules, |problems, rule| {
        if DeviceRule::parse(rule).is_none() {
            problems.add("", format!("{} is not a valid device rule: use the form `c 189:* rmw`", Quoted(rule)));
        }
    });
    if let Err(reason) = isolation.confinement.check() {
        problems.add("isolation.confinement", reason);
    }
    if let Some(access) = container.labels.get(DOCKER_ACCESS_LABEL).filter(|access| !["none", "read", "full"].contains(&access.as_str())) {
        problems.add("labels", format!("invalid value for label {DOCKER_ACCESS_LABEL} ({}): must be none, read or full", Quoted(access)));
    }
    if isolation.shares_namespace(HostNamespace::Uts) && (container.hostname.is_some() || container.domain.is_some()) {
        problems.add(
            "hostname",
            "a hostname or domain cannot be set when the container shares the host's UTS namespace: remove one of the settings",
        );
    }
}

fn check_device_mount(problems: &mut Problems, device: &DeviceMount, is_from_compose: bool) {
    for (field, path) in [("source", &device.source), ("target", &device.target)] {
        let rule = match components(path)[..] {
            ["dev", name, ..] if field == "target" && RESERVED_ENTRIES.contains(&name) => Err("already exists in every container"),
            ["dev", _] if is_from_compose => Ok(()),
            ["dev", name, ..] if field == "target" && BUILT_IN_DEVICES.contains(&name) => Err("already exists in every container"),
            ["dev", _, ..] => Ok(()),
            [first, ..] if is_from_compose && !["dev", "proc", "sys"].contains(&first) => Ok(()),
            _ => Err("must be under /dev"),
        };
        if let Err(reason) = check_path(path).and(rule) {
            problems.add(field, format!("{} {reason}", Quoted(path)));
        }
    }
    if !is_device_access(&device.access) {
        problems.add("access", format!("{} is not a valid set of device permissions: use any of r, w and m", Quoted(&device.access)));
    }
}

/// Returns whether the text is a CDI device name (`vendor.com/class=name`), which a file on the
/// host defines.
fn is_cdi(text: &str) -> bool {
    let parts = text.split_once('=').and_then(|(kind, name)| Some((kind.split_once('/')?, name)));
    parts.is_some_and(|((vendor, class), name)| [vendor, class, name].iter().all(|part| !part.is_empty()))
}
