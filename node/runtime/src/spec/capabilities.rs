//! Computes a container's capabilities from Docker's default set and the spec's additions and
//! removals.

use std::collections::BTreeSet;

pub use cluster_types::linux::CAPABILITIES as ALL;
use cluster_types::{Cause, ContainerSpec};

use super::SpecError;

/// Docker's default capabilities.
pub(crate) const DEFAULT: [&str; 14] = [
    "CHOWN",
    "DAC_OVERRIDE",
    "FSETID",
    "FOWNER",
    "MKNOD",
    "NET_RAW",
    "SETGID",
    "SETUID",
    "SETFCAP",
    "SETPCAP",
    "NET_BIND_SERVICE",
    "SYS_CHROOT",
    "KILL",
    "AUDIT_WRITE",
];

/// A set of capability names from [`ALL`].
pub type Capabilities = BTreeSet<&'static str>;

/// Returns a container's capabilities. `cap_drop: ALL` leaves only those that are added, and
/// `cap_add: ALL` grants all except those dropped by name.
///
/// # Errors
/// Fails on an unknown capability name.
pub fn of(spec: &ContainerSpec) -> Result<Capabilities, SpecError> {
    if spec.isolation.privileged {
        // As in Docker, `cap_drop` is ignored for privileged containers.
        return Ok(ALL.into_iter().collect());
    }
    let (add_all, added) = parse_names(&spec.cap_add)?;
    let (drop_all, dropped) = parse_names(&spec.cap_drop)?;
    let base: Capabilities = match (add_all, drop_all) {
        (true, _) => ALL.into_iter().collect(),
        (false, true) => Capabilities::new(),
        (false, false) => DEFAULT.into_iter().collect(),
    };
    Ok(base.difference(&dropped).chain(&added).copied().collect())
}

/// Returns the kernel's bit mask for a set.
#[must_use]
pub fn bits(capabilities: &Capabilities) -> u64 {
    let numbers = ALL.iter().enumerate().filter(|(_, name)| capabilities.contains(*name));
    numbers.fold(0, |bits, (number, _)| bits | 1 << number)
}

fn parse_names(names: &[String]) -> Result<(bool, Capabilities), SpecError> {
    let mut all = false;
    let mut found = Capabilities::new();
    for name in names {
        let upper = name.to_ascii_uppercase();
        let plain = upper.strip_prefix("CAP_").unwrap_or(&upper);
        match ALL.iter().find(|known| **known == plain) {
            Some(known) => {
                found.insert(known);
            }
            None if plain == "ALL" => all = true,
            None => return Err(SpecError(Cause::Other, format!("unknown capability `{name}`"))),
        }
    }
    Ok((all, found))
}
