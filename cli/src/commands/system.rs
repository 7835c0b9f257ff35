//! `cluster system`: reports the disk usage of the nodes.

mod df;

use clap::Subcommand;
use cluster_client::{Client, Failure};

/// Subcommands of `cluster system`.
#[derive(Debug, Subcommand)]
pub(crate) enum System {
    /// Show the disk space used by images, containers, volumes and the build cache
    Df(df::Df),
}

impl System {
    /// Runs the subcommand.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        match self {
            Self::Df(df) => df.run(client).await,
        }
    }
}
