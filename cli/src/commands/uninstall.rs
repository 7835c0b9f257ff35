//! `cluster uninstall`: hosts are as they were before, but for their volumes.

use clap::Args;
use cluster_client::{Destination, Failure};

use crate::commands::each::Each;
use crate::print;
use crate::setup::{Access, Machines};
use cluster_client::setup::Ask;

/// Flags of `uninstall`.
#[derive(Debug, Args)]
pub(crate) struct Uninstall {
    /// USER@HOST[:PORT] of each, or `here` for this host
    #[arg(required = true, value_name = "USER@HOST")]
    machines: Vec<Destination>,
    /// Also when the cluster cannot be told, or loses its quorum by it
    #[arg(short, long)]
    force: bool,
    #[command(flatten)]
    access: Access,
}

impl Uninstall {
    /// One after the other: of managers that go together, the last ones must know that the first have gone.
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let (here, there): (Vec<_>, Vec<_>) = self.machines.into_iter().partition(|machine| machine.host == "here");
        let mut each = Each::default();
        for mut machine in Machines::reach(&there, &self.access).await?.unchecked() {
            let removed = machine.ask(&Ask::Remove { force: self.force }).await;
            each.note(removed.map_err(|failure| machine.name(failure)));
            machine.link.close().await;
        }
        if !here.is_empty() {
            each.note(cluster_install::uninstall(self.force, &|line| print::words(&line.text(""))).await);
        }
        each.end()
    }
}
