//! `cluster man-pages`: writes the help of every command as a man page, for packages.

use std::path::PathBuf;

use clap::{Args, CommandFactory as _};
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
        clap_mangen::generate_to(Arguments::command(), &self.directory).map_err(|error| {
            Failure::new("E0902", format!("cannot write to {}: {error}", self.directory.display())).fix("pass a writable directory")
        })
    }
}
