//! Loads the default AppArmor profile into the kernel.

use std::fs;
use std::io::{self, Write as _};

use cluster_types::confinement::{DEFAULT_PROFILE, UNCONFINED};

use super::Support;

const PROFILE: &str = include_str!("default.apparmor");
const LOADED_PROFILES: &str = "/sys/kernel/security/apparmor/profiles";

pub(super) fn is_active() -> bool {
    fs::read("/sys/module/apparmor/parameters/enabled").is_ok_and(|flag| flag.starts_with(b"Y"))
}

/// Loads the profile once for each daemon, which may have a newer one than its predecessor, and again
/// whenever another program has unloaded it.
pub(super) fn set_up(has_loaded: &mut bool) -> Support<Vec<String>> {
    if !is_active() {
        return Support::Inactive;
    }
    let mut loaded = || {
        let profiles = loaded_profiles()?;
        let has_default = profiles.iter().any(|name| name == DEFAULT_PROFILE);
        if *has_loaded && has_default {
            return Ok(profiles);
        }
        match load() {
            Ok(()) => *has_loaded = true,
            Err(reason) if !has_default => return Err(reason),
            Err(reason) => tracing::warn!(reason, "failed to replace the AppArmor profile; containers get the one that is loaded"),
        }
        loaded_profiles()
    };
    loaded().map_or_else(Support::Unusable, Support::Ready)
}

fn loaded_profiles() -> Result<Vec<String>, String> {
    let list = fs::read_to_string(LOADED_PROFILES).map_err(|error| format!("cannot read {LOADED_PROFILES}: {error}"))?;
    Ok(list.lines().filter_map(without_mode).map(str::to_owned).collect())
}

/// Returns the name from the kernel's `NAME (MODE)`.
fn without_mode(line: &str) -> Option<&str> {
    line.rsplit_once(' ').map(|(name, _)| name)
}

fn load() -> Result<(), String> {
    let own = fs::read_to_string("/proc/self/attr/apparmor/current").unwrap_or_default();
    let daemon = without_mode(&own).unwrap_or(UNCONFINED);
    // The profile fits into a pipe's buffer.
    let input = io::pipe().and_then(|(reader, mut writer)| writer.write_all(profile(daemon).as_bytes()).map(|()| reader));
    super::run("apparmor_parser", &["--replace", "--skip-cache", "--quiet"], input.map_err(|error| error.to_string())?)
}

/// Returns the profile for a daemon that runs in the profile `daemon`.
fn profile(daemon: &str) -> String {
    PROFILE.replace("@NAME@", DEFAULT_PROFILE).replace("@DAEMON@", daemon)
}
