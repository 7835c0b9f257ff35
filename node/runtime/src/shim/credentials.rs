//! Applies a process's user, limits, capabilities and seccomp filter. These are the last steps
//! before a container's command or an exec command runs.
//!
//! Without `no_new_privs`, loading a seccomp filter requires privileges. The order is therefore:
//! limits, bounding set, groups, filter, user, capabilities. With `no_new_privs`, the filter is
//! loaded last.

use std::io;

use nix::sys::resource::{Resource, setrlimit};
use nix::unistd::{Gid, Uid, setgroups, setresgid, setresuid};
use rustix::io::Errno;
use rustix::thread::{CapabilitySet, CapabilitySets};

use crate::seccomp;
use crate::spec::{Process, capabilities};

/// Applies the settings to the calling process. This is irreversible.
pub(super) fn apply(process: &Process) -> io::Result<()> {
    let filter = || if process.is_filtered { seccomp::load(&process.capabilities) } else { Ok(()) };
    for limit in &process.limits {
        let set = resource(&limit.name).map_or(Ok(()), |resource| setrlimit(resource, limit.soft, limit.hard));
        set.map_err(|error| io::Error::other(format!("ulimit {}: {error}", limit.name)))?;
    }
    let bounding = CapabilitySet::from_bits_retain(capabilities::bits(&process.capabilities));
    restrict_bounding_set(bounding)?;
    setgroups(&process.groups.iter().copied().map(Gid::from_raw).collect::<Vec<_>>())?;
    let (uid, gid) = (Uid::from_raw(process.uid), Gid::from_raw(process.gid));
    setresgid(gid, gid, gid)?;
    if !process.no_new_privileges {
        filter()?;
    }
    setresuid(uid, uid, uid)?;
    set_effective_capabilities(if uid.is_root() { bounding } else { CapabilitySet::empty() })?;
    // Change directory as the final user, who may have less access than root. The directory must be
    // inside the container's root (CVE-2024-21626).
    nix::unistd::chdir(process.dir.as_str())?;
    if !nix::unistd::getcwd()?.is_absolute() {
        return Err(io::Error::other("the working directory is outside the container"));
    }
    if process.no_new_privileges {
        rustix::thread::set_no_new_privs(true)?;
        filter()?;
    }
    Ok(())
}

/// Permanently drops every capability except `kept` from the bounding set, including any that newer
/// kernels add.
fn restrict_bounding_set(kept: CapabilitySet) -> io::Result<()> {
    for one in (0..64).map(|number| CapabilitySet::from_bits_retain(1 << number)).filter(|one| !kept.contains(*one)) {
        match rustix::thread::remove_capability_from_bounding_set(one) {
            Err(Errno::INVAL) => break,
            other => other?,
        }
    }
    Ok(())
}

/// Sets the effective and permitted sets. The inheritable and ambient sets are always empty
/// (CVE-2022-24769).
fn set_effective_capabilities(wanted: CapabilitySet) -> io::Result<()> {
    // Capabilities that the daemon itself lacks cannot be granted.
    let held = wanted & rustix::thread::capabilities(None)?.permitted;
    rustix::thread::clear_ambient_capability_set()?;
    Ok(rustix::thread::set_capabilities(None, CapabilitySets { effective: held, permitted: held, inheritable: CapabilitySet::empty() })?)
}

/// Maps a ulimit name to its resource.
fn resource(name: &str) -> Option<Resource> {
    Some(match name {
        "as" => Resource::RLIMIT_AS,
        "core" => Resource::RLIMIT_CORE,
        "cpu" => Resource::RLIMIT_CPU,
        "data" => Resource::RLIMIT_DATA,
        "fsize" => Resource::RLIMIT_FSIZE,
        "locks" => Resource::RLIMIT_LOCKS,
        "memlock" => Resource::RLIMIT_MEMLOCK,
        "msgqueue" => Resource::RLIMIT_MSGQUEUE,
        "nice" => Resource::RLIMIT_NICE,
        "nofile" => Resource::RLIMIT_NOFILE,
        "nproc" => Resource::RLIMIT_NPROC,
        "rss" => Resource::RLIMIT_RSS,
        "rtprio" => Resource::RLIMIT_RTPRIO,
        "rttime" => Resource::RLIMIT_RTTIME,
        "sigpending" => Resource::RLIMIT_SIGPENDING,
        "stack" => Resource::RLIMIT_STACK,
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use cluster_types::linux::ULIMITS;

    use super::*;

    #[test]
    fn every_ulimit_name_maps_to_a_resource_number() {
        assert!(ULIMITS.iter().all(|name| resource(name).is_some()));
    }
}
