//! `cluster backup-target rm`: stops backing up to targets.

use clap::Args;
use cluster_api::pb;
use cluster_client::{BackupTargetView, Client, Failure, call_with_timeout, request_id};

use crate::commands::batch::remove_each;

/// Arguments of `cluster backup-target rm`.
#[derive(Debug, Args)]
#[command(after_help = "\
The backups stay in the bucket, and a new target with the same location and passphrase finds them \
again. Those of a `hosts` target stay in backups/TARGET-ID in the hosts' data directories, where only \
restic can read them.")]
pub(crate) struct Rm {
    /// Target names or IDs
    #[arg(required = true, value_name = "TARGET")]
    targets: Vec<String>,
}

impl Rm {
    /// Removes each target in turn, continuing after failures.
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        let remove = async |reference: String| {
            let request = pb::RemoveNamedRequest { reference, request_id: request_id() };
            call_with_timeout(client.control().remove_backup_target(request)).await.map(drop)
        };
        remove_each::<BackupTargetView>(client, self.targets, remove).await
    }
}
