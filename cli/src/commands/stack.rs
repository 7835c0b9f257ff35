//! `cluster stack`: manages applications that are defined by Compose files. Provides the
//! `docker stack` subcommands and the code that they share with `deploy`, `plan` and `down`.

pub(crate) mod deploy;
mod disk;
pub(crate) mod down;
pub(crate) mod files;
pub(crate) mod plan;
pub(crate) mod print;
mod resolve;
mod table;

use std::collections::BTreeMap;

use clap::{Args, Subcommand};
use cluster_client::{Client, Failure, ServiceView};
use cluster_types::stack_of;

use self::files::ComposeFiles;
use crate::render::output::ListFlags;
use crate::render::row::StackRow;

/// Subcommands of `cluster stack`.
#[derive(Debug, Subcommand)]
pub(crate) enum Stack {
    /// Deploy or update a stack from Compose files
    #[command(visible_alias = "up")]
    Deploy(Deploy),
    /// List stacks
    #[command(visible_alias = "list")]
    Ls(Ls),
    /// List the services of a stack
    Services(Services),
    /// Remove stacks
    #[command(visible_aliases = ["remove", "down"])]
    Rm(Rm),
    /// Print the resolved Compose file
    Config(Config),
}

/// Arguments of `cluster stack deploy`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  # Deploy a Compose file as the stack `shop`
  cluster stack deploy -c compose.yaml shop")]
pub(crate) struct Deploy {
    /// Path to a Compose file, or - for standard input
    #[arg(short = 'c', long, value_name = "FILE", required = true)]
    compose_file: Vec<String>,
    #[command(flatten)]
    how: deploy::DeployOptions,
    /// Name of the stack
    #[arg(value_name = "STACK")]
    name: String,
}

/// Arguments of `cluster stack ls`.
#[derive(Debug, Args)]
pub(crate) struct Ls {
    #[command(flatten)]
    list: ListFlags,
}

/// Arguments of `cluster stack services`.
#[derive(Debug, Args)]
pub(crate) struct Services {
    /// Name of the stack
    #[arg(value_name = "STACK")]
    name: String,
    #[command(flatten)]
    list: ListFlags,
}

/// Arguments of `cluster stack rm`.
#[derive(Debug, Args)]
pub(crate) struct Rm {
    /// Names of the stacks
    #[arg(required = true, value_name = "STACK")]
    names: Vec<String>,
}

/// Arguments of `cluster stack config`.
#[derive(Debug, Args)]
pub(crate) struct Config {
    /// Path to a Compose file, or - for standard input
    #[arg(short = 'c', long, value_name = "FILE", required = true)]
    compose_file: Vec<String>,
}

impl Stack {
    /// Runs the subcommand.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        match self {
            Self::Deploy(Deploy { compose_file, how, name }) => {
                deploy::deploy(client, ComposeFiles::new(compose_file, Some(name)).stack()?, &how).await
            }
            Self::Ls(ls) => ls.run(client).await,
            Self::Services(Services { name, list }) => table::show(client, &name, &list).await,
            Self::Rm(Rm { names }) => {
                for name in names {
                    down::remove(client, name, true).await?;
                }
                Ok(())
            }
            Self::Config(Config { compose_file }) => print::Print::new(ComposeFiles::new(compose_file, None)).run(),
        }
    }
}

impl Ls {
    async fn run(self, client: &Client) -> Result<(), Failure> {
        let mut stacks: BTreeMap<String, usize> = BTreeMap::new();
        for view in client.allow_stale().all::<ServiceView>().await? {
            if let Some(name) = stack_of(&view.spec().labels) {
                *stacks.entry(name.to_owned()).or_default() += 1;
            }
        }
        self.list.show(&stacks.into_iter().map(|(name, services)| StackRow { name, services }).collect::<Vec<_>>())
    }
}
