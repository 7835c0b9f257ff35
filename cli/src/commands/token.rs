//! `cluster token`: manages access tokens, with which users and automation control the cluster from
//! other hosts.

mod create;
mod ls;
mod rm;

use clap::Subcommand;
use cluster_client::{Client, Failure};

/// Subcommands of `cluster token`.
#[derive(Debug, Subcommand)]
pub(crate) enum Token {
    /// Create an access token; it is shown only once
    Create(create::Create),
    /// List access tokens
    #[command(visible_alias = "list")]
    Ls(ls::Ls),
    /// Revoke access tokens and cancel their active requests
    #[command(visible_alias = "remove")]
    Rm(rm::Rm),
}

impl Token {
    /// Runs the subcommand.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        match self {
            Self::Create(create) => create.run(client).await,
            Self::Ls(ls) => ls.run(client).await,
            Self::Rm(rm) => rm.run(client).await,
        }
    }
}
