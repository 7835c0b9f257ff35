//! Failure detection while the node is disconnected from the managers, which normally report lost
//! nodes. The host pings its peers itself and stops sending connections to unreachable ones.

use std::sync::atomic::Ordering;

use super::*;
use crate::ping;

impl HostNetwork {
    /// Sets whether the node is disconnected from the managers. While it is, no view updates
    /// arrive, even if nodes fail.
    pub fn set_disconnected(&self, is_alone: bool) {
        self.shared.is_alone.store(is_alone, Ordering::Relaxed);
    }

    /// Pings the peers that need checking and applies the results.
    pub(super) async fn ping_peers(&self) {
        let is_alone = self.shared.is_alone.load(Ordering::Relaxed);
        let asked = {
            let State { silence, told, .. } = &mut *self.shared.state.lock().await;
            silence.peers_to_ping(told, is_alone)
        };
        let mut answered = BTreeSet::new();
        if !asked.is_empty() {
            let hosts = asked.clone();
            match cluster_async::spawn_blocking(move || ping::reachable_hosts(&hosts)).await {
                Ok(Ok(hosts)) => answered = hosts,
                error => return tracing::debug!(?error, "failed to ping the other nodes"),
            }
        }
        let mut state = self.shared.state.lock().await;
        state.silence.record_replies(&asked, &answered, is_alone);
        self.apply_reachability(&mut state).await;
    }

    /// Recomputes the effective view from the set of unreachable peers, and applies it if it has
    /// changed.
    async fn apply_reachability(&self, state: &mut State) {
        let (old, new) = (self.view(), state.view());
        if state.closed || Arc::ptr_eq(&old, &new) || old == new {
            return;
        }
        tracing::warn!("peer reachability changed while disconnected from the managers; routing only to reachable nodes");
        self.shared.view.send_replace(Arc::clone(&new));
        if let Err(error) = self.reconcile(state).await {
            tracing::warn!(%error, "failed to apply the last known network state; retrying");
        }
        self.flush_conntrack(removed_addresses(&old, &new, ServiceNetworkView::targets), FlushScope::DnatUdp).await;
    }
}
