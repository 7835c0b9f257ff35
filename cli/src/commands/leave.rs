//! `cluster leave`: removes this host from its cluster. With `--force`, this also works on a locked
//! manager whose unlock key is lost.

use clap::Args;
use cluster_api::pb;
use cluster_api::status::code;
use cluster_client::{Client, Failure, call_with_timeout};

use super::unlock::wait_until_started;
use crate::print;

/// Arguments of `cluster leave`.
#[derive(Debug, Args)]
pub(crate) struct Leave {
    /// Leave even if the managers are unreachable or the cluster would lose its quorum
    #[arg(short, long)]
    force: bool,
}

impl Leave {
    /// Leaves the cluster.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        let left = call_with_timeout(client.local()?.leave(pb::LeaveRequest { force: self.force })).await;
        match left {
            Err(failure) if self.force && failure.code.as_deref() == Some(code::LOCKED) => {
                call_with_timeout(client.lock()?.abandon(pb::AbandonRequest {})).await?;
                wait_until_started(client).await?;
                print::status(
                    "The cluster was not notified. If it has other managers, run this on one of them: cluster node rm --force HOST",
                );
            }
            left => warn_about_volumes(left?.volumes),
        }
        print::status("ok  this host has left the cluster, and its service containers were removed");
        Ok(())
    }
}

fn warn_about_volumes(mut names: Vec<String>) {
    names.sort();
    if !names.is_empty() {
        print::status(&format!(
            "warning: these volumes remain on this host, where the cluster cannot use them until it joins again: {}",
            names.join(", ")
        ));
    }
}
