//! `cluster route`: lists HTTP routes and configures the settings that they share.

mod ls;
mod maintenance;
mod settings;

use clap::Subcommand;
use cluster_client::{Client, Failure};

/// Subcommands of `cluster route`. Routes belong to services and are created with
/// `service create --route`.
#[derive(Debug, Subcommand)]
pub(crate) enum Route {
    /// List the routes of all services, with their certificates and traffic
    #[command(visible_alias = "list")]
    Ls(ls::Ls),
    /// Define a named set of options that routes apply with use=NAME, or as a middleware in Traefik
    /// labels
    Define(settings::Define),
    /// Remove a named set of route options
    #[command(visible_alias = "remove")]
    Rm(settings::Rm),
    /// Set, turn on or list the pages that are shown instead of a service
    Maintenance(maintenance::Maintenance),
    /// Show or change the settings for all routes
    Settings(settings::Settings),
}

impl Route {
    /// Runs the subcommand.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        match self {
            Self::Ls(ls) => ls.run(client).await,
            Self::Define(define) => define.run(client).await,
            Self::Rm(rm) => rm.run(client).await,
            Self::Maintenance(maintenance) => maintenance.run(client).await,
            Self::Settings(settings) => settings.run(client).await,
        }
    }
}
