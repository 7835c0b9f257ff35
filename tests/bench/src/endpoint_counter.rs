//! The data path of a fake agent. It configures nothing, but shows how complete its network view is.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use cluster_agent::{DataPath, NoDataPath};
use cluster_types::{NodeNetwork, ServiceId, Version, ViewItem, ViewItems, ViewKey};
use tokio::sync::watch;

/// Counts the endpoints in the latest view, and the peers until they are complete. A benchmark has only one service.
pub(crate) struct EndpointCounter {
    endpoints: Mutex<Option<(Option<u16>, u64)>>,
    peers: usize,
    has_all_peers: AtomicBool,
}

impl EndpointCounter {
    pub(crate) fn new(peers: usize) -> Self {
        Self { endpoints: Mutex::default(), peers, has_all_peers: AtomicBool::new(false) }
    }

    /// Returns the node's group if it has only one, and the number of endpoints to which it would send traffic.
    pub(crate) fn count(&self) -> Option<(Option<u16>, u64)> {
        *self.endpoints.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn has_all_peers(&self) -> bool {
        self.has_all_peers.load(Ordering::Relaxed)
    }
}

#[tonic::async_trait]
impl DataPath for EndpointCounter {
    async fn apply(&self, items: &Arc<ViewItems>, _: Version) -> Result<(), String> {
        let count = items.range(ViewKey::Service(ServiceId::from_bits(0))..).find_map(|(_, item)| {
            let ViewItem::Service(service) = &**item else { return None };
            let addresses = service.networks.iter().flat_map(|network| network.endpoints.addresses());
            let used = addresses.filter(|address| service.groups.is_none_or(|groups| !groups.is_spare(*address))).count();
            Some((service.groups.and_then(|groups| groups.own), used as u64))
        });
        *self.endpoints.lock().unwrap_or_else(PoisonError::into_inner) = count;
        if !self.has_all_peers() {
            let known = items.keys().filter(|key| matches!(key, ViewKey::Peer(_))).count();
            self.has_all_peers.store(known >= self.peers, Ordering::Relaxed);
        }
        Ok(())
    }

    fn report(&self) -> watch::Receiver<NodeNetwork> {
        NoDataPath.report()
    }
}
