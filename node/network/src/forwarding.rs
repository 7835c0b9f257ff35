//! Tracks whether IP forwarding was enabled before the host joined the cluster. If it was, the host
//! keeps forwarding all traffic.
//!
//! The overlay needs IP forwarding, which is a host-wide setting that would turn the host into a
//! router between all its networks. If forwarding was disabled, the rules therefore forward only
//! container traffic (`rules/base.rs`), and it is disabled again when the host leaves the cluster.
//!
//! A file records that the daemon enabled forwarding. It is valid only for the current boot,
//! because a reboot restores the administrator's setting.

use std::fs;
use std::path::{Path, PathBuf};

use crate::{NetworkError, firewall, sysctl};

/// Records whether this daemon enabled IP forwarding.
#[derive(Debug, Default)]
pub(crate) struct Forwarding {
    file: PathBuf,
    is_ours: bool,
}

impl Forwarding {
    pub(crate) fn in_dir(dir: &Path) -> Self {
        Self { file: dir.join("forwarding"), is_ours: false }
    }

    /// Returns whether the host forwards traffic that is neither from nor to a container.
    pub(crate) fn is_router(&self) -> bool {
        !self.is_ours
    }

    /// Reads the forwarding setting. It must be called before the rules are generated and
    /// forwarding is enabled. Returns whether the result of `is_router` changed.
    pub(crate) fn refresh(&mut self) -> Result<bool, NetworkError> {
        let is_on = sysctl::is_forwarding();
        if !is_on {
            if !self.was_enabled_by_us() {
                let before = if sysctl::accepts_redirects() { "1" } else { "0" };
                fs::write(self.redirects_file(), before).map_err(NetworkError::file("saving the value of accept_redirects"))?;
            }
            fs::write(&self.file, boot_id()).map_err(NetworkError::file("recording that IP forwarding was disabled"))?;
        }
        let is_ours = !is_on || self.was_enabled_by_us();
        Ok(std::mem::replace(&mut self.is_ours, is_ours) != is_ours)
    }

    /// Disables forwarding again after the host has left the cluster, unless Docker or another
    /// daemon on this host relies on it.
    pub(crate) async fn restore(&mut self) {
        if self.was_enabled_by_us() && !sysctl::has_overlay() {
            if sysctl::has_docker() {
                tracing::info!("leaving IP forwarding enabled because Docker was started after the cluster and relies on it");
                if let Err(error) = firewall::hand_forwarding_to_docker().await {
                    tracing::warn!(%error, "this host now forwards traffic for other hosts; to prevent that, run: iptables -P FORWARD DROP");
                }
            } else {
                tracing::info!("disabling IP forwarding, as it was before this host joined the cluster");
                sysctl::stop_forwarding(!fs::read_to_string(self.redirects_file()).is_ok_and(|before| before == "0"));
            }
        }
        let _ = fs::remove_file(&self.file);
        let _ = fs::remove_file(self.redirects_file());
        self.is_ours = false;
    }

    /// Returns whether this daemon has enabled forwarding since the host booted.
    fn was_enabled_by_us(&self) -> bool {
        fs::read_to_string(&self.file).is_ok_and(|written| written == boot_id())
    }

    fn redirects_file(&self) -> PathBuf {
        self.file.with_file_name("accept_redirects")
    }
}

/// Returns the kernel's boot ID.
pub(crate) fn boot_id() -> String {
    fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default()
}
