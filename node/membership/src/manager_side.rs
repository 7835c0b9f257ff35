//! The manager components of a node: the TLS listener, the Raft instance and the manager itself.
//! They run while the node's certificate has the manager role.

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
use crate::service_switch::ServiceSwitch;
use cluster_host::config::DaemonConfig;
use cluster_host::error::DaemonError;

/// How long to wait for a recently closed port to become free.
const PORT_RELEASE_TIMEOUT: Duration = Duration::from_secs(1);

/// Returns the error for requests that arrive after the port is open but before the manager has
/// started.
fn not_ready() -> Status {
    Status::failed_precondition("this manager is not ready yet")
}

/// The TLS listener to which other nodes connect.
pub(crate) struct ManagerListener {
    gate: ServiceSwitch,
    stop: CancellationToken,
    server: JoinHandle<()>,
}

/// A running manager.
pub(crate) struct ManagerSide {
    pub(crate) manager: Manager,
    port: ManagerListener,
    encryption: JoinHandle<()>,
}

impl ManagerListener {
    /// Starts listening. Requests fail with a "not ready" error until a manager is started.
    pub(crate) async fn open(config: &DaemonConfig, credentials: &Credentials, advertise: SocketAddr) -> Result<Self, DaemonError> {
        let needs_ipv6 = advertise.is_ipv6() && config.listen.ip().is_unspecified();
        let listen = if needs_ipv6 { (std::net::Ipv6Addr::UNSPECIFIED, config.listen.port()).into() } else { config.listen };
        let listener = bind(listen).await.map_err(|error| DaemonError::Host {
            step: "failed to open the manager port",
            reason: format!("cannot listen on {}: {error}; choose another --listen-addr", config.listen),
        })?;
        let tls = tls::server_config(credentials).map_err(DaemonError::host("failed to set up TLS"))?;
        let (gate, stop) = (ServiceSwitch::closed(not_ready), CancellationToken::new());
        let routes = gate.routes(Routes::default());
        let (connections, stopped) = (incoming::tls(listener, tls), stop.clone());
        let server = cluster_async::spawn(async move {
            if let Err(error) = incoming::serve_tls(routes, connections, Box::pin(stopped.cancelled_owned())).await {
                tracing::error!(%error, "the manager's listener failed");
            }
        });
        Ok(Self { gate, stop, server })
    }

    pub(crate) async fn close(self) {
        self.gate.close();
        self.stop.cancel();
        // Clients can keep streams open indefinitely, so abort the task instead of waiting for
        // them.
        self.server.abort();
        let _ = self.server.await;
    }
}

/// Binds the port. Retries briefly if it is in use, because this node's previous listener may still
/// hold it.
async fn bind(address: SocketAddr) -> io::Result<TcpListener> {
    let until = Instant::now() + PORT_RELEASE_TIMEOUT;
    loop {
        match cluster_host::tcp::listen_for_nodes(address).await {
            Err(error) if error.kind() == io::ErrorKind::AddrInUse && Instant::now() < until => {
                tokio::time::sleep(PORT_RELEASE_TIMEOUT / 20).await
            }
            bound => return bound,
        }
    }
}

impl ManagerSide {
    /// Starts the manager on top of `raft`, and serves it on `port` and on the host's Unix socket.
    /// `advertise` is the node's address.
    pub(crate) fn start(host: &Host, raft: Raft, credentials: &Credentials, port: ManagerListener, advertise: SocketAddr) -> Self {
        let (certificate_lifetime, prober) = (host.config.certificate_life, prober::for_host(host, advertise));
        // Agents need time to find a restarted manager. The first manager of a new cluster has no
        // other agents to wait for.
        let search = if raft.view().node_count() > 1 { cluster_manager::MAX_LEADER_SEARCH_TIME } else { Duration::ZERO };
        let history_dir = Some(host.history_dir());
        let settings =
            ManagerConfig { certificate_lifetime, search, prober, history_dir, tags: host.engine.tags.clone(), ..ManagerConfig::default() };
        let encryption = cluster_async::spawn(host.encrypted_storage().run(raft.clone()));
        let manager = Manager::start(settings, raft, credentials.clone());
        port.gate.open(with_authorization(manager.serve(), &manager));
        host.control.open(with_authorization(manager.control(), &manager));
        Self { manager, port, encryption }
    }

    /// Stops the listener, the manager and Raft, in that order.
    pub(crate) async fn stop(self, local: &ServiceSwitch) {
        local.close();
        self.port.close().await;
        let raft = self.manager.raft().clone();
        self.manager.stop().await;
        raft.shutdown().await;
        // Wait for the encryption task, because it writes files that the caller may remove next.
        let _ = self.encryption.await;
    }
}

/// Adds the authorization layer to `routes`. It wraps the manager's services rather than the
/// listener, because it needs the manager to look up nodes.
fn with_authorization(routes: Routes, manager: &Manager) -> Routes {
    Routes::from(routes.into_axum_router().layer(AuthzLayer::new(manager.identity_lookup())))
}

/// Returns the Raft configuration of this node.
pub(crate) fn raft_config(host: &Host, identity: &StoredIdentity, credentials: &Credentials, raft_id: u64) -> RaftConfig {
    RaftConfig {
        dir: host.config.data_dir.join("raft"),
        raft_id,
        cluster_id: credentials.identity().cluster,
        address: identity.advertise,
        dial: Arc::new(ManagerDial(credentials.clone())),
        timing: Timing::default(),
        seals: host.keyring.key_set().clone(),
    }
}
