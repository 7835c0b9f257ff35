//! Computes a container's device nodes and access rules: Docker's defaults plus the granted
//! devices. The rules are enforced by the devices controller on cgroup v1, and by
//! [`crate::cgroup::devices`] on v2.

use std::fmt;
use std::path::Path;

use cluster_types::{DeviceRule, Isolation};
use serde::Serialize;

use crate::devices::Device;
use crate::record::Record;

/// A device access rule in the format of the OCI runtime spec. The last matching rule wins.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(crate) struct Rule {
    pub(crate) allow: bool,
    /// The device type: `c`, `b`, or `a` for both.
    #[serde(rename = "type")]
    pub(crate) kind: char,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) major: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) minor: Option<i64>,
    /// A subset of `r`, `w` and `m`.
    pub(crate) access: String,
}

impl fmt::Display for Rule {
    /// Formats the rule for the v1 devices controller.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let number = |number: Option<i64>| number.map_or("*".to_owned(), |number| number.to_string());
        write!(f, "{} {}:{} {}", self.kind, number(self.major), number(self.minor), self.access)
    }
}

/// The device nodes that every container has.
const DEFAULT_NODES: [(&str, i64, i64); 6] =
    [("null", 1, 3), ("zero", 1, 5), ("full", 1, 7), ("random", 1, 8), ("urandom", 1, 9), ("tty", 5, 0)];

/// Returns the nodes to create. A granted device replaces a default one at the same path, except
/// for `/dev/null` (see [`null_replacement`]) and `/dev/ptmx`, which must lead to the container's
/// own pseudo-terminals.
pub(super) fn nodes(granted: &[Device]) -> Vec<Device> {
    let usual = DEFAULT_NODES.into_iter().map(|(name, major, minor)| Device {
        path: format!("/dev/{name}"),
        block: false,
        major,
        minor,
        access: "rwm".to_owned(),
        mode: 0o666,
        uid: 0,
        gid: 0,
    });
    let granted = granted.iter().filter(|device| !is_at(device, "/dev/null") && !is_at(device, "/dev/ptmx"));
    usual.filter(|usual| !granted.clone().any(|device| is_at(device, &usual.path))).chain(granted.clone().cloned()).collect()
}

/// Returns the granted device at `/dev/null`, unless it is the null device.
pub(super) fn null_replacement(granted: &[Device]) -> Option<Device> {
    granted.iter().find(|device| is_at(device, "/dev/null") && (kind(device), device.major, device.minor) != ('c', 1, 3)).cloned()
}

fn is_at(device: &Device, path: &str) -> bool {
    Path::new(&device.path) == Path::new(path)
}

pub(super) fn kind(device: &Device) -> char {
    if device.block { 'b' } else { 'c' }
}

/// The devices that every container may use: null, zero, full, random, urandom, tty, console, ptmx,
/// pseudo-terminals and TUN. VPN images create the TUN node themselves, and need `NET_ADMIN` to
/// create an interface with it.
const DEFAULT_ALLOWED: [(i64, Option<i64>); 10] = [
    (1, Some(3)),
    (1, Some(5)),
    (1, Some(7)),
    (1, Some(8)),
    (1, Some(9)),
    (5, Some(0)),
    (5, Some(1)),
    (5, Some(2)),
    (136, None),
    (10, Some(200)),
];

/// Returns a container's rules: deny everything, allow `mknod` of any device, then allow the
/// default and granted devices.
pub(crate) fn rules(record: &Record) -> Vec<Rule> {
    let isolation: &Isolation = &record.config.spec.container.isolation;
    let rule = |allow, kind, major, minor, access: &str| Rule { allow, kind, major, minor, access: access.to_owned() };
    if isolation.privileged {
        return vec![rule(true, 'a', None, None, "rwm")];
    }
    let first = [rule(false, 'a', None, None, "rwm"), rule(true, 'c', None, None, "m"), rule(true, 'b', None, None, "m")];
    let usual = DEFAULT_ALLOWED.into_iter().map(|(major, minor)| rule(true, 'c', Some(major), minor, "rwm"));
    let granted =
        record.edits.devices.iter().map(|device| rule(true, kind(device), Some(device.major), Some(device.minor), &device.access));
    let asked = isolation.device_rules.iter().filter_map(|text| DeviceRule::parse(text));
    let asked = asked.map(|asked| rule(true, asked.kind, asked.major.map(i64::from), asked.minor.map(i64::from), asked.access));
    first.into_iter().chain(usual).chain(granted).chain(asked).collect()
}
