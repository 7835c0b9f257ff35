//! `cluster ca`: manages the cluster's certificate authority.

use clap::Subcommand;
use cluster_client::{Client, Failure, settings};

use crate::print;

/// The subcommands of `cluster ca`.
#[derive(Debug, Subcommand)]
pub(crate) enum Ca {
    /// Replace the certificate authority, all node certificates and the join tokens
    #[command(after_help = "\
Examples:
  # Replace the certificate authority after a manager's disk was lost
  cluster ca rotate")]
    Rotate,
}

impl Ca {
    /// Starts a rotation unless one is in progress, waits for it, and prints the new root's digest.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        settings::begin_ca_rotation(client).await?;
        let cluster = settings::wait(client, |cluster| &cluster.ca_rotation, print::status).await?;
        print::status("ok  all nodes use the new certificate authority, and the join tokens have changed");
        print::status("Make a new backup, and run `cluster registry trust` again wherever Docker uses the cluster's registry.");
        print::data(&format!("{}\n", cluster.ca_digest))
    }
}
