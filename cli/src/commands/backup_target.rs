//! `cluster backup-target`: manages the places where the cluster stores its backups.

mod create;
pub(crate) mod flags;
mod inspect;
mod ls;
pub(crate) mod progress;
mod rm;
mod update;

use clap::Subcommand;
use cluster_client::{Client, Failure};

/// Subcommands of `cluster backup-target`.
#[derive(Debug, Subcommand)]
pub(crate) enum BackupTarget {
    /// Back up all volumes, the cluster state and the images to a bucket or to other hosts
    Create(create::Create),
    /// Test a backup target, and change its credentials or its default settings
    Update(update::Update),
    /// List backup targets
    #[command(visible_alias = "list")]
    Ls(ls::Ls),
    /// Show detailed information about backup targets
    Inspect(inspect::Inspect),
    /// Stop backing up to targets; the stored backups are not deleted
    #[command(visible_alias = "remove")]
    Rm(rm::Rm),
}

impl BackupTarget {
    /// Runs the subcommand.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        match self {
            Self::Create(create) => create.run(client).await,
            Self::Update(update) => update.run(client).await,
            Self::Ls(ls) => ls.run(client).await,
            Self::Inspect(inspect) => inspect.run(client).await,
            Self::Rm(rm) => rm.run(client).await,
        }
    }
}
