//! Options that give a container more access to its host than the default.
//!
//! Each option weakens isolation, so only operators may set it (`cluster-decide` enforces this),
//! and `inspect` shows it.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::{ConfinementOptions, ContainerSpec};

/// A container's exceptions to isolation from its host. By default there are none.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Isolation {
    /// Grants all capabilities and devices, and disables seccomp and path masking. Root in such a
    /// container is root on the host.
    pub privileged: bool,
    /// The host devices to expose.
    pub devices: Vec<DeviceMount>,
    /// Rules that allow additional devices, in the kernel's syntax, such as `c 189:* rmw`. The
    /// container must create the device nodes itself.
    pub device_rules: Vec<String>,
    /// The namespaces shared with the host. The network namespace is set by [`crate::NetworkMode`].
    pub shares: BTreeSet<HostNamespace>,
    /// The protections that are disabled.
    pub without: BTreeSet<Protection>,
    /// The options for AppArmor and SELinux.
    #[serde(skip_serializing_if = "ConfinementOptions::is_default")]
    pub confinement: ConfinementOptions,
}

impl Isolation {
    /// Returns whether the container is fully isolated, which is the default.
    #[must_use]
    pub fn is_default(&self) -> bool {
        *self == Self::default()
    }

    /// Returns whether the container uses the given host namespace.
    #[must_use]
    pub fn shares_namespace(&self, shared: HostNamespace) -> bool {
        self.shares.contains(&shared)
    }

    /// Returns whether the given protection is enabled.
    #[must_use]
    pub fn is_enabled(&self, guard: Protection) -> bool {
        !self.privileged && !self.without.contains(&guard)
    }
}

/// A host device that is exposed in a container.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DeviceMount {
    /// The host path of a device or of a directory of devices, or a CDI name such as
    /// `vendor.com/gpu=0`.
    pub source: String,
    /// The path in the container. Only Compose files and standalone containers can name one outside
    /// `/dev`.
    pub target: String,
    /// The permissions: any combination of `r` (read), `w` (write) and `m` (mknod).
    pub access: String,
}

/// A host namespace that a container can share.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum HostNamespace {
    /// The PID namespace. The container can see and signal all processes.
    Pid,
    /// The IPC namespace: shared memory, semaphores and message queues.
    Ipc,
    /// The UTS namespace, which holds the host name.
    Uts,
    /// The cgroup namespace. The container can see all cgroups.
    Cgroup,
}

impl HostNamespace {
    /// All namespaces.
    pub const ALL: [Self; 4] = [Self::Pid, Self::Ipc, Self::Uts, Self::Cgroup];

    /// Describes what the namespace gives access to, for use in messages.
    #[must_use]
    pub fn description(self) -> &'static str {
        match self {
            Self::Pid => "the processes of its host",
            Self::Ipc => "the shared memory of its host",
            Self::Uts => "the UTS namespace of its host",
            Self::Cgroup => "the cgroups of its host",
        }
    }
}

/// A protection that can be disabled for a container.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Protection {
    /// The seccomp system call filter.
    Seccomp,
    /// The masked and read-only paths in `/proc` and `/sys`.
    Paths,
}

impl Protection {
    /// Describes what a container can access without this protection, for use in messages.
    #[must_use]
    pub fn description(self) -> &'static str {
        match self {
            Self::Seccomp => "any system call",
            Self::Paths => "all of /proc and /sys",
        }
    }
}

/// A rule for the devices cgroup controller.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DeviceRule<'a> {
    /// The device type: `c` (character), `b` (block) or `a` (both).
    pub kind: char,
    /// The major number, or `None` to match any.
    pub major: Option<u32>,
    /// The minor number, or `None` to match any.
    pub minor: Option<u32>,
    /// The permissions: any combination of `r`, `w` and `m`.
    pub access: &'a str,
}

impl<'a> DeviceRule<'a> {
    /// Parses a rule such as `c 189:* rmw`.
    #[must_use]
    pub fn parse(text: &'a str) -> Option<Self> {
        let mut words = text.split_ascii_whitespace();
        let kind = words.next().filter(|kind| ["a", "b", "c"].contains(kind))?.chars().next()?;
        let number = |text: &str| if text == "*" { Some(None) } else { text.parse().ok().map(Some) };
        let (major, minor) = words.next()?.split_once(':')?;
        let rule =
            Self { kind, major: number(major)?, minor: number(minor)?, access: words.next().filter(|access| is_device_access(access))? };
        words.next().is_none().then_some(rule)
    }
}

/// Docker's `--security-opt`, in either of its forms: `seccomp=unconfined`, `seccomp:unconfined`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SecurityOption {
    /// Sets whether processes are prevented from gaining privileges.
    NoNewPrivileges(bool),
    /// Enables or disables a protection.
    Protection(Protection, bool),
    /// Selects an AppArmor profile.
    Profile(String),
    /// Changes the SELinux label.
    Label(String),
}

impl SecurityOption {
    /// Parses an option. Returns `None` if it is unknown or names a custom seccomp profile.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let (name, value) = text.split_once(['=', ':']).unwrap_or((text, ""));
        Some(match (name, value) {
            ("no-new-privileges", "" | "true") => Self::NoNewPrivileges(true),
            ("no-new-privileges", "false") => Self::NoNewPrivileges(false),
            ("seccomp", "unconfined") => Self::Protection(Protection::Seccomp, false),
            ("seccomp", "builtin") => Self::Protection(Protection::Seccomp, true),
            ("systempaths", "unconfined") => Self::Protection(Protection::Paths, false),
            ("apparmor", name) if !name.is_empty() => Self::Profile(name.to_owned()),
            ("label", option) if ConfinementOptions::default().set_label(option) => Self::Label(option.to_owned()),
            _ => return None,
        })
    }

    /// Applies the option to a container.
    pub fn apply(&self, container: &mut ContainerSpec) {
        let isolation = &mut container.isolation;
        match self {
            Self::NoNewPrivileges(is_on) => container.no_new_privileges = *is_on,
            Self::Protection(protection, true) => _ = isolation.without.remove(protection),
            Self::Protection(protection, false) => _ = isolation.without.insert(*protection),
            Self::Profile(name) => isolation.confinement.set_profile(name),
            Self::Label(option) => _ = isolation.confinement.set_label(option),
        }
    }
}

/// Returns whether `text` is a valid set of device permissions: one or more of `r`, `w` and `m`,
/// without repeats.
#[must_use]
pub fn is_device_access(text: &str) -> bool {
    let letters: BTreeSet<char> = text.chars().collect();
    !text.is_empty() && letters.len() == text.len() && letters.iter().all(|letter| "rwm".contains(*letter))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn security_options_accept_a_colon_or_an_equals_sign() {
        use SecurityOption::{Label, NoNewPrivileges, Profile, Protection as Of};
        for (text, option) in [
            ("no-new-privileges", Some(NoNewPrivileges(true))),
            ("no-new-privileges:false", Some(NoNewPrivileges(false))),
            ("seccomp:unconfined", Some(Of(Protection::Seccomp, false))),
            ("systempaths=unconfined", Some(Of(Protection::Paths, false))),
            ("label:disable", Some(Label("disable".into()))),
            ("apparmor:web", Some(Profile("web".into()))),
            ("label=kind:x", None),
            ("seccomp=./own.json", None),
            ("seccomp", None),
        ] {
            assert_eq!(SecurityOption::parse(text), option, "{text}");
        }
    }

    #[test]
    fn device_rules_are_parsed_in_the_kernel_format() {
        let rule = DeviceRule { kind: 'c', major: Some(189), minor: None, access: "rmw" };
        assert_eq!(DeviceRule::parse("c 189:* rmw"), Some(rule));
        assert_eq!(DeviceRule::parse("a *:* r").map(|rule| (rule.kind, rule.major, rule.minor)), Some(('a', None, None)));
        for wrong in
            ["", "c", "c 189 r", "x 1:1 r", "c 1:1", "c 1:1 x", "c 1:1 rr", "c 1:1 r w", "c -1:1 r", "c 99999999999:1 r", "cc 1:1 r"]
        {
            assert_eq!(DeviceRule::parse(wrong), None, "{wrong}");
        }
    }
}
