//! The host's use of divided services: the connections that it sends to them, the DNS queries that need more
//! endpoints than it has, and the checks of its groups while it has no manager.

use std::sync::atomic::Ordering;
use std::time::Duration;

use cluster_async::compile_once;
use cluster_types::{ServiceId, ViewKey};

use futures::future::join_all;
use tokio::net::TcpStream;

use super::*;
use crate::rules::desired::counter_chain;
use crate::spares::{GroupDoubt, GroupDoubts, checked_endpoints};

const CONNECT_TIMEOUT: Duration = Duration::from_millis(1_500);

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

    /// Moves the traffic to the spares if a whole group has died while no manager can say so, and back afterwards.
    pub(super) async fn check_groups(&self) {
        let (view, mut doubts) = (self.view(), GroupDoubts::new());
        if self.shared.is_alone.load(Ordering::Relaxed) {
            doubts.extend(join_all(view.values().map(|item| check_group(item))).await.into_iter().flatten());
        }
        if self.shared.doubts.send_replace(doubts.clone()) == doubts {
            return;
        }
        tracing::warn!(services = doubts.len(), "the services that use spare replicas because no manager is reachable have changed");
        let mut state = self.shared.state.lock().await;
        self.shared.view.send_modify(|_| {});
        if !state.closed
            && let Err(error) = self.write_rules(&mut state).await
        {
            tracing::warn!(%error, "failed to switch to other replicas; retrying");
        }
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

async fn check_group(item: &ViewItem) -> Option<(ServiceId, GroupDoubt)> {
    let ViewItem::Service(service) = item else { return None };
    service.is_partial().then_some(())?;
    let Some(endpoints) = checked_endpoints(service) else { return Some((service.id, GroupDoubt::Unchecked)) };
    let accepts = async |endpoint| matches!(tokio::time::timeout(CONNECT_TIMEOUT, TcpStream::connect(endpoint)).await, Ok(Ok(_)));
    (!join_all(endpoints.into_iter().map(accepts)).await.contains(&true)).then_some((service.id, GroupDoubt::Dead))
}

fn is_partial(view: &ViewItems, service: ServiceId) -> bool {
    matches!(view.get(&ViewKey::Service(service)).map(|item| &**item), Some(ViewItem::Service(service)) if service.is_partial())
}
