//! `cluster backup-target update`: tests a target, and changes its credentials or its defaults.

use clap::Args;
use cluster_api::pb;
use cluster_client::{Client, Failure};

use super::flags::{Environment, PolicyFlags, ServerFlags, to_json};
use super::progress::Follower;

/// Arguments of `cluster backup-target update`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  # Test the bucket without changing anything
  cluster backup-target update offsite

  # Use the credentials in AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY from now on
  cluster backup-target update --credentials offsite

  # Back up every 15 minutes
  cluster backup-target update --schedule 15m offsite")]
pub(crate) struct Update {
    /// Target name or ID
    target: String,
    /// Replace the credentials with those in the AWS environment variables
    #[arg(long)]
    credentials: bool,
    #[command(flatten)]
    server: ServerFlags,
    #[command(flatten)]
    policy: PolicyFlags,
}

impl Update {
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        let server = self.server.settings(if self.credentials { Environment::Credentials } else { Environment::Ignored })?;
        let settings = pb::BackupTargetSettings { defaults: to_json(&self.policy.policy()), ..server };
        let request = pb::SetBackupTargetRequest { name: self.target.clone(), settings: Some(settings), update: true };
        Follower { name: &self.target, quiet: false, check: "cluster backup-target ls" }
            .follow(client.control().set_backup_target(request))
            .await
    }
}
