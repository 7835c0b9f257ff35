//! Finds what would keep clients or other containers from the services. Docker's traffic takes other paths through
//! a firewall, and the services can be healthy although nothing reaches them.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Result;
use cluster_network::HostNetwork;
use cluster_network::firewall::commands_if_closed;
use cluster_network::health::Outcome;
use serde::{Deserialize, Serialize};

use crate::names::ROUTE_PORTS;

/// A node that has just joined or started may not have all its paths yet.
const ATTEMPTS: usize = 3;
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// The state of the cluster's network on a host.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct NetworkReport {
    /// The checks of `cluster doctor` that fail or warn, each with its fixes.
    pub(crate) failures: Vec<String>,
    pub(crate) warnings: Vec<String>,
    /// The commands that open those ports of the routes that the firewall closes.
    pub(crate) closed: BTreeMap<u16, Vec<String>>,
}

pub(super) async fn examine(network: &HostNetwork) -> Result<NetworkReport> {
    let mut checks = network.diagnose(&[]).await;
    for _ in 1..ATTEMPTS {
        if checks.iter().any(|check| check.outcome == Outcome::Failed) {
            tokio::time::sleep(RETRY_DELAY).await;
            checks = network.diagnose(&[]).await;
        }
    }
    let [failures, warnings] = [Outcome::Failed, Outcome::Warning].map(|outcome| {
        checks
            .iter()
            .filter(|check| check.outcome == outcome)
            .map(|check| format!("{}; {}", check.detail, check.fixes.join("; ")))
            .collect()
    });
    let mut closed = BTreeMap::new();
    for port in ROUTE_PORTS {
        let commands = Vec::from_iter(commands_if_closed(port).await?.into_iter().flat_map(|found| found.commands));
        closed.extend((!commands.is_empty()).then_some((port, commands)));
    }
    Ok(NetworkReport { failures, warnings, closed })
}
