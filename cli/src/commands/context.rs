//! `cluster context`: manages saved connections to clusters and selects the one that commands use.

mod create;
mod docker;
mod inspect;
mod ls;
mod rm;

use std::path::Path;

use clap::{Args, Subcommand};
use cluster_client::Failure;

use crate::contexts::Contexts;
use crate::print;
use crate::target::TargetSelection;

/// Subcommands of `cluster context`.
#[derive(Debug, Subcommand)]
pub(crate) enum Context {
    /// Save a cluster's address and access token as a context
    Create(create::Create),
    /// List contexts
    #[command(visible_alias = "list")]
    Ls(ls::Ls),
    /// Set the current context
    Use(UseArgs),
    /// Print the name of the current context
    Show,
    /// Show contexts as JSON, without their access tokens
    Inspect(inspect::Inspect),
    /// Remove contexts
    #[command(visible_alias = "remove")]
    Rm(rm::Rm),
    /// Manage contexts and client certificates for the Docker CLI
    #[command(subcommand)]
    Docker(docker::Docker),
}

/// Arguments of `cluster context use`.
#[derive(Debug, Args)]
pub(crate) struct UseArgs {
    /// Name of the context, or `default` for the local daemon
    name: String,
}

impl Context {
    /// Runs the subcommand. `said` is the host or context selected by flags or the environment, and
    /// `identity` is the local daemon's data directory.
    pub(crate) fn run(self, said: &TargetSelection, identity: Option<&Path>) -> Result<(), Failure> {
        match self {
            Self::Create(create) => create.run(),
            Self::Ls(ls) => ls.run(current_context(said)?.as_deref()),
            Self::Use(UseArgs { name }) => {
                Contexts::for_current_user()?.set_current(&name)?;
                if *said != TargetSelection::CurrentContext {
                    print::status("warning: CLUSTER_HOST and CLUSTER_CONTEXT override the current context; unset them to switch contexts");
                }
                print::data(&format!("{name}\n"))
            }
            Self::Show => current_context(said)?.map_or(Ok(()), |name| print::data(&format!("{name}\n"))),
            Self::Inspect(inspect) => inspect.run(current_context(said)?.as_deref()),
            Self::Rm(rm) => rm.run(),
            Self::Docker(docker) => docker.run(said, identity),
        }
    }
}

/// Returns the name of the context in effect. If a host is set explicitly, prints a warning and
/// returns `None`.
fn current_context(said: &TargetSelection) -> Result<Option<String>, Failure> {
    if let TargetSelection::Host(host) = said {
        print::status(&format!("warning: CLUSTER_HOST overrides all contexts; commands are sent to {host}"));
    }
    said.context()
}
