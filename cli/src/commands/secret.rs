//! `cluster secret`: manages secrets, which only the containers that mount them can read.

use clap::Subcommand;
use cluster_client::{self as client, Client, Failure};

use super::versioned_file::{create::Create, inspect::Inspect, ls::Ls, rm::Rm, update::Update};

/// Subcommands of `cluster secret`.
#[derive(Debug, Subcommand)]
pub(crate) enum Secret {
    /// Create a secret from a file or standard input
    #[command(after_help = "\
Examples:
  # Create a secret from a file
  cluster secret create tls-key server.key

  # Generate a random password
  openssl rand -hex 24 | cluster secret create db-password -")]
    Create(Create),
    /// Create a new version and roll it out to the services that use it
    #[command(after_help = "\
Examples:
  # Rotate a secret and update the services that use it
  cluster secret update tls-key new-server.key")]
    Update(Update),
    /// List secrets
    #[command(visible_alias = "list")]
    Ls(Ls),
    /// Show the versions of secrets and the services that use them; the content is never shown
    Inspect(Inspect),
    /// Remove secrets that are not in use
    #[command(visible_alias = "remove")]
    Rm(Rm),
}

impl Secret {
    /// Runs the subcommand.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        match self {
            Self::Create(create) => create.run::<client::Secret>(client).await,
            Self::Update(update) => update.run::<client::Secret>(client).await,
            Self::Ls(ls) => ls.run::<client::Secret>(client).await,
            Self::Inspect(inspect) => inspect.run::<client::Secret>(client).await,
            Self::Rm(rm) => rm.run::<client::Secret>(client).await,
        }
    }
}
