//! Connects the tunnels to the rest of the host's network, and runs their probes.

use std::time::Duration;

use cluster_async::compile_once;

use super::*;
use crate::tunnel::{Host, PeerPath};

const PROBE_INTERVAL: Duration = Duration::from_secs(1);

impl HostNetwork {
    /// Returns the current paths to the other nodes, if the overlay is encrypted.
    #[compile_once]
    pub async fn paths(&self) -> Vec<PeerPath> {
        let state = self.shared.state.lock().await;
        state.tunnels.paths(&state.told)
    }

    /// Returns the view for load balancing, which prefers nearby replicas and avoids spares. The receivers of
    /// [`HostNetwork::views`] are notified when it changes.
    #[must_use]
    pub fn balancing_view(&self) -> Arc<ViewItems> {
        let nearby = crate::nearby::prefer_nearby(&self.view(), &self.shared.distant.borrow());
        crate::spares::choose_endpoints(nearby, &self.shared.doubts.borrow())
    }

    /// Makes the WireGuard devices match the view, or removes them if the network is closed.
    pub(super) async fn sync_tunnels(&self, state: &mut State) {
        let (shared, dir) = (&self.shared, self.shared.config.dir.join("tunnels"));
        let host = Host {
            handle: &shared.handle,
            names: &shared.places,
            dir: &dir,
            underlay: state.underlay.as_ref(),
            addresses: &state.addresses,
        };
        let view = if state.closed { Arc::default() } else { Arc::clone(&state.told) };
        if state.tunnels.sync(&host, &view).await {
            state.known = false;
        }
        let distant = state.tunnels.distant_peers();
        if shared.distant.send_replace(distant.clone()) != distant {
            shared.view.send_modify(|_| {});
        }
    }

    /// Probes the peers in the background until the network is closed or dropped.
    pub(super) fn spawn_tunnel_probes(&self) {
        let weak = Arc::downgrade(&self.shared);
        cluster_async::spawn(async move {
            while let Some(network) = weak.upgrade().map(|shared| Self { shared }) {
                if !network.probe_tunnels().await {
                    return;
                }
                drop(network);
                cluster_async::tick(PROBE_INTERVAL).await;
            }
        });
    }

    /// Runs one round of probes. Returns false if the network is closed.
    async fn probe_tunnels(&self) -> bool {
        let state = &mut *self.shared.state.lock().await;
        if state.closed {
            return false;
        }
        if !state.tunnels.probe(&state.told, state.underlay.as_ref()).await {
            self.update_report(state, |_| {});
        } else if let Err(error) = self.reconcile(state).await {
            tracing::debug!(%error, "failed to apply a change of the overlay's paths; retrying");
        }
        true
    }
}
