//! Checks that this host can run containers, before anything is started. The error names what is
//! missing and how to fix it.

use cluster_async::compile_once;

use crate::error::DaemonError;

/// Checks the requirements of the runtime and of the network.
///
/// # Errors
/// The first requirement that is not met.
#[compile_once]
pub async fn check() -> Result<(), DaemonError> {
    check_runtime()?;
    cluster_network::requirements::check().await.map_err(|lack| DaemonError::MissingRequirement { what: lack.what, fix: lack.fix })
}

/// Checks only the requirements that do not need `nft` to be installed.
pub fn check_runtime() -> Result<(), DaemonError> {
    if !rustix::process::geteuid().is_root() {
        return Err(DaemonError::MissingRequirement { what: "root privileges for the daemon".to_owned(), fix: "sudo cluster daemon" });
    }
    cluster_runtime::requirements::check().map_err(|missing| DaemonError::MissingRequirement { what: missing.what, fix: missing.fix })
}
