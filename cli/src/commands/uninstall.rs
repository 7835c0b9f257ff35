//! `cluster uninstall`: removes cluster and its data from hosts, except for volumes.

use clap::Args;
use cluster_client::{Destination, Failure};

use crate::commands::batch::BatchResults;
use crate::commands::host;
use crate::setup::{Machines, SshFlags};
use cluster_client::setup::SetupRequest;

/// Arguments of `cluster uninstall`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  # Uninstall from two remote hosts
  cluster uninstall root@10.0.0.4 root@10.0.0.5

  # Uninstall from this host
  cluster uninstall here")]
pub(crate) struct Uninstall {
    /// Hosts to uninstall from, each as USER@HOST[:PORT], or `here` for this host
    #[arg(required = true, value_name = "USER@HOST")]
    machines: Vec<Destination>,
    /// Uninstall even if the managers are unreachable or the cluster would lose its quorum
    #[arg(short, long)]
    force: bool,
    #[command(flatten)]
    access: SshFlags,
}

impl Uninstall {
    /// Uninstalls one host at a time, so that each remaining manager sees that the previous ones
    /// have left.
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let (here, there): (Vec<_>, Vec<_>) = self.machines.into_iter().partition(|machine| machine.host == "here");
        let mut each = BatchResults::default();
        for mut machine in Machines::connect(&there, &self.access).await?.unchecked() {
            let removed = machine.request(&SetupRequest::Remove { force: self.force }).await;
            each.record(removed.map_err(|failure| machine.with_host_prefix(failure)));
            machine.link.close().await;
        }
        if !here.is_empty() {
            each.record(host::uninstall(self.force).await);
        }
        each.finish()
    }
}
