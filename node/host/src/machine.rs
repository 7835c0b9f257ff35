//! Information about the host: its name, platform, capacity and boot ID. Values are read from the
//! kernel on every call.

use std::fmt::Display;
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::time::Duration;
use std::{fs, io};

use cluster_async::compile_once;
use cluster_types::{FormatVersion, GenericPools, NodeDescription, Platform, Reservation};
use tokio::process::Command;

/// The timeout for querying the system state from systemd.
const SYSTEMCTL_TIMEOUT: Duration = Duration::from_secs(30);

/// Returns the node description that the agent reports to the managers, without the parts that come
/// from the configuration. Other nodes send their containers' traffic to `data_address`.
#[must_use]
pub fn describe(data_address: Option<Ipv4Addr>) -> NodeDescription {
    NodeDescription {
        hostname: hostname(),
        platform: Platform { os: std::env::consts::OS.to_owned(), arch: std::env::consts::ARCH.to_owned() },
        capacity: Reservation { nano_cpus: cpus() * 1_000_000_000, memory: memory() },
        version: env!("CARGO_PKG_VERSION").to_owned(),
        data_address,
        generic: GenericPools::new(),
        registry: None,
        format: FormatVersion::CURRENT,
        standalone: Default::default(),
    }
}

/// Returns the host name.
#[must_use]
pub fn hostname() -> String {
    nix::unistd::gethostname().ok().and_then(|name| name.into_string().ok()).unwrap_or_else(|| "localhost".to_owned())
}

/// Returns the kernel's boot ID, which changes on every boot.
#[must_use]
pub fn boot_id() -> String {
    fs::read_to_string("/proc/sys/kernel/random/boot_id").map(|id| id.trim().to_owned()).unwrap_or_default()
}

/// Returns whether systemd reports that the host is shutting down or rebooting. Always false
/// without systemd.
#[compile_once]
pub async fn is_shutting_down() -> bool {
    let asked = Command::new("systemctl").arg("is-system-running").kill_on_drop(true).output();
    tokio::time::timeout(SYSTEMCTL_TIMEOUT, asked)
        .await
        .is_ok_and(|answer| answer.is_ok_and(|answer| answer.stdout.trim_ascii() == b"stopping"))
}

/// Returns the path that a process was started from, even if an upgrade has replaced that file.
///
/// # Errors
/// The process does not exist, or belongs to another user.
pub fn executable(process: impl Display) -> io::Result<PathBuf> {
    Ok(fs::read_link(format!("/proc/{process}/exe"))?.to_string_lossy().trim_end_matches(" (deleted)").into())
}

/// Returns whether a process belongs to the systemd unit `cluster.service`.
#[must_use]
pub fn is_in_service(process: impl Display) -> bool {
    fs::read_to_string(format!("/proc/{process}/cgroup")).is_ok_and(|cgroups| cgroups.contains("/cluster.service"))
}

fn cpus() -> u64 {
    std::thread::available_parallelism().map_or(1, |cpus| u64::try_from(cpus.get()).unwrap_or(1))
}

/// Returns the total memory in bytes, or zero if it cannot be read.
fn memory() -> u64 {
    let text = fs::read_to_string("/proc/meminfo").unwrap_or_default();
    let total = text.lines().find_map(|line| line.strip_prefix("MemTotal:"));
    total.and_then(|rest| rest.trim().strip_suffix("kB")?.trim().parse::<u64>().ok()).map_or(0, |kib| kib * 1024)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_machine_has_a_hostname_cpus_and_memory() {
        let machine = describe(None);
        assert!(!machine.hostname.is_empty() && machine.capacity.nano_cpus > 0 && machine.capacity.memory > 0);
        assert_eq!(machine.platform.os, "linux");
        assert!(!boot_id().is_empty());
    }
}
