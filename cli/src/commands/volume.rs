//! `cluster volume`: manages the volumes that hold container data on nodes.

mod backup;
mod backups;
mod create;
mod export;
mod import;
mod inspect;
mod ls;
mod output_file;
mod prune;
pub(crate) mod relocate;
mod restore;
mod rm;
mod selector;
mod takeover;
mod update;
mod verify;

use clap::Subcommand;
use cluster_client::{Client, Failure};

/// Subcommands of `cluster volume`.
#[derive(Debug, Subcommand)]
pub(crate) enum Volume {
    /// Create a volume in advance, to set its options, labels or node
    Create(create::Create),
    /// List the volumes on all nodes, with their sizes and the tasks that use them
    #[command(visible_alias = "list")]
    Ls(ls::Ls),
    /// Show detailed information about volumes
    Inspect(inspect::Inspect),
    /// Change the backup settings of a volume
    Update(update::Update),
    /// Back up a volume now
    Backup(backup::Backup),
    /// List the backups of volumes
    Backups(backups::Backups),
    /// Restore a volume from a backup or from replaced data, or fetch one file from a backup
    Restore(restore::Restore),
    /// Test a backup by restoring it on another host and starting its service there
    Verify(verify::Verify),
    /// Export the data of a volume on any node as a tar archive
    Export(export::Export),
    /// Import a tar archive into a volume
    Import(import::Import),
    /// Move volumes, and the tasks that use them, to another node
    Move(relocate::Move),
    /// Have the standby of a volume take over, and accept the loss of the writes that it lacks
    Takeover(takeover::Takeover),
    /// Remove volumes that are not in use, and delete their data
    #[command(visible_alias = "remove")]
    Rm(rm::Rm),
    /// Remove the anonymous volumes that no service refers to, and delete their data
    Prune(prune::Prune),
}

impl Volume {
    /// Runs the subcommand.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        match self {
            Self::Create(create) => create.run(client).await,
            Self::Ls(ls) => ls.run(client).await,
            Self::Inspect(inspect) => inspect.run(client).await,
            Self::Update(update) => update.run(client).await,
            Self::Backup(backup) => backup.run(client).await,
            Self::Backups(backups) => backups.run(client).await,
            Self::Restore(restore) => restore.run(client).await,
            Self::Verify(verify) => verify.run(client).await,
            Self::Export(export) => export.run(client).await,
            Self::Import(import) => import.run(client).await,
            Self::Move(relocate) => relocate.run(client).await,
            Self::Takeover(takeover) => takeover.run(client).await,
            Self::Rm(rm) => rm.run(client).await,
            Self::Prune(prune) => prune.run(client).await,
        }
    }
}

/// Returns `NAME@NODE` if a node is given, and otherwise `NAME`.
fn qualified_name(volume: &str, node: Option<&str>) -> String {
    node.map_or_else(|| volume.to_owned(), |node| format!("{volume}@{node}"))
}
