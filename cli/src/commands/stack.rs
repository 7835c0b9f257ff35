//! `cluster stack`: manages applications that are defined by Compose files. Provides the
//! `docker stack` subcommands and the code that they share with `deploy`, `plan` and `down`.

pub(crate) mod deploy;
mod disk;
pub(crate) mod down;
pub(crate) mod files;
pub(crate) mod history;
pub(crate) mod plan;
pub(crate) mod print;
mod release;
mod resolve;
pub(crate) mod rollback;
pub(crate) mod selection;
pub(crate) mod table;
pub(crate) mod up;

use std::collections::BTreeMap;

use clap::{Args, Subcommand};
use cluster_client::{Client, Failure, ServiceView, releases};
use cluster_types::stack_of;

use self::files::ComposeFiles;
use super::batch::BatchResults;
use super::ps::StackPs;
use super::service::ls::has_label;
use crate::project::Project;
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
    /// List the tasks of a stack
    Ps(StackPs),
    /// List the releases of a stack
    History(history::StackHistory),
    /// Return a stack to an earlier release
    Rollback(rollback::Rollback),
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
    /// Name of the stack [default: the stack of the Compose file in the current directory]
    #[arg(value_name = "STACK")]
    name: Option<String>,
    #[command(flatten)]
    project: Project,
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
                let application = ComposeFiles::new(compose_file, Some(name)).application(client, &[]).await?;
                deploy::deploy(client, application, &how.into()).await
            }
            Self::Ls(ls) => ls.run(client).await,
            Self::Services(Services { name, project, list }) => table::show(client, &project.name_or(name)?, &list).await,
            Self::History(history) => history.run(client).await,
            Self::Ps(ps) => ps.run(client).await,
            Self::Rollback(rollback) => rollback.run(client).await,
            Self::Rm(Rm { names }) => {
                let mut each = BatchResults::default();
                for name in names {
                    each.record(down::remove(client, &name, &[], true).await);
                }
                each.finish()
            }
            Self::Config(Config { compose_file }) => print::Print::new(ComposeFiles::new(compose_file, None)).run(),
        }
    }
}

impl Ls {
    async fn run(self, client: &Client) -> Result<(), Failure> {
        let mut stacks: BTreeMap<String, usize> = BTreeMap::new();
        let filters = self.list.filters(&["name", "label"])?;
        let services = client.allow_stale().all::<ServiceView>().await?;
        for view in &services {
            if let Some(name) = stack_of(&view.spec().labels) {
                *stacks.entry(name.to_owned()).or_default() += 1;
            }
        }
        let (latest, previews) = (releases::list(&client.allow_stale(), "").await?, releases::previews(&client.allow_stale()).await?);
        previews.iter().for_each(|preview| _ = stacks.entry(preview.name.clone()).or_default());
        // A stack has the labels of all its services.
        let matches = |name: &str, key: &str, value: &str| match key {
            "name" => name.starts_with(value),
            _ => services.iter().map(|view| &view.spec().labels).any(|labels| stack_of(labels) == Some(name) && has_label(labels, value)),
        };
        stacks.retain(|name, _| filters.iter().all(|(key, values)| values.iter().any(|value| matches(name, key, value))));
        let row = |(name, services): (String, usize)| StackRow {
            release: latest.iter().find(|release| release.content.stack == name).cloned(),
            preview: previews.iter().find(|preview| preview.name == name).map(|preview| preview.content.clone()),
            name,
            services,
        };
        self.list.show(&stacks.into_iter().map(row).collect::<Vec<_>>())
    }
}
