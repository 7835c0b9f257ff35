//! `cluster update`: changes cluster-wide settings.

use std::time::Duration;

use clap::Args;
use cluster_api::pb;
use cluster_client::spec::value;
use cluster_client::{Client, Failure, call_with_timeout, request_id};

use super::unlock_key::storage_advice;
use crate::print;

/// Arguments of `cluster update`.
#[derive(Debug, Args)]
#[group(required = true, multiple = true)]
#[command(after_help = "\
Examples:
  # Require an unlock key whenever a manager restarts
  cluster update --autolock

  # Tolerate longer network interruptions
  cluster update --node-timeout 30s")]
pub(crate) struct Update {
    /// Require an unlock key whenever a manager restarts; `--autolock=false` turns this off. Either
    /// value enables encryption at rest
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    autolock: Option<bool>,
    /// Mark a node as down and replace its tasks after this long without a heartbeat: 3s to 1h, or
    /// 0 for the default (3s, longer above 750 nodes)
    #[arg(long, value_name = "DURATION", value_parser = value::duration)]
    node_timeout: Option<Duration>,
}

impl Update {
    /// Applies the given settings, and prints the unlock key if autolock was enabled.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        let node_timeout_ms = self.node_timeout.map(|timeout| u64::try_from(timeout.as_millis()).unwrap_or(u64::MAX));
        if node_timeout_ms.is_some() && node_timeout(client).await?.is_zero() {
            let failure = Failure::new("E0215", "the managers are too old to support --node-timeout");
            return Err(failure.fix("upgrade them first: cluster upgrade FILE").note("Nothing was changed."));
        }
        let request =
            pb::UpdateClusterRequest { autolock: self.autolock, node_timeout_ms, request_id: request_id(), docker_settings: None };
        let updated = call_with_timeout(client.control().update_cluster(request)).await?;
        if node_timeout_ms.is_some() {
            print::status(&format!("ok  a node is now marked as down after {:?} without a heartbeat", node_timeout(client).await?));
        }
        match (self.autolock, updated.unlock_key.as_str()) {
            (None, _) => {}
            (Some(_), "") => print::status("ok  the managers encrypt their state at rest; autolock is off, so restarts need no unlock key"),
            (Some(_), key) => {
                print::status(&format!("ok  autolock is enabled: a restarted manager must be unlocked\n{}", storage_advice()));
                print::data(&format!("{key}\n"))?;
            }
        }
        Ok(())
    }
}

/// Returns the effective node timeout. Managers that do not support the setting report zero.
async fn node_timeout(client: &Client) -> Result<Duration, Failure> {
    let cluster = client.read(client.control().get_cluster(pb::GetClusterRequest {})).await?;
    Ok(Duration::from_millis(cluster.node_timeout_ms))
}
