//! Reads what the autoscaler needs from the router processes.

use std::collections::BTreeMap;
use std::time::Duration;

use cluster_types::scaling::RouterLoad;
use tokio::sync::watch;

use super::handle::{call, call_without_timeout};
use super::{POLL_INTERVAL, Routers};
use crate::control_socket::ControlRequest;

const DEMAND_RETRY_DELAY: Duration = Duration::from_secs(1);

impl Routers {
    /// Returns the load of the named services, or nothing if the active router does not respond.
    pub async fn loads(&self, services: Vec<String>) -> BTreeMap<String, RouterLoad> {
        let mut sockets = self.sockets.borrow().clone();
        let Some(active) = sockets.pop().filter(|_| !services.is_empty()) else {
            return services.into_iter().map(|name| (name, RouterLoad::default())).collect();
        };
        let request = &ControlRequest::Loads(services);
        let read = |socket: std::path::PathBuf| async move {
            call::<BTreeMap<String, RouterLoad>>(&socket, request, &[]).await.unwrap_or_default().0
        };
        let mut loads = read(active).await;
        // A retired router can still have WebSockets.
        for socket in sockets {
            for (name, retired) in read(socket).await {
                loads.entry(name).and_modify(|load| {
                    load.open = load.open.saturating_add(retired.open);
                    load.streams = load.streams.saturating_add(retired.streams);
                });
            }
        }
        loads
    }

    /// Returns a receiver for the names of the sleeping services for which requests have begun to wait.
    #[must_use]
    pub fn awaited_services(&self) -> watch::Receiver<Vec<String>> {
        self.awaited.subscribe()
    }

    /// Passes on the active router's demand at once. If one is missed, the next reading shows it.
    pub(super) async fn watch_demand(&self) {
        let mut sockets = self.sockets.subscribe();
        loop {
            let active = sockets.borrow_and_update().last().cloned();
            let follow = async {
                while let Some(socket) = &active {
                    match call_without_timeout(socket, &ControlRequest::Awaited, &[]).await {
                        Ok((names, _)) => drop(self.awaited.send_replace(names)),
                        Err(_) => tokio::time::sleep(DEMAND_RETRY_DELAY).await,
                    }
                    tokio::time::sleep(POLL_INTERVAL).await;
                }
                std::future::pending().await
            };
            tokio::select! {
                _ = sockets.changed() => {}
                () = follow => {}
            }
        }
    }
}
