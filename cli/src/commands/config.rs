//! `cluster config`: manages configs, which are versioned files that services mount. Without a
//! subcommand, it prints the resolved Compose file, like `docker compose config`.

mod cat;
mod diff;

use clap::{Args, Subcommand};
use cluster_client::{self as client, Client, Failure};

use super::stack::print::Print;
use super::versioned_file::{create::Create, inspect::Inspect, ls::Ls, rm::Rm, update::Update};

/// Arguments of `cluster config`.
#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true)]
pub(crate) struct Config {
    #[command(subcommand)]
    verb: Option<ConfigCommand>,
    #[command(flatten)]
    print: Print,
}

/// Subcommands of `cluster config`.
#[derive(Debug, Subcommand)]
pub(crate) enum ConfigCommand {
    /// Create a config from a file or standard input
    #[command(after_help = "\
Examples:
  # Create a config from a file
  cluster config create nginx.conf ./nginx.conf")]
    Create(Create),
    /// Create a new version and roll it out to the services that use it
    #[command(after_help = "\
Examples:
  # Review a change, then roll it out
  cluster config diff nginx.conf ./nginx.conf
  cluster config update nginx.conf ./nginx.conf")]
    Update(Update),
    /// List configs
    #[command(visible_alias = "list")]
    Ls(Ls),
    /// Show the versions of configs and the services that use them
    Inspect(Inspect),
    /// Print the content of a config
    Cat(cat::Cat),
    /// Compare a config with a file or with its previous version
    Diff(diff::Diff),
    /// Remove configs that are not in use
    #[command(visible_alias = "remove")]
    Rm(Rm),
}

impl Config {
    /// Returns true if no subcommand was given. Printing the Compose file needs no daemon.
    pub(crate) fn prints_compose_file(&self) -> bool {
        self.verb.is_none()
    }

    /// Prints the resolved Compose file.
    pub(crate) fn print(self) -> Result<(), Failure> {
        self.print.run()
    }

    /// Runs the subcommand.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        match self.verb {
            None => self.print.run(),
            Some(ConfigCommand::Create(create)) => create.run::<client::Config>(client).await,
            Some(ConfigCommand::Update(update)) => update.run::<client::Config>(client).await,
            Some(ConfigCommand::Ls(ls)) => ls.run::<client::Config>(client).await,
            Some(ConfigCommand::Inspect(inspect)) => inspect.run::<client::Config>(client).await,
            Some(ConfigCommand::Cat(cat)) => cat.run(client).await,
            Some(ConfigCommand::Diff(diff)) => diff.run(client).await,
            Some(ConfigCommand::Rm(rm)) => rm.run::<client::Config>(client).await,
        }
    }
}
