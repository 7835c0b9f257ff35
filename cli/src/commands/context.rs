//! `cluster context`: which cluster the commands mean, for people who manage clusters from elsewhere.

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
use crate::target::Said;

/// What can be done with contexts.
#[derive(Debug, Subcommand)]
pub(crate) enum Context {
    /// Keep the address of a cluster, and an access token for it, under a name
    Create(create::Create),
    /// List contexts
    #[command(visible_alias = "list")]
    Ls(ls::Ls),
    /// Choose the context that commands use from now on
    Use(Name),
    /// Print the name of the context in use
    Show,
    /// Show contexts as JSON, without their tokens
    Inspect(inspect::Inspect),
    /// Remove contexts
    #[command(visible_alias = "remove")]
    Rm(rm::Rm),
    /// Contexts for the docker command, and the certificates with which it comes from other machines
    #[command(subcommand)]
    Docker(docker::Docker),
}

/// Which one.
#[derive(Debug, Args)]
pub(crate) struct Name {
    /// Name of the context; default: the daemon of this host
    name: String,
}

impl Context {
    /// Runs the command. `said` is where all others go now, `identity` the data directory of this host's daemon.
    pub(crate) fn run(self, said: &Said, identity: Option<&Path>) -> Result<(), Failure> {
        match self {
            Self::Create(create) => create.run(),
            Self::Ls(ls) => ls.run(used(said)?.as_deref()),
            Self::Use(Name { name }) => {
                Contexts::own()?.set_used(&name)?;
                if *said != Said::Nothing {
                    print::words("warning: CLUSTER_HOST and CLUSTER_CONTEXT count before it: unset them");
                }
                print::data(&format!("{name}\n"))
            }
            Self::Show => used(said)?.map_or(Ok(()), |name| print::data(&format!("{name}\n"))),
            Self::Inspect(inspect) => inspect.run(used(said)?.as_deref()),
            Self::Rm(rm) => rm.run(),
            Self::Docker(docker) => docker.run(said, identity),
        }
    }
}

/// The context that commands go to; none, and a word on it, where a host is named.
fn used(said: &Said) -> Result<Option<String>, Failure> {
    if let Said::Host(host) = said {
        print::words(&format!("warning: CLUSTER_HOST counts before all contexts: commands go to {host}"));
    }
    said.context()
}
