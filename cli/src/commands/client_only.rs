//! Takes the place of `host.rs` in a build without the `daemon` feature, and explains what is missing.

use std::ffi::OsString;
use std::io;
use std::path::Path;
use std::process::ExitCode;

use clap::Subcommand;
use cluster_client::Failure;

/// The subcommands that a user may expect, but that need the full binary.
#[derive(Debug, Subcommand)]
pub(crate) enum HostCommand {
    /// Run the node daemon (not available in the client-only binary)
    #[command(disable_help_flag = true)]
    Daemon {
        /// Ignored
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        arguments: Vec<OsString>,
    },
}

impl HostCommand {
    pub(crate) fn run(self) -> Result<(), Failure> {
        Err(super::unavailable("run a daemon"))
    }
}

pub(crate) fn run_helper_process() -> Option<ExitCode> {
    None
}

pub(crate) async fn uninstall(_force: bool) -> Result<(), Failure> {
    Err(super::unavailable("uninstall a node from this host"))
}

pub(crate) async fn describe() -> Option<cluster_client::setup::HostState> {
    None
}

pub(crate) fn load_identity(_data_dir: &Path) -> io::Result<Option<[String; 3]>> {
    Err(io::Error::other("the client-only binary cannot read a node's certificate"))
}
