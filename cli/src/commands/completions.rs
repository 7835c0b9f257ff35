//! `cluster completions`: generates shell completion scripts.

use clap::{Args, CommandFactory};
use clap_complete::Shell;
use cluster_client::Failure;

use crate::arguments::Arguments;
use crate::print;

/// Arguments of `cluster completions`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  # Enable completions in the current bash session
  source <(cluster completions bash)")]
pub(crate) struct Completions {
    /// Shell to generate the script for
    #[arg(value_enum)]
    shell: Shell,
}

impl Completions {
    /// Prints the script.
    pub(crate) fn run(self) -> Result<(), Failure> {
        let mut script = Vec::new();
        clap_complete::generate(self.shell, &mut Arguments::command(), "cluster", &mut script);
        print::data(&String::from_utf8_lossy(&script))
    }
}
