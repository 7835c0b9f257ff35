//! Measures how this host uses the services that are divided into groups of endpoints, for the managers.

mod meter;

use std::sync::Arc;
use std::time::Duration;

use cluster_network::HostNetwork;
use cluster_router::Routers;
use cluster_types::{Demand, Demands, ServiceView, ViewItem, ViewItems};
use tokio::sync::watch;
use tokio::time::Instant;

use self::meter::{DemandMeter, Reading};

const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);

fn divided(view: &ViewItems) -> impl Iterator<Item = &ServiceView> {
    view.values().filter_map(|item| if let ViewItem::Service(service) = &**item { service.groups.and(Some(service)) } else { None })
}

/// Returns the demand before anything has been measured, so that a restart does not cost the host its whole services.
pub(crate) fn initial(view: &ViewItems) -> Demands {
    divided(view)
        .filter(|service| !service.is_partial())
        .map(|service| (service.id, Demand { has_all: true, ..Demand::default() }))
        .collect()
}

/// Publishes the demand until the future is dropped. It sleeps while no service is divided.
pub(crate) async fn measure(network: HostNetwork, routers: Arc<Routers>, demands: watch::Sender<Demands>) {
    let (mut views, mut queried, mut meter) = (network.views(), network.queried_services(), DemandMeter::default());
    loop {
        let (view, wanted) = (Arc::clone(&views.borrow_and_update()), queried.borrow_and_update().clone());
        let routed = Vec::from_iter(divided(&view).filter(|service| service.routes.is_some()).map(|service| service.name.clone()));
        let (loads, mut readings) = (routers.loads(routed).await, Vec::new());
        for service in divided(&view) {
            readings.push(Reading {
                service: service.id,
                connections: network.connection_count(service.id).await,
                router: loads.get(&service.name).copied(),
                is_queried: wanted.contains(&service.id) && service.is_partial(),
                has_all: !service.is_partial(),
            });
        }
        demands.send_if_modified(|reported| meter.update(&readings, Instant::now().into_std(), reported));
        tokio::select! {
            Ok(()) = views.changed(), if readings.is_empty() => {}
            () = tokio::time::sleep(SAMPLE_INTERVAL), if !readings.is_empty() => {}
            Ok(()) = queried.changed() => {}
            else => return,
        }
    }
}
