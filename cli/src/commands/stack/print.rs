//! `cluster config` without a subcommand: prints the resolved Compose file.

use clap::{Args, ValueEnum};
use cluster_client::Failure;

use super::files::ComposeFiles;
use crate::print;

/// Arguments of `cluster config` without a subcommand.
#[derive(Debug, Default, Args)]
pub(crate) struct Print {
    #[command(flatten)]
    files: ComposeFiles,
    /// Output format
    #[arg(long, value_name = "FORMAT", default_value = "yaml", hide_default_value = true)]
    format: Format,
}

/// The output format of a Compose project.
#[derive(Debug, Clone, Copy, Default, ValueEnum)]
enum Format {
    /// Compose file syntax
    #[default]
    Yaml,
    /// JSON, as printed by `docker compose config --format json`
    Json,
}

impl Print {
    /// Creates the command for the given files, with the default format.
    pub(crate) fn new(files: ComposeFiles) -> Self {
        Self { files, ..Self::default() }
    }

    /// Merges the files and prints the result in canonical form.
    pub(crate) fn run(self) -> Result<(), Failure> {
        let project = self.files.load()?.project;
        match self.format {
            Format::Yaml => print::data(&project.to_yaml()),
            Format::Json => print::data(&format!("{:#}\n", project.to_json())),
        }
    }
}
