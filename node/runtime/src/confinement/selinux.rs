//! Finds the SELinux domain for containers. That of the distribution is used if the policy lets the
//! daemon enter it, as on RHEL and Fedora. Otherwise the daemon installs a module of its own.

use std::fs::{self, File};
use std::io::{self, Read as _, Write as _};
use std::path::Path;
use std::process::Stdio;

use super::Support;

const SELINUX_FS: &str = "/sys/fs/selinux";
const MODULE: &str = include_str!("cluster.cil");
/// A context that is valid only with the current version of the module.
const MODULE_MARKER: &str = "system_u:object_r:cluster_module_1_t:s0";
/// The file from which the module is installed. It determines the module's name.
const MODULE_FILE: &str = "/etc/selinux/cluster.cil";
const OWN_TYPES: [&str; 3] = ["cluster_container_t", "cluster_container_file_t", "cluster_container_ro_file_t"];
const DISTRIBUTION_TYPES: [&str; 3] = ["container_t", "container_file_t", "container_ro_file_t"];

/// What the host's policy has for containers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Policy {
    /// The type of a container's processes.
    pub process_type: &'static str,
    /// The type of its files.
    pub file_type: &'static str,
    /// The type of image layers.
    pub layer_type: &'static str,
    /// Whether the policy is enforced, instead of only logging what it would deny.
    pub is_enforcing: bool,
}

pub(super) fn is_active() -> bool {
    Path::new(SELINUX_FS).join("class/process").exists()
}

/// Returns the policy, after installing the module if that is necessary and has not failed before.
pub(super) fn set_up(module_error: &mut Option<String>) -> Support<Policy> {
    if !is_active() {
        return Support::Inactive;
    }
    let is_usable = |[process_type, ..]: [&str; 3]| may_enter(&format!("system_u:system_r:{process_type}:s0:c1,c2"));
    // A host that has the module keeps using it, because its volumes have the module's label.
    let types = if !is_usable(OWN_TYPES) && is_usable(DISTRIBUTION_TYPES) { DISTRIBUTION_TYPES } else { OWN_TYPES };
    if types == OWN_TYPES && !is_valid(MODULE_MARKER) && module_error.is_none() {
        tracing::info!("installing the SELinux module for containers, which can take a minute");
        *module_error = install().err();
    }
    if is_usable(types) {
        let [process_type, file_type, layer_type] = types;
        let is_enforcing = fs::read(Path::new(SELINUX_FS).join("enforce")).is_ok_and(|flag| flag.starts_with(b"1"));
        return Support::Ready(Policy { process_type, file_type, layer_type, is_enforcing });
    }
    let refusal = || format!("the policy does not let the daemon, which runs as {}, start containers", own_context());
    Support::Unusable(module_error.clone().unwrap_or_else(refusal))
}

fn install() -> Result<(), String> {
    fs::write(MODULE_FILE, MODULE).map_err(|error| format!("cannot write {MODULE_FILE}: {error}"))?;
    let installed = super::run("semodule", &["--install", MODULE_FILE], Stdio::null());
    // The policy store has its own copy.
    let _ = fs::remove_file(MODULE_FILE);
    installed
}

fn own_context() -> String {
    fs::read_to_string("/proc/self/attr/current").unwrap_or_default().trim_end_matches(['\0', '\n']).to_owned()
}

/// Returns whether the policy knows a context.
pub(super) fn is_valid(context: &str) -> bool {
    ask("context", context).is_ok()
}

/// Returns whether the policy lets this process change to a context.
pub(super) fn may_enter(context: &str) -> bool {
    let number = |name: &str| fs::read_to_string(Path::new(SELINUX_FS).join("class/process").join(name)).ok()?.trim().parse::<u32>().ok();
    let decide = || {
        let (class, permission) = (number("index")?, 1_u32.checked_shl(number("perms/dyntransition")?.checked_sub(1)?)?);
        let decision = ask("access", &format!("{} {context} {class} {permission:x}", own_context())).ok()?;
        Some(u32::from_str_radix(decision.split(' ').next()?, 16).ok()? & permission != 0)
    };
    decide().unwrap_or_default()
}

/// Writes a question to one of the kernel's transaction files, and reads the answer.
fn ask(file: &str, question: &str) -> io::Result<String> {
    let (mut file, mut answer) = (File::options().read(true).write(true).open(Path::new(SELINUX_FS).join(file))?, String::new());
    file.write_all(question.as_bytes())?;
    file.read_to_string(&mut answer).map(|_| answer)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_module_declares_the_types_that_the_daemon_asks_for() {
        for name in MODULE_MARKER.split(':').nth(2).into_iter().chain(OWN_TYPES) {
            assert!(MODULE.contains(&format!("(type {name})")), "{name}");
        }
    }
}
