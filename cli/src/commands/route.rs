//! `cluster route`: which requests of the world lead where, and what holds for all of them.

mod ls;
mod settings;

use clap::Subcommand;
use cluster_client::{Client, Failure};

/// The verbs of routes. They belong to services: `service create --route` makes one.
#[derive(Debug, Subcommand)]
pub(crate) enum Route {
    /// List the routes of all services, with their certificates and requests
    #[command(visible_alias = "list")]
    Ls(ls::Ls),
    /// Give options a name that routes use, as use=NAME or as a middleware in labels
    Define(settings::Define),
    /// Forget such a name
    Forget(settings::Forget),
    /// Show or change what holds for all routes
    Settings(settings::Settings),
}

impl Route {
    /// Runs the verb.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        match self {
            Self::Ls(ls) => ls.run(client).await,
            Self::Define(define) => define.run(client).await,
            Self::Forget(forget) => forget.run(client).await,
            Self::Settings(settings) => settings.run(client).await,
        }
    }
}
