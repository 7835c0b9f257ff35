//! `cluster volume verify`: tests a backup now, without touching the volume.

use clap::Args;
use cluster_api::pb;
use cluster_client::{Client, Failure};

use super::selector::Selector;
use crate::commands::backup_target::progress::Follower;

/// Arguments of `cluster volume verify`.
#[derive(Debug, Args)]
#[command(after_help = "\
The backup is restored on another host. A copy of the service that has no network is started on it, and \
must pass its health check.")]
pub(crate) struct Verify {
    #[command(flatten)]
    backup: Selector,
    /// Suppress progress output
    #[arg(short, long)]
    quiet: bool,
}

impl Verify {
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        let (request, name) = (pb::VerifyBackupRequest { backup: Some(self.backup.message()) }, &self.backup.volume);
        Follower { name, quiet: self.quiet, check: &format!("cluster volume backups {name}") }
            .follow(client.control().verify_backup(request))
            .await
    }
}
