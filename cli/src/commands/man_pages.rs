//! `cluster man-pages`: writes the help of every command as a man page, for packages.

use std::path::PathBuf;

use clap::{Args, Command, CommandFactory as _};
use cluster_client::Failure;

use crate::arguments::Arguments;

/// Arguments of `cluster man-pages`.
#[derive(Debug, Args)]
pub(crate) struct ManPages {
    /// Existing directory to write the pages to
    directory: PathBuf,
}

impl ManPages {
    /// Writes the pages.
    pub(crate) fn run(self) -> Result<(), Failure> {
        let mut command = Arguments::command().disable_help_subcommand(true);
        command.build();
        clap_mangen::generate_to(with_usage(command), &self.directory).map_err(|error| {
            Failure::new("E0902", format!("cannot write to {}: {error}", self.directory.display())).fix("pass a writable directory")
        })
    }
}

/// Gives each page the synopsis of `--help`. The default one omits the values of options.
fn with_usage(mut command: Command) -> Command {
    let usage = command.render_usage().to_string();
    command.override_usage(usage.trim_start_matches("Usage: ").to_owned()).mut_subcommands(with_usage)
}
