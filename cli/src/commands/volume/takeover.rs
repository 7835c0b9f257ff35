//! `cluster volume takeover`: has the standby of a volume take over, although it lacks some writes.

use std::time::Duration;

use clap::Args;
use cluster_api::pb;
use cluster_client::{Client, Exit, Failure, VolumeView, call_with_timeout, request_id};
use tokio::time::{Instant, sleep};

use crate::consent::{self, Action};
use crate::print;

/// A takeover waits 15 seconds for the leases to end, and starts to wait again if the leader changes.
const TIMEOUT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Arguments of `cluster volume takeover`.
#[derive(Debug, Args)]
#[command(after_help = "\
A standby that is within its max-loss takes over by itself. To move a working volume without a loss, use
`cluster volume move`.

Examples:
  # Start a database on its standby, although that is too far behind
  cluster volume takeover shop_db")]
pub(crate) struct Takeover {
    /// Volume name or ID
    volume: String,
    /// Do not prompt for confirmation
    #[arg(short, long)]
    yes: bool,
}

impl Takeover {
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        let request = |is_preview| pb::TakeOverVolumeRequest { reference: self.volume.clone(), is_preview, request_id: request_id() };
        print::status(&call_with_timeout(client.control().take_over_volume(request(true))).await?.description);
        consent::require(client, Action::Destructive(&format!("give up the writes that the standby of {} lacks", self.volume)), self.yes)?;
        let node = call_with_timeout(client.control().take_over_volume(request(false))).await?.node;
        self.wait(client, &node).await?;
        print::data(&format!("{}\n", self.volume))
    }

    /// Waits until tasks can start on the volume on `node`.
    async fn wait(&self, client: &Client, node: &str) -> Result<(), Failure> {
        let (deadline, check) = (Instant::now() + TIMEOUT, "see its state: cluster status");
        while Instant::now() < deadline {
            match client.one::<VolumeView>(&self.volume).await {
                Ok(view) if view.standby.as_ref().is_some_and(|standby| standby.state == "taking-over") => {}
                Ok(view) if view.volume.node.is_some_and(|own| own.to_string() == node) => return Ok(()),
                Ok(_) => {
                    let what = format!("the takeover of volume {} was canceled, because its standby has failed", self.volume);
                    return Err(Failure::new(cluster_api::status::code::PRECONDITION, what).fix(check));
                }
                Err(failure) if failure.exit == Exit::Unavailable => {}
                Err(failure) => return Err(failure),
            }
            sleep(POLL_INTERVAL).await;
        }
        let failure = Failure::new("E0504", format!("timed out waiting for the takeover of volume {}", self.volume)).exit(Exit::Timeout);
        Err(failure.fix(check).note("The takeover continues in the background."))
    }
}
