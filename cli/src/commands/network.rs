//! `cluster network`: manages overlay networks.

mod create;
mod inspect;
mod ls;
mod rm;

use clap::Subcommand;
use cluster_client::{Client, Failure};

/// Subcommands of `cluster network`.
#[derive(Debug, Subcommand)]
pub(crate) enum Network {
    /// Create a network
    Create(create::Create),
    /// List networks
    #[command(visible_alias = "list")]
    Ls(ls::Ls),
    /// Show detailed information about networks
    Inspect(inspect::Inspect),
    /// Remove networks
    #[command(visible_alias = "remove")]
    Rm(rm::Rm),
}

impl Network {
    /// Returns an error if an unsupported flag was given. Does not contact the daemon.
    pub(crate) fn check(&self) -> Result<(), Failure> {
        match self {
            Self::Create(create) => create.check(),
            Self::Ls(_) | Self::Inspect(_) | Self::Rm(_) => Ok(()),
        }
    }

    /// Runs the subcommand.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        match self {
            Self::Create(create) => create.run(client).await,
            Self::Ls(ls) => ls.run(client).await,
            Self::Inspect(inspect) => inspect.run(client).await,
            Self::Rm(rm) => rm.run(client).await,
        }
    }
}
