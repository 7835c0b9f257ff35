//! Computes a container's cgroup limits, ulimits and sysctls.

use std::collections::BTreeMap;

use cluster_types::limits::{DEFAULT_PIDS, MAX_PIDS};
use cluster_types::linux::ULIMITS;
use cluster_types::{Cause, HostNamespace, Limits, NetworkMode, TaskSpec, Ulimit};

use super::SpecError;
use crate::StandaloneOptions;

/// The CFS period in microseconds, the default of both Docker and the kernel.
const DEFAULT_CPU_PERIOD: u64 = 100_000;

/// The smallest CPU quota that the kernel accepts, in microseconds.
const MIN_CPU_QUOTA: u64 = 1_000;

/// Returns the memory+swap limit. As for a Swarm service, no swap is allowed unless it is
/// requested.
pub(crate) fn memory_and_swap(limits: &Limits, more: &StandaloneOptions) -> i64 {
    if more.memory_and_swap == 0 { i64::try_from(limits.memory).unwrap_or(i64::MAX) } else { more.memory_and_swap }
}

/// Returns the period of the CPU quota in microseconds.
pub(crate) fn cpu_period(more: &StandaloneOptions) -> u64 {
    if more.cgroup.cpu_period == 0 { DEFAULT_CPU_PERIOD } else { more.cgroup.cpu_period }
}

/// Returns the CPU quota in microseconds per period.
pub(crate) fn cpu_quota(limits: &Limits, more: &StandaloneOptions) -> Option<u64> {
    // A limit that was given as a quota may have been rounded down. Adding one restores the quota.
    let quota = limits.nano_cpus.saturating_add(1).saturating_mul(cpu_period(more)) / 1_000_000_000;
    (limits.nano_cpus > 0).then_some(quota.max(MIN_CPU_QUOTA))
}

/// Returns the PID limit. A default applies if the spec has none, so that a container cannot
/// exhaust the host's PIDs.
pub(crate) fn max_processes(limits: &Limits) -> Option<u64> {
    Some(if limits.pids == 0 { DEFAULT_PIDS } else { limits.pids }).filter(|most| *most < MAX_PIDS)
}

/// Validates ulimits. The names are those of `setrlimit(2)`, in lowercase and without `RLIMIT_`.
pub(super) fn rlimits(ulimits: &[Ulimit]) -> Result<Vec<Ulimit>, SpecError> {
    for limit in ulimits {
        if !ULIMITS.contains(&limit.name.as_str()) {
            return Err(SpecError(Cause::Other, format!("unknown ulimit `{}`", limit.name)));
        }
        if limit.soft > limit.hard {
            return Err(SpecError(
                Cause::Other,
                format!("ulimit {}: the soft limit {} is above the hard limit {}", limit.name, limit.soft, limit.hard),
            ));
        }
    }
    Ok(ulimits.to_vec())
}

/// Returns the sysctls that Docker sets in a container's own network namespace, unless the spec
/// sets them. They allow non-root users to listen on low ports and to ping.
pub(super) fn default_sysctls(spec: &TaskSpec) -> BTreeMap<String, String> {
    let has_own_network = matches!(spec.network, NetworkMode::Default | NetworkMode::None);
    let defaults = [("net.ipv4.ip_unprivileged_port_start", "0"), ("net.ipv4.ping_group_range", "0 2147483647")];
    let applied = defaults.into_iter().filter(|(name, _)| has_own_network && !spec.container.sysctls.contains_key(*name));
    applied.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
}

/// Validates sysctls. Only those that belong to one of the container's own namespaces are allowed.
pub(super) fn sysctls(spec: &TaskSpec) -> Result<BTreeMap<String, String>, SpecError> {
    let ipc = ["kernel.msgmax", "kernel.msgmnb", "kernel.msgmni", "kernel.sem", "kernel.shmall", "kernel.shmmax", "kernel.shmmni"];
    let allowed = |name: &str| {
        let network = name.starts_with("net.") && spec.network != NetworkMode::Host;
        let plain = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte)) && !name.contains("..");
        let memory = ipc.contains(&name) || name == "kernel.shm_rmid_forced" || name.starts_with("fs.mqueue.");
        plain && (network || memory && !spec.container.isolation.shares_namespace(HostNamespace::Ipc))
    };
    for name in spec.container.sysctls.keys() {
        if !allowed(name) {
            return Err(SpecError(
                Cause::Other,
                format!("sysctl `{name}` cannot be set: it does not belong to one of the container's own namespaces"),
            ));
        }
    }
    Ok(spec.container.sysctls.clone())
}
