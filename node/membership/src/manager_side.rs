//! A node's manager side: its TLS port, its part of Raft, and the manager over both. Started when the node's certificate says manager and
//! stopped when it no longer does.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use cluster_api::authz::AuthzLayer;
use cluster_api::{Credentials, incoming, tls};
use cluster_manager::{Manager, ManagerConfig};
use cluster_raft::{Raft, RaftConfig, Timing};
use tokio::net::TcpListener;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use tonic::Status;
use tonic::service::Routes;

use crate::dial::ManagerDial;
use crate::host::Host;
use crate::identity_store::StoredIdentity;
use crate::prober;
use crate::service_switch::Gate;
use cluster_host::config::DaemonConfig;
use cluster_host::error::DaemonError;

/// How long a port that was closed may take to be free.
const RELEASE: Duration = Duration::from_secs(1);

/// What the port of a manager that has no seat yet answers: there is somebody, but no service.
fn not_yet() -> Status {
    Status::failed_precondition("this manager is not ready yet")
}

/// The port for other nodes.
pub(crate) struct Port {
    gate: Gate,
    stop: CancellationToken,
    server: JoinHandle<()>,
}

/// A running manager.
pub(crate) struct ManagerSide {
    pub(crate) manager: Manager,
    port: Port,
    sealing: JoinHandle<()>,
}

impl Port {
    /// Opens it: until a manager is behind it, every call is told to wait.
    pub(crate) async fn open(config: &DaemonConfig, credentials: &Credentials) -> Result<Self, DaemonError> {
        let listener = bind(config.listen).await.map_err(|error| DaemonError::Host {
            step: "opening the managers' port",
            reason: format!("{} cannot be used: {error}; choose another --listen-addr", config.listen),
        })?;
        let tls = tls::server_config(credentials).map_err(DaemonError::host("setting TLS up"))?;
        let (gate, stop) = (Gate::closed(not_yet), CancellationToken::new());
        let routes = gate.routes(Routes::default());
        let (connections, stopped) = (incoming::tls(listener, tls), stop.clone());
        let server = tokio::spawn(async move {
            let server = incoming::server().add_routes(routes);
            if let Err(error) = server.serve_with_incoming_shutdown(connections, stopped.cancelled_owned()).await {
                tracing::error!(%error, "the managers' port has closed");
            }
        });
        Ok(Self { gate, stop, server })
    }

    pub(crate) async fn close(self) {
        self.gate.close();
        self.stop.cancel();
        // Streams may stay open for as long as their other end likes: they end with the task.
        self.server.abort();
        let _ = self.server.await;
    }
}

/// The port may be another's for a moment: that of this very node, which has just stopped.
async fn bind(address: SocketAddr) -> io::Result<TcpListener> {
    let until = Instant::now() + RELEASE;
    loop {
        match TcpListener::bind(address).await {
            Err(error) if error.kind() == io::ErrorKind::AddrInUse && Instant::now() < until => tokio::time::sleep(RELEASE / 20).await,
            bound => return bound,
        }
    }
}

impl ManagerSide {
    /// Starts the manager over its part of Raft and puts it behind the port, and behind this host's socket. `advertise` is its
    /// node's address.
    pub(crate) fn start(host: &Host, raft: Raft, credentials: &Credentials, port: Port, advertise: SocketAddr) -> Self {
        let (certificate_lifetime, prober) = (host.config.certificate_life, prober::of(host, advertise));
        // Agents look for a manager that comes back; the first one of a new cluster is found by those that join.
        let search = if raft.view().node_count() > 1 { cluster_manager::MAX_LEADER_SEARCH_TIME } else { Duration::ZERO };
        let settings = ManagerConfig { certificate_lifetime, search, prober, tags: host.engine.tags.clone(), ..ManagerConfig::default() };
        let sealing = tokio::spawn(host.sealed().follow(raft.clone()));
        let manager = Manager::start(settings, raft, credentials.clone());
        port.gate.open(guarded(manager.serve(), &manager));
        host.control.open(guarded(manager.control(), &manager));
        Self { manager, port, sealing }
    }

    /// Stops it: the port first, then leading, then Raft.
    pub(crate) async fn stop(self, local: &Gate) {
        local.close();
        self.port.close().await;
        let raft = self.manager.raft().clone();
        self.manager.stop().await;
        raft.shutdown().await;
        // It writes: what comes next may be that its files go.
        let _ = self.sealing.await;
    }
}

/// The guard is part of what is behind the door: it knows the nodes only when there is a manager.
fn guarded(routes: Routes, manager: &Manager) -> Routes {
    Routes::from(routes.into_axum_router().layer(AuthzLayer::new(manager.identity_lookup())))
}

/// How this node's Raft is started.
pub(crate) fn raft_config(host: &Host, identity: &StoredIdentity, credentials: &Credentials, raft_id: u64) -> RaftConfig {
    RaftConfig {
        dir: host.config.data_dir.join("raft"),
        raft_id,
        cluster_id: credentials.identity().cluster,
        address: identity.advertise,
        dial: Arc::new(ManagerDial(credentials.clone())),
        timing: Timing::default(),
        seals: host.keyring.seals().clone(),
    }
}
