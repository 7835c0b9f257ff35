//! The data path of a fake agent. It configures nothing, but shows how complete its network view is.

use std::sync::{Arc, Mutex, PoisonError};

use cluster_agent::{DataPath, NoDataPath};
use cluster_types::{NodeNetwork, ServiceId, Version, ViewItem, ViewItems, ViewKey};
use tokio::sync::watch;

/// Counts the endpoints in the latest view. A benchmark has only one service.
#[derive(Default)]
pub(crate) struct EndpointCounter(Mutex<Option<(Option<u16>, u64)>>);

impl EndpointCounter {
    /// Returns the node's group if it has only one, and the number of endpoints to which it would send traffic.
    pub(crate) fn count(&self) -> Option<(Option<u16>, u64)> {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner)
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
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = count;
        Ok(())
    }

    fn report(&self) -> watch::Receiver<NodeNetwork> {
        NoDataPath.report()
    }
}
