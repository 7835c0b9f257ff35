//! Confines containers with AppArmor or SELinux, whichever the host has.
//!
//! The agent finds out what the host supports and records a container's [`Confinement`] when it
//! prepares the container. The shim applies that record to every process of the container.

mod apparmor;
pub(crate) mod choice;
pub(crate) mod relabel;
mod selinux;

use std::io;
use std::process::{Command, Stdio};
use std::sync::{Mutex, PoisonError};

use serde::{Deserialize, Serialize};

pub use self::selinux::Policy;

/// The profile and the label of a container.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Confinement {
    /// The AppArmor profile.
    pub profile: Option<String>,
    /// The SELinux contexts.
    pub label: Option<Label>,
}

/// The SELinux contexts of a container.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Label {
    /// The context of its processes.
    pub process: String,
    /// The context of the files that are private to it.
    pub file: String,
    /// The context of the files that all containers may use.
    pub shared_file: String,
    /// The context of image layers, which containers may only read.
    pub layer: String,
}

/// The state of a security module on this host.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Support<T> {
    /// The kernel does not use the module.
    Inactive,
    /// Containers are confined.
    Ready(T),
    /// The module is active, but containers cannot be confined for this reason.
    Unusable(String),
}

/// What this host can confine containers with.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HostSupport {
    /// AppArmor, with the names of the profiles that are loaded.
    pub apparmor: Support<Vec<String>>,
    /// SELinux.
    pub selinux: Support<Policy>,
}

/// What this process has done to set up the modules.
struct Setup {
    has_loaded_profile: bool,
    /// Why the SELinux module could not be installed. An attempt takes too long to repeat it for each container.
    module_error: Option<String>,
}

static SETUP: Mutex<Setup> = Mutex::new(Setup { has_loaded_profile: false, module_error: None });

/// Returns whether AppArmor and whether SELinux is active.
#[must_use]
pub fn active_modules() -> (bool, bool) {
    (apparmor::is_active(), selinux::is_active())
}

/// Returns what the host supports, after loading the default profile or the SELinux module if it is
/// missing. With `retries`, an installation that has failed is tried again.
pub async fn host_support(retries: bool) -> HostSupport {
    if active_modules() == (false, false) {
        return HostSupport { apparmor: Support::Inactive, selinux: Support::Inactive };
    }
    let detected = cluster_async::spawn_blocking(move || {
        let setup = &mut *SETUP.lock().unwrap_or_else(PoisonError::into_inner);
        setup.module_error.take_if(|_| retries);
        HostSupport { apparmor: apparmor::set_up(&mut setup.has_loaded_profile), selinux: selinux::set_up(&mut setup.module_error) }
    });
    detected.await.unwrap_or_else(|error| HostSupport {
        apparmor: Support::Unusable(error.to_string()),
        selinux: Support::Unusable(error.to_string()),
    })
}

/// Runs one of the host's programs for a security module.
fn run(program: &str, arguments: &[&str], input: impl Into<Stdio>) -> Result<(), String> {
    let path = format!("{}:/usr/sbin:/sbin", std::env::var("PATH").unwrap_or_else(|_| "/usr/bin".to_owned()));
    match Command::new(program).args(arguments).env("PATH", path).stdin(input).output() {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Err(format!("the program {program} is not installed")),
        Err(error) => Err(format!("cannot run {program}: {error}")),
        Ok(output) if output.status.success() => Ok(()),
        Ok(output) => Err(format!("{program} failed ({}): {:.500}", output.status, String::from_utf8_lossy(&output.stderr).trim())),
    }
}
