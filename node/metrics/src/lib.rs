//! What a monitor may ask this daemon: `/metrics` for Prometheus, and `/healthz`, whether it does what it is for. Off unless it is given an
//! address (docs/decisions/0020-metrics-are-off-until-asked-for.md).
//!
//! Nothing is counted beforehand: a page is made of what is, when it is asked for, and serves all who ask within a second.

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

/// For so long a page is not made anew, however many ask.
const FRESH: Duration = Duration::from_secs(1);
/// How long it is waited for a membership that is changing. After that what was known last counts.
const PATIENCE: Duration = Duration::from_millis(500);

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
}

/// Renders and caches the responses.
struct Monitor {
    sources: Sources,
    part: Mutex<Option<NodeHandle>>,
    page: Mutex<Option<(Instant, Bytes)>>,
}

/// Opens the port and serves it for as long as the result lives.
///
/// # Errors
/// When the address cannot be used.
pub async fn open(address: SocketAddr, sources: Sources) -> Result<AbortOnDropHandle<()>, DaemonError> {
    let listener = TcpListener::bind(address).await.map_err(|error| DaemonError::Host {
        step: "opening the port for monitors",
        reason: format!("{address} cannot be used: {error}; choose another --metrics-addr"),
    })?;
    let monitor = Arc::new(Monitor { sources, part: Mutex::default(), page: Mutex::default() });
    Ok(AbortOnDropHandle::new(tokio::spawn(server::serve(listener, monitor))))
}

impl Monitor {
    /// The page of metrics.
    async fn metrics(&self) -> Bytes {
        let mut last = self.page.lock().await;
        match &*last {
            Some((made, page)) if made.elapsed() < FRESH => page.clone(),
            Some(_) | None => {
                let page = self.page().await;
                *last = Some((Instant::now(), page.clone()));
                page
            }
        }
    }

    async fn page(&self) -> Bytes {
        let (part, mut page) = (self.part().await, Page::default());
        process::write(&mut page);
        agent::write(&mut page, &self.sources, part.as_ref()).await;
        let raft = part.as_ref().and_then(|part| part.raft.as_ref());
        manager::write(&mut page, raft);
        routes::write(&mut page, &self.sources.data_path.traffic(Vec::new()).await, raft);
        page.into_text().into()
    }

    /// Why this daemon does not do what it is for, when it does not.
    async fn health(&self) -> Result<(), &'static str> {
        health::judge(self.part().await.as_ref())
    }

    /// This node's part in its cluster; none when it is in none.
    async fn part(&self) -> Option<NodeHandle> {
        let mut known = self.part.lock().await;
        if let Ok(node) = timeout(PATIENCE, self.sources.membership.node()).await {
            *known = node;
        }
        known.clone()
    }
}
