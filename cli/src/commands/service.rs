//! `cluster service`: manages services.

mod create;
mod history;
mod inspect;
mod logs;
pub(crate) mod ls;
pub(crate) mod message;
mod networks;
mod preview;
pub(crate) mod ps;
pub(crate) mod restart;
mod rm;
mod rollback;
pub(crate) mod scale;
mod update;

use clap::Subcommand;
use cluster_client::{Client, Failure};

/// Subcommands of `cluster service`.
#[derive(Debug, Subcommand)]
pub(crate) enum Service {
    /// Create a service
    Create(Box<create::Create>),
    /// List services
    #[command(visible_alias = "list")]
    Ls(ls::Ls),
    /// List the tasks of services
    Ps(ps::Ps),
    /// Show detailed information about services or tasks
    Inspect(inspect::Inspect),
    /// Show the logs of a service or task
    Logs(logs::Logs),
    /// Update a service
    Update(Box<update::Update>),
    /// Roll a service back to an earlier revision
    Rollback(rollback::Rollback),
    /// List the revisions of a service
    History(history::History),
    /// Restart services by replacing their tasks, or run jobs again
    Restart(restart::Restart),
    /// Set the number of replicas of services
    Scale(scale::Scale),
    /// Remove services and their tasks
    #[command(visible_alias = "remove")]
    Rm(rm::Rm),
}

impl Service {
    /// Returns an error if an unsupported flag was given. Does not contact the daemon.
    pub(crate) fn check(&self) -> Result<(), Failure> {
        match self {
            Self::Create(create) => create.check(),
            Self::Update(update) => update.check(),
            _ => Ok(()),
        }
    }

    /// Runs the subcommand.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        match self {
            Self::Create(create) => create.run(client).await,
            Self::Ls(ls) => ls.run(client).await,
            Self::Ps(ps) => ps.run(client).await,
            Self::Inspect(inspect) => inspect.run(client).await,
            Self::Logs(logs) => logs.run(client).await,
            Self::Update(update) => update.run(client).await,
            Self::Rollback(rollback) => rollback.run(client).await,
            Self::History(history) => history.run(client).await,
            Self::Restart(restart) => restart.run(client).await,
            Self::Scale(scale) => scale.run(client).await,
            Self::Rm(rm) => rm.run(client).await,
        }
    }
}
