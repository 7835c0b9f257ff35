//! `cluster volume backup`: backs up a volume now, and waits until the data is stored.

use clap::Args;
use cluster_api::pb;
use cluster_client::{Client, Failure};

use crate::commands::backup_target::progress::Follower;

/// Arguments of `cluster volume backup`.
#[derive(Debug, Args)]
#[command(after_help = "\
Volumes that a task writes together are captured at the same instant.

Examples:
  # Back up a volume before a risky change
  cluster volume backup shop_db")]
pub(crate) struct Backup {
    /// Volume name or ID. Use NAME@NODE for a volume that exists on several nodes
    volume: String,
    /// Back up only to this target [default: all targets]
    #[arg(long, value_name = "TARGET")]
    target: Option<String>,
    /// Confirm that the volume was meant to lose most of its data
    #[arg(long)]
    accept_size: bool,
    /// Suppress progress output
    #[arg(short, long)]
    quiet: bool,
}

impl Backup {
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        let request =
            pb::BackUpVolumeRequest { volume: self.volume.clone(), target: self.target.unwrap_or_default(), accept_size: self.accept_size };
        let check = format!("cluster volume backups {}", self.volume);
        Follower { name: &self.volume, quiet: self.quiet, check: &check }.follow(client.control().back_up_volume(request)).await
    }
}
