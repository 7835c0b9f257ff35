//! The commands that depend on the node crates: the daemon, its helper processes, and the
//! installation steps that run on the target host. A build without the `daemon` feature uses
//! `client_only.rs` in place of this module.

mod daemon;
mod setup;

use std::io;
use std::path::Path;
use std::process::ExitCode;

use clap::Subcommand;
use cluster_client::Failure;
use cluster_daemon::router;
use cluster_install::UpgradeSupervisor;
use cluster_membership::{IdentityStore, Keyring};

use crate::{print, runtime};

/// The hidden subcommand with which the runtime starts this binary as the parent process of its
/// containers.
const SHIM_COMMAND: &str = "shim";

/// The subcommands that run on a node's host.
#[derive(Debug, Subcommand)]
pub(crate) enum HostCommand {
    /// Run the node daemon
    Daemon(Box<daemon::Daemon>),
    /// Supervise an upgrade on this host (started by the daemon)
    #[command(hide = true)]
    Successor(UpgradeSupervisor),
    /// Stop the daemon and its containers, keeping their files (run when the package is removed)
    #[command(hide = true)]
    Halt,
    /// Stop all containers if the host is shutting down (run by systemd)
    #[command(hide = true)]
    StopContainers {
        /// Data directory of the daemon
        data_dir: std::path::PathBuf,
    },
    /// Run the remote side of `init`, `node add` and `uninstall`
    #[command(hide = true)]
    Setup,
}

impl HostCommand {
    pub(crate) fn run(self) -> Result<(), Failure> {
        match self {
            Self::Daemon(daemon) => daemon.run(),
            Self::Successor(successor) => runtime()?.block_on(successor.run()),
            Self::Halt => runtime()?.block_on(cluster_install::halt()),
            Self::StopContainers { data_dir } => runtime()?.block_on(cluster_install::stop_containers(data_dir)),
            Self::Setup => runtime()?.block_on(setup::run()),
        }
    }
}

/// Runs the shim, the router, WireGuard or a backup process if this process was started as one, and
/// returns its exit code. The shim forks, so this must be called before any thread is spawned.
pub(crate) fn run_helper_process() -> Option<ExitCode> {
    let command = std::env::args_os().nth(1)?;
    if command == SHIM_COMMAND {
        cluster_runtime::shim::shim_main();
    }
    #[cfg(feature = "node")]
    if let Some(code) = cluster_backup::run_helper(&command) {
        return Some(code);
    }
    if command == cluster_daemon::wireguard::SUBCOMMAND {
        return Some(cluster_daemon::wireguard::main());
    }
    let result = (command == router::SUBCOMMAND).then(|| router::main(cluster_runtime::allocator::trim))?;
    Some(result.map_or_else(|error| crate::report_failure(&error.into()), |()| ExitCode::SUCCESS))
}

/// Uninstalls `cluster` from this host.
pub(crate) async fn uninstall(force: bool) -> Result<(), Failure> {
    cluster_install::uninstall(force, &|line| print::status(&line.text(""))).await
}

/// Returns this host's place in its cluster.
pub(crate) async fn describe() -> Option<cluster_client::setup::HostState> {
    cluster_install::describe().await.ok()
}

/// Returns the certificate, the key and the root certificate of the node with this data directory,
/// or `None` if it is not in a cluster.
pub(crate) fn load_identity(data_dir: &Path) -> io::Result<Option<[String; 3]>> {
    let stored = IdentityStore::new(data_dir, &Keyring::open(data_dir)?).load()?;
    Ok(stored.map(|stored| [stored.certificate, stored.key, stored.root]))
}
