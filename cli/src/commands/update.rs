//! `cluster update`: changes cluster-wide settings.

use std::time::Duration;

use clap::Args;
use cluster_api::pb;
use cluster_client::spec::value;
use cluster_client::{Client, Failure, call_with_timeout, overlay, request_id, settings};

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
  cluster update --node-timeout 30s

  # Encrypt the traffic between nodes
  cluster update --overlay-encryption

  # Keep three managers by promoting workers with the label cluster.manager=eligible
  cluster update --managers 3")]
pub(crate) struct Update {
    /// Require an unlock key whenever a manager restarts; `--autolock=false` turns this off. Either
    /// value enables encryption at rest
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    autolock: Option<bool>,
    /// Mark a node as down and replace its tasks after this long without a heartbeat: 3s to 1h, or
    /// 0 for the default (3s, longer above 750 nodes)
    #[arg(long, value_name = "DURATION", value_parser = value::duration)]
    node_timeout: Option<Duration>,
    /// Encrypt the traffic between containers on different nodes; `--overlay-encryption=false` turns
    /// this off
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    overlay_encryption: Option<bool>,
    /// Replace the overlay's encryption keys on all nodes now, instead of after 90 days
    #[arg(long)]
    rotate_overlay_keys: bool,
    /// Publish ports over IPv6, and let containers reach IPv6 destinations
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    ipv6: Option<bool>,
    /// Keep 3, 5 or 7 managers by promoting workers with the label cluster.manager=eligible, or 0 to
    /// turn this off
    #[arg(long, value_name = "COUNT")]
    managers: Option<u32>,
    /// Replace a manager after it has been down for this long: 5s to 168h [default: 5m]
    #[arg(long, value_name = "DURATION", value_parser = value::duration)]
    manager_timeout: Option<Duration>,
    /// Keep this many releases of each stack, with their images and configs: 2 to 100 [default: 10]
    #[arg(long, value_name = "COUNT")]
    keep_releases: Option<u32>,
}

impl Update {
    /// Applies the given settings, and prints the unlock key if autolock was enabled.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        let millis = |timeout: Duration| u64::try_from(timeout.as_millis()).unwrap_or(u64::MAX);
        let node_timeout_ms = self.node_timeout.map(millis);
        let request = pb::UpdateClusterRequest {
            kept_releases: self.keep_releases,
            autolock: self.autolock,
            node_timeout_ms,
            request_id: request_id(),
            overlay_encryption: self.overlay_encryption,
            rotate_overlay_keys: self.rotate_overlay_keys,
            ipv6: self.ipv6,
            managers: self.managers,
            manager_timeout_ms: self.manager_timeout.map(millis),
            ..pb::UpdateClusterRequest::default()
        };
        let updated = call_with_timeout(client.control().update_cluster(request)).await?;
        if node_timeout_ms.is_some() {
            print::status(&format!("ok  a node is now marked as down after {:?} without a heartbeat", node_timeout(client).await?));
        }
        self.keep_releases.iter().for_each(|count| print::status(&format!("ok  each stack keeps {count} releases from its next one on")));
        match (self.autolock, updated.unlock_key.as_str()) {
            (None, _) => {}
            (Some(_), "") => print::status("ok  the managers encrypt their state at rest; autolock is off, so restarts need no unlock key"),
            (Some(_), key) => {
                print::status(&format!("ok  autolock is enabled: a restarted manager must be unlocked\n{}", storage_advice()));
                print::data(&format!("{key}\n"))?;
            }
        }
        self.report_node_changes(client).await
    }

    fn changes_overlay(&self) -> bool {
        self.overlay_encryption.is_some() || self.rotate_overlay_keys
    }

    fn changes_managers(&self) -> bool {
        self.managers.is_some() || self.manager_timeout.is_some()
    }

    /// Reports the settings that the nodes act on, and waits for a change of the overlay's encryption.
    async fn report_node_changes(&self, client: &Client) -> Result<(), Failure> {
        if let Some(ipv6) = self.ipv6 {
            print::status(&format!("ok  the nodes turn IPv6 {} for containers and published ports", if ipv6 { "on" } else { "off" }));
        }
        if self.changes_managers() {
            let policy = super::status::settings::manager_policy(&settings::fetch(client).await?);
            print::status(&format!("ok  {}", policy.as_deref().unwrap_or("lost managers are not replaced")));
        }
        if self.changes_overlay() {
            let overlay = overlay::wait(client, print::status).await?;
            if overlay.encrypted != self.overlay_encryption.unwrap_or(true) {
                return Err(Failure::new("E0217", "another request has reversed the change of the overlay")
                    .fix("see who made it: cluster events --since 10m"));
            }
            let state = if overlay.encrypted { "encrypted" } else { "not encrypted" };
            let keys = if self.rotate_overlay_keys { " with new keys" } else { "" };
            print::status(&format!("ok  the overlay is {state}{keys} and uses UDP port {}", overlay.port));
        }
        Ok(())
    }
}

/// Returns the effective node timeout.
async fn node_timeout(client: &Client) -> Result<Duration, Failure> {
    let cluster = settings::fetch(client).await?;
    Ok(Duration::from_millis(cluster.node_timeout_ms))
}
