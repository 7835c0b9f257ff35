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

use cluster_agent::AgentStatus;
use cluster_api::Credentials;
use cluster_raft::Raft;
use hyper::body::Bytes;
use tokio::net::TcpListener;
use tokio::sync::{Mutex, watch};
use tokio::time::timeout;
use tokio_util::task::AbortOnDropHandle;

use crate::daemon::Daemon;
use crate::error::DaemonError;
use crate::member::Member;
use page::Page;

/// For so long a page is not made anew, however many ask.
const FRESH: Duration = Duration::from_secs(1);
/// How long it is waited for a membership that is changing. After that what was known last counts.
const PATIENCE: Duration = Duration::from_millis(500);

/// See the module.
struct Monitor {
    daemon: Arc<Daemon>,
    part: Mutex<Option<Part>>,
    page: Mutex<Option<(Instant, Bytes)>>,
}

/// What a monitor sees of a member of a cluster. It can be read while the membership changes.
#[derive(Clone)]
struct Part {
    agent: watch::Receiver<AgentStatus>,
    credentials: Credentials,
    /// Of a manager.
    raft: Option<Raft>,
    /// How many tasks came to run.
    started: Arc<dyn Fn() -> u64 + Send + Sync>,
}

/// Opens the port and serves it for as long as the result lives.
///
/// # Errors
/// When the address cannot be used.
pub(crate) async fn open(address: SocketAddr, daemon: Arc<Daemon>) -> Result<AbortOnDropHandle<()>, DaemonError> {
    let listener = TcpListener::bind(address).await.map_err(|error| DaemonError::Host {
        step: "opening the port for monitors",
        reason: format!("{address} cannot be used: {error}; choose another --metrics-addr"),
    })?;
    let monitor = Arc::new(Monitor { daemon, part: Mutex::default(), page: Mutex::default() });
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
        agent::write(&mut page, &self.daemon.host, part.as_ref()).await;
        let raft = part.as_ref().and_then(|part| part.raft.as_ref());
        manager::write(&mut page, raft);
        routes::write(&mut page, &self.daemon.host.containers.data_path.traffic(Vec::new()).await, raft);
        page.into_text().into()
    }

    /// Why this daemon does not do what it is for, when it does not.
    async fn health(&self) -> Result<(), &'static str> {
        health::judge(self.part().await.as_ref())
    }

    /// This node's part in its cluster; none when it is in none.
    async fn part(&self) -> Option<Part> {
        let mut known = self.part.lock().await;
        if let Ok(member) = timeout(PATIENCE, self.daemon.member.lock()).await {
            *known = member.as_ref().map(Part::of);
        }
        known.clone()
    }
}

impl Part {
    fn of(member: &Member) -> Self {
        let (agent, started) = (member.agent.watch(), member.agent.started());
        Self { agent, credentials: member.credentials.clone(), raft: member.raft(), started }
    }
}
