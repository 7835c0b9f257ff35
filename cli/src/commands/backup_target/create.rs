//! `cluster backup-target create`: tests a target, and starts backing up to it.

use clap::Args;
use cluster_api::pb;
use cluster_client::{Client, Failure};
use cluster_types::backup::Bucket;

use super::flags::{Environment, PolicyFlags, ServerFlags, to_json};
use super::progress::Follower;
use crate::backup_file::Passphrase;
use crate::print;

/// Arguments of `cluster backup-target create`.
#[derive(Debug, Args)]
#[command(after_help = "\
The credentials for a bucket are read from AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and \
AWS_SESSION_TOKEN. Keep a copy of the passphrase outside the cluster: no backup can be read without it.

Examples:
  # Back up to a bucket
  cluster backup-target create offsite s3://backups/prod --endpoint https://s3.example.com --passphrase-file passphrase.txt

  # Keep each backup on two other hosts of the cluster
  cluster backup-target create peers hosts --passphrase-file passphrase.txt")]
pub(crate) struct Create {
    /// Name of the target
    name: String,
    /// Either s3://BUCKET/PREFIX or `hosts`
    #[arg(value_parser = location)]
    location: String,
    #[command(flatten)]
    passphrase: Passphrase,
    #[command(flatten)]
    server: ServerFlags,
    #[command(flatten)]
    policy: PolicyFlags,
}

fn location(text: &str) -> Result<String, String> {
    match text {
        "hosts" => Ok(text.to_owned()),
        _ if text.starts_with("s3://") => Bucket::parse(text).map(|_| text.to_owned()),
        _ => Err("use s3://BUCKET/PREFIX or `hosts`; the URL of an S3 server goes in --endpoint".to_owned()),
    }
}

impl Create {
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        let server = self.server.settings(if self.location == "hosts" { Environment::Ignored } else { Environment::All })?;
        // restic trims the content of a password file too.
        let passphrase = self.passphrase.read()?.map_or_else(Passphrase::prompt_new, Ok)?.trim().to_owned();
        self.passphrase.warn_if_restic_differs(&passphrase);
        if !server.session_token.is_empty() {
            print::status("warning: AWS_SESSION_TOKEN is set, so backups will fail when these temporary credentials expire");
        }
        let settings = pb::BackupTargetSettings { location: self.location, passphrase, defaults: to_json(&self.policy.policy()), ..server };
        let request = pb::SetBackupTargetRequest { name: self.name.clone(), settings: Some(settings), update: false };
        Follower { name: &self.name, quiet: false, check: "cluster backup-target ls" }
            .follow(client.control().set_backup_target(request))
            .await?;
        print::status(
            "    Volumes are now backed up on schedule; see `cluster volume ls`. Keep a copy of the passphrase outside the cluster.",
        );
        Ok(())
    }
}
