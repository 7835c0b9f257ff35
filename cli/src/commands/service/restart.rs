//! `cluster service restart`: replaces the tasks of a service in a rolling update without changing
//! its configuration, or runs a job again.

use clap::Args;
use cluster_api::pb;
use cluster_client::update::UpdateOptions;
use cluster_client::{Client, Failure};

use super::message::MessageFlag;
use super::update::submit;
use crate::commands::batch::BatchResults;
use crate::spec::edit::forced;
use crate::watch::{WaitFlags, wait_for_each};

/// Arguments of `cluster service restart`.
#[derive(Debug, Args)]
pub(crate) struct Restart {
    /// Service names or IDs
    #[arg(required = true, value_name = "SERVICE")]
    services: Vec<String>,
    #[command(flatten)]
    note: MessageFlag,
    #[command(flatten)]
    wait: WaitFlags,
}

impl Restart {
    /// Submits all updates, then waits concurrently for the accepted ones.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        restart(client, &self.services, &self.note.message, &self.wait).await
    }
}

/// Restarts each service, even if others fail.
pub(crate) async fn restart(client: &Client, services: &[String], message: &str, wait: &WaitFlags) -> Result<(), Failure> {
    let how = UpdateOptions { message, check: None, resolve: pb::Resolve::Changed };
    let (mut each, mut goals) = (BatchResults::default(), Vec::with_capacity(services.len()));
    for reference in services {
        goals.extend(each.record(submit(client, reference, how, |old| Ok(forced(old))).await));
    }
    wait_for_each(client, goals, each, wait).await
}
