//! `cluster uninstall`: removes cluster and its data from hosts, except for volumes.

use clap::Args;
use cluster_api::status::code;
use cluster_client::{Destination, Failure};
use futures::future::join_all;

use crate::commands::batch::BatchResults;
use crate::commands::host;
use crate::setup::{Machine, Machines, SshFlags};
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
    /// Uninstall at once, even if that stops jobs, strands data or loses the quorum, or the managers are unreachable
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
        let (mut each, mut machines) = (BatchResults::default(), Machines::connect(&there, &self.access).await?.unchecked());
        if !self.force && here.len() + there.len() > 1 && has_all_managers(&mut machines, !here.is_empty()).await {
            join_all(machines.into_iter().map(|machine| machine.link.close())).await;
            let failure =
                Failure::new(code::QUORUM, "these hosts include the last manager, so their cluster and all its state would be deleted");
            return Err(failure
                .fix("to keep the cluster, promote a node that stays: cluster node promote NODE")
                .fix("to delete it, repeat the command with --force")
                .note("Nothing was changed."));
        }
        for mut machine in machines {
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

/// Returns whether some hosts are all the managers of a cluster. One that cannot tell refuses to leave later.
async fn has_all_managers(machines: &mut [Machine], includes_this_host: bool) -> bool {
    let responses = join_all(machines.iter_mut().map(|machine| machine.request(&SetupRequest::Describe))).await;
    let own = if includes_this_host { host::describe().await } else { None };
    let hosts = Vec::from_iter(responses.into_iter().flatten().chain(own));
    hosts.iter().any(|host| !host.managers.is_empty() && host.managers.iter().all(|manager| hosts.iter().any(|it| it.node == *manager)))
}
