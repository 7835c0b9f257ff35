//! `cluster volume rm`: removes volumes.

use clap::Args;
use cluster_api::pb;
use cluster_client::{Client, Exit, Failure, VolumeView, call_with_timeout, request_id};

use crate::commands::batch::remove_each;
use crate::consent::{self, Action};

/// Arguments of `cluster volume rm`.
#[derive(Debug, Args)]
pub(crate) struct Rm {
    /// Volume names or IDs. Use NAME@NODE for a volume that exists on several nodes
    #[arg(required = true, value_name = "VOLUME")]
    volumes: Vec<String>,
    /// Remove the record of a volume whose node is lost. The data remains on that node if it comes
    /// back
    #[arg(short, long)]
    force: bool,
    /// Do not prompt for confirmation
    #[arg(short, long)]
    yes: bool,
}

impl Rm {
    /// Removes each object in turn, continuing after failures.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        if !self.force && !self.yes {
            self.confirm(client).await?;
        }
        remove_each::<VolumeView>(client, self.volumes, async |reference| remove(client, reference, self.force).await).await
    }

    /// Names the volumes that exist. The removal reports the others.
    async fn confirm(&self, client: &Client) -> Result<(), Failure> {
        let mut names = Vec::new();
        for reference in &self.volumes {
            match client.one::<VolumeView>(reference).await {
                Ok(view) => names.push(view.reference()),
                Err(failure) if failure.exit == Exit::NotFound => {}
                Err(failure) => return Err(failure),
            }
        }
        if names.is_empty() {
            return Ok(());
        }
        consent::require(client, Action::Destructive(&consent::deletion_of(&names)), self.yes)
    }
}

/// Removes a volume and its data, or only its record if `only_forget` is true.
pub(super) async fn remove(client: &Client, reference: String, only_forget: bool) -> Result<(), Failure> {
    call_with_timeout(client.control().remove_volume(pb::RemoveVolumeRequest { reference, only_forget, request_id: request_id() }))
        .await
        .map(drop)
}
