//! `cluster leave`: removes this host from its cluster. With `--force`, this also works on a locked
//! manager whose unlock key is lost.

use std::time::Duration;

use clap::Args;
use cluster_api::pb;
use cluster_api::status::code;
use cluster_client::spec::value;
use cluster_client::{Client, Failure, adoptions, call_with_timeout, leave};

use super::unlock::wait_until_started;
use crate::print;

const LIST_TIMEOUT: Duration = Duration::from_secs(1);

/// Arguments of `cluster leave`.
#[derive(Debug, Args)]
pub(crate) struct Leave {
    /// Leave at once, even if that stops jobs, strands data or loses the quorum, or the managers are unreachable
    #[arg(short, long)]
    force: bool,
    /// Maximum time to wait for jobs, handovers and copies of backups, or 0 for no limit [default: 5m]
    #[arg(long, value_name = "DURATION", value_parser = value::duration, env = "CLUSTER_TIMEOUT")]
    timeout: Option<Duration>,
}

impl Leave {
    /// Leaves the cluster.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        let adoptions = open_adoptions(client).await;
        let waiting = |work: &str| print::status(&format!("this node is drained, and waits because {work}"));
        match leave::leave(client, self.force, self.timeout.unwrap_or(leave::DEFAULT_TIMEOUT), &waiting).await {
            Err(failure) if self.force && failure.code.as_deref() == Some(code::LOCKED) => {
                call_with_timeout(client.lock()?.abandon(pb::AbandonRequest {})).await?;
                wait_until_started(client).await?;
                print::status(
                    "The cluster was not notified. If it has other managers, run this on one of them: cluster node rm --force HOST",
                );
            }
            left => warn_about_volumes(left?),
        }
        if !adoptions.is_empty() {
            print::status(&format!(
                "warning: the adoption of {} is not finished, and Docker cannot take it back without the cluster; \
                 if no manager remains, follow \"If the record is lost\" in docs/swarm.md",
                adoptions.join(", ")
            ));
        }
        print::status("ok  this host has left the cluster, and its service containers were removed");
        Ok(())
    }
}

/// Returns nothing on a worker or if the managers do not respond, because that must not prevent leaving.
async fn open_adoptions(client: &Client) -> Vec<String> {
    let records = tokio::time::timeout(LIST_TIMEOUT, adoptions::list(client, "")).await.ok().and_then(Result::ok).unwrap_or_default();
    records.into_iter().filter(|record| !record.adoption.step.is_final()).map(|record| record.name).collect()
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
