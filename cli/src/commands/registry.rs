//! `cluster registry`: sets up Docker and other clients to use the built-in registry, which every
//! node serves.

mod ls;
mod token;
mod trust;

use clap::Subcommand;
use cluster_client::{Client, Failure};

/// Subcommands of `cluster registry`.
#[derive(Debug, Subcommand)]
pub(crate) enum Registry {
    /// List the external registries that the cluster is logged in to
    #[command(visible_alias = "list")]
    Ls(ls::Ls),
    /// Create a password for `docker login` to the built-in registry; it is shown only once
    Token(token::Token),
    /// Configure Docker, Podman and containerd on this host to trust the built-in registry
    Trust(trust::Trust),
}

impl Registry {
    /// Runs the subcommand.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        match self {
            Self::Ls(ls) => ls.run(client).await,
            Self::Token(token) => token.run(client).await,
            Self::Trust(trust) => trust.run(client).await,
        }
    }
}
