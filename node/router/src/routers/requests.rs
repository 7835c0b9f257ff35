//! Collects the routers' requests for the archive, and their failures for the judge of releases.

use cluster_types::evidence::{TrafficQuery, TrafficReport};

use super::Routers;
use super::handle::{call, call_without_timeout};
use crate::control_socket::ControlRequest;

impl Routers {
    /// Returns what the active router knows about the failing requests of some services, and applies their diversions.
    pub async fn report_traffic(&self, queries: Vec<TrafficQuery>) -> Vec<TrafficReport> {
        let Some(socket) = self.sockets.borrow().last().cloned() else { return Vec::new() };
        call(&socket, &ControlRequest::Report(queries), &[]).await.map(|(reports, _)| reports).unwrap_or_default()
    }

    /// Waits until there may be requests to collect. While a router is being replaced, that is always the case.
    pub async fn wait_for_requests(&self) {
        let mut sockets = self.sockets.subscribe();
        let current = sockets.borrow_and_update().clone();
        match current.as_slice() {
            [] => drop(sockets.changed().await),
            [only] => tokio::select! {
                _ = sockets.changed() => {}
                _ = call_without_timeout::<()>(only, &ControlRequest::Uncollected, &[]) => {}
            },
            _ => {}
        }
    }

    /// Returns the names of the services that have new requests, each with the lines for its archive.
    pub async fn collect_requests(&self) -> Vec<(String, String)> {
        let (sockets, mut all) = (self.sockets.borrow().clone(), Vec::new());
        for socket in sockets {
            all.extend(call::<Vec<(String, String)>>(&socket, &ControlRequest::Collect, &[]).await.unwrap_or_default().0);
        }
        all
    }
}
