//! The host's use of divided services: the connections that it sends to them, and the DNS queries that need more
//! endpoints than it has.

use cluster_async::compile_once;
use cluster_types::{ServiceId, ViewKey};

use super::*;
use crate::rules::desired::counter_chain;

impl HostNetwork {
    /// Returns the number of connections that this host has forwarded to a divided service. The number starts at zero
    /// again when the rules are rewritten.
    #[compile_once]
    pub async fn connection_count(&self, service: ServiceId) -> Option<u64> {
        self.shared.rules.lock().await.counter(&self.shared.places.table, &counter_chain(service)).ok().flatten()
    }

    /// Returns a receiver for the divided services of which a DNS query is waiting for all endpoints.
    #[must_use]
    pub fn queried_services(&self) -> watch::Receiver<BTreeSet<ServiceId>> {
        self.shared.queried.subscribe()
    }

    /// Asks for all endpoints of these services, and waits until the view has them.
    pub(super) async fn complete_services(self, services: Vec<ServiceId>) {
        for &service in &services {
            if self.shared.queried.send_if_modified(|queried| queried.insert(service)) {
                // The request outlasts the query, which may time out.
                let (queried, mut views) = (self.shared.queried.clone(), self.views());
                cluster_async::spawn(async move {
                    let _ = views.wait_for(|view| !is_partial(view, service)).await;
                    queried.send_if_modified(|queried| queried.remove(&service));
                });
            }
        }
        let _ = self.views().wait_for(|view| !services.iter().any(|service| is_partial(view, *service))).await;
    }
}

fn is_partial(view: &ViewItems, service: ServiceId) -> bool {
    matches!(view.get(&ViewKey::Service(service)).map(|item| &**item), Some(ViewItem::Service(service)) if service.is_partial())
}
