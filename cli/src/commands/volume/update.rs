//! `cluster volume update`: changes the backup settings of a volume.

use clap::Args;
use cluster_api::pb;
use cluster_client::{Client, Failure, call_with_timeout, request_id};
use cluster_types::backup::BackupPolicy;

use crate::commands::backup_target::flags::{PolicyFlags, to_json};
use crate::print;

/// The cluster itself changes a volume, for example after a move, which can conflict with the update.
const ATTEMPTS: u32 = 5;

/// Arguments of `cluster volume update`.
#[derive(Debug, Args)]
#[command(after_help = "\
These settings take precedence over `x-backup` in a Compose file, and over the defaults of a target.

Examples:
  # Leave a cache out of the backups
  cluster volume update --backup=false shop_cache

  # Back up a database every 10 minutes
  cluster volume update --schedule 10m shop_db")]
pub(crate) struct Update {
    /// Volume name or ID. Use NAME@NODE for a volume that exists on several nodes
    volume: String,
    /// Whether the volume is backed up on schedule [default: true]
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    backup: Option<bool>,
    #[command(flatten)]
    policy: PolicyFlags,
    /// Copy the files without a pause while they are being written. Such a copy of a database can be
    /// corrupt
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    live: Option<bool>,
    /// Discard the settings of earlier updates first
    #[arg(long)]
    reset: bool,
}

impl Update {
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        let policy = BackupPolicy { enabled: self.backup, live: self.live, ..self.policy.policy() };
        if policy == BackupPolicy::default() && !self.reset {
            return Err(Failure::usage("no setting was given").fix("see the settings: cluster volume update --help"));
        }
        let request = || pb::UpdateVolumeRequest {
            request_id: request_id(),
            reference: self.volume.clone(),
            backup: to_json(&policy),
            reset_backup: self.reset,
        };
        for attempts_left in (0..ATTEMPTS).rev() {
            match call_with_timeout(client.control().update_volume(request())).await {
                Ok(_) => break,
                Err(failure) if attempts_left > 0 && failure.code.as_deref() == Some(cluster_api::status::code::CHANGED) => {}
                Err(failure) => return Err(failure),
            }
        }
        print::data(&format!("{}\n", self.volume))
    }
}
