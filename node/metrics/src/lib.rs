//! The daemon's monitoring endpoints: `/metrics` for Prometheus and `/healthz` for health checks.
//! They are disabled unless an address is configured
//! (docs/decisions/0020-opt-in-metrics-endpoint.md).
//!
//! Metrics are collected from the current state on each scrape, and the result is cached for one
//! second.

mod agent;
mod health;
mod manager;
mod page;
mod process;
mod routes;
mod server;
mod swarm;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use cluster_agent::DataPath;
use hyper::body::Bytes;
use tokio::net::TcpListener;
use tokio::sync::Mutex;
use tokio::time::timeout;
use tokio_util::task::AbortOnDropHandle;

use cluster_host::DaemonError;
use cluster_image::ImageStore;
use cluster_membership::{Membership, NodeHandle};
use cluster_runtime::Runtime;

use page::Page;

/// How long the rendered metrics are cached.
const CACHE_TTL: Duration = Duration::from_secs(1);
/// How long to wait for a membership change to finish. After that, the cached node handle is used.
const MEMBERSHIP_TIMEOUT: Duration = Duration::from_millis(500);

/// The parts of the daemon that metrics are read from.
pub struct Sources {
    /// The host's membership in a cluster.
    pub membership: Arc<Membership>,
    /// The container runtime.
    pub runtime: Arc<dyn Runtime>,
    /// The image store. The fake runtime has none.
    pub images: Option<ImageStore>,
    /// The network and the router.
    pub data_path: Arc<dyn DataPath>,
    /// The volumes that have a standby. The fake runtime has none.
    pub standbys: Option<cluster_standby::Standbys>,
}

/// Renders and caches the responses.
struct Exporter {
    sources: Sources,
    part: Mutex<Option<NodeHandle>>,
    page: Mutex<Option<(Instant, Bytes)>>,
}

/// Serves the endpoints on `address` until the returned handle is dropped.
///
/// # Errors
/// The address cannot be bound.
pub async fn open(address: SocketAddr, sources: Sources) -> Result<AbortOnDropHandle<()>, DaemonError> {
    let listener = TcpListener::bind(address).await.map_err(|error| DaemonError::Host {
        step: "failed to open the metrics port",
        reason: format!("cannot listen on {address}: {error}; choose another --metrics-addr"),
    })?;
    let monitor = Arc::new(Exporter { sources, part: Mutex::default(), page: Mutex::default() });
    Ok(AbortOnDropHandle::new(cluster_async::spawn(server::serve(listener, monitor))))
}

impl Exporter {
    /// Returns the rendered metrics, from the cache if they are recent.
    async fn metrics(&self) -> Bytes {
        let mut last = self.page.lock().await;
        match &*last {
            Some((made, page)) if made.elapsed() < CACHE_TTL => page.clone(),
            Some(_) | None => {
                let page = self.render().await;
                *last = Some((Instant::now(), page.clone()));
                page
            }
        }
    }

    async fn render(&self) -> Bytes {
        let (part, mut page) = (self.node().await, Page::default());
        process::write(&mut page);
        agent::write(&mut page, &self.sources, part.as_ref()).await;
        let lags = if let Some(standbys) = &self.sources.standbys { standbys.lags().await } else { Default::default() };
        let mut family = page.gauge("cluster_standby_lag_seconds", "Age of the standby's copy of a volume on this node.");
        lags.iter().for_each(|(volume, lag)| family.sample(&[("volume", volume)], lag.as_secs_f64()));
        let raft = part.as_ref().and_then(|part| part.raft.as_ref());
        manager::write(&mut page, raft);
        routes::write(&mut page, &self.sources.data_path.traffic(Vec::new()).await, raft);
        page.into_text().into()
    }

    /// Checks the daemon's health. The error is the reason that it is unhealthy.
    async fn health(&self) -> Result<(), &'static str> {
        health::check(self.node().await.as_ref())
    }

    /// Returns the running node, or `None` if the host is not in a cluster.
    async fn node(&self) -> Option<NodeHandle> {
        let mut known = self.part.lock().await;
        if let Ok(node) = timeout(MEMBERSHIP_TIMEOUT, self.sources.membership.node()).await {
            *known = node;
        }
        known.clone()
    }
}
