//! Keeps the cluster's rules in the host's other firewalls. This runs separately from the drift
//! check, because firewalld can take many seconds.
//!
//! The kernel counts nftables transactions, so the firewalls are listed only after a transaction
//! that was not our own.

use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::time::Instant;

use super::*;
use crate::firewall::{Features, Firewalls};

const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// The firewalls are listed after this time even if nothing seems to have changed.
const RECHECK_INTERVAL: Duration = Duration::from_secs(300);
/// The delay before retrying after a failure.
const RETRY_DELAY: Duration = Duration::from_secs(10);
/// How long applying a view waits for the firewalls. After that, the synchronization continues in
/// the background.
const SYNC_WAIT_TIMEOUT: Duration = Duration::from_secs(5);

/// The host's firewalls and a record of their last synchronization.
pub(super) struct FirewallState {
    firewalls: Firewalls,
    last: Option<LastSync>,
}

struct LastSync {
    at: Instant,
    was_wanted: bool,
    features: Features,
    foreign_transactions: Option<u32>,
    errors: Vec<String>,
}

impl FirewallState {
    pub(super) fn new(tag: &str) -> Self {
        Self { firewalls: Firewalls::new(tag), last: None }
    }

    async fn is_due(&self, is_wanted: bool, features: Features, foreign_transactions: Option<u32>) -> bool {
        let Some(last) = self.last.as_ref().filter(|last| last.was_wanted == is_wanted && last.features == features) else { return true };
        if !last.errors.is_empty() && last.at.elapsed() >= RETRY_DELAY {
            return true;
        }
        is_wanted
            && (last.foreign_transactions != foreign_transactions
                || last.at.elapsed() >= RECHECK_INTERVAL
                || self.firewalls.has_legacy_changed().await)
    }
}

impl HostNetwork {
    /// Watches the firewalls until the network is closed or dropped.
    pub(super) fn watch_firewalls(&self) {
        let weak = Arc::downgrade(&self.shared);
        cluster_async::spawn(async move {
            while let Some(network) = weak.upgrade().map(|shared| Self { shared }) {
                if network.shared.state.lock().await.closed {
                    return;
                }
                network.sync_firewalls().await;
                drop(network);
                cluster_async::tick(POLL_INTERVAL).await;
            }
        });
    }

    /// Synchronizes the firewalls immediately if the host has just joined or left a cluster. After
    /// leaving, it also removes the sandboxes of the checks.
    pub(super) async fn follow_membership(&self, was_in_cluster: bool) {
        if was_in_cluster != self.is_in_cluster() {
            let network = self.clone();
            let follow = async move {
                network.sync_firewalls().await;
                if was_in_cluster {
                    network.remove_sandboxes(&mut *network.shared.checker.lock().await).await;
                }
            };
            let _ = tokio::time::timeout(SYNC_WAIT_TIMEOUT, cluster_async::spawn(follow)).await;
        }
    }

    /// Synchronizes the firewalls if that is due, and returns the errors of the last attempt.
    pub(super) async fn sync_firewalls(&self) -> Vec<String> {
        let mut firewall = self.shared.firewall.lock().await;
        let is_wanted = self.is_in_cluster() && !self.shared.state.lock().await.closed;
        let foreign_transactions = self.foreign_transactions().await;
        let features = crate::rules::desired::own_view(&self.view())
            .map(|own| Features { tunnels: own.overlay.is_some(), ipv6: own.ipv6 })
            .unwrap_or_default();
        if firewall.is_due(is_wanted, features, foreign_transactions).await {
            let synced = firewall.firewalls.sync(is_wanted, features).await;
            let last = firewall.last.take();
            for error in synced.errors.iter().filter(|error| last.as_ref().is_none_or(|last| !last.errors.contains(error))) {
                tracing::warn!(%error, "failed to update the cluster's rules in the host's firewall");
            }
            if synced.changed && is_wanted && last.is_some_and(|last| last.was_wanted && last.features == features) {
                tracing::info!("the host's firewall has changed, and the cluster's rules in it were updated");
                self.shared.report.send_modify(|report| {
                    report.repairs += 1;
                    report.repaired = Some("the rules in the host's firewall".to_owned());
                });
            }
            firewall.last =
                Some(LastSync { at: Instant::now(), was_wanted: is_wanted, features, foreign_transactions, errors: synced.errors });
        }
        firewall.last.as_ref().map(|last| last.errors.clone()).unwrap_or_default()
    }

    /// Returns a number that changes with each nftables transaction that was not on our own table.
    async fn foreign_transactions(&self) -> Option<u32> {
        let netfilter = self.shared.rules.lock().await;
        Some(netfilter.generation().ok()?.wrapping_sub(self.shared.transactions.load(Ordering::Relaxed)))
    }
}
