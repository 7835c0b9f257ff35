//! The data path of a fake agent. It configures nothing, but shows how complete its network view is.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use cluster_agent::{DataPath, NoDataPath};
use cluster_types::{NodeNetwork, ServiceId, Version, ViewItem, ViewItems, ViewKey};
use tokio::sync::watch;

/// Counts the endpoints in the latest view.
#[derive(Default)]
pub(crate) struct EndpointCounter(AtomicUsize);

impl EndpointCounter {
    pub(crate) fn count(&self) -> u64 {
        self.0.load(Ordering::Relaxed) as u64
    }
}

#[tonic::async_trait]
impl DataPath for EndpointCounter {
    async fn apply(&self, items: &Arc<ViewItems>, _: Version) -> Result<(), String> {
        let services = items.range(ViewKey::Service(ServiceId::from_bits(0))..);
        let networks =
            services.flat_map(|(_, item)| if let ViewItem::Service(service) = &**item { service.networks.as_slice() } else { &[] });
        self.0.store(networks.map(|network| network.endpoints.len()).sum(), Ordering::Relaxed);
        Ok(())
    }

    fn report(&self) -> watch::Receiver<NodeNetwork> {
        NoDataPath.report()
    }
}
