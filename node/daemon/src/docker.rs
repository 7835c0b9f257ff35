//! Serves the Docker API on a socket next to the daemon's own. Both sockets have the same
//! permissions.

use std::sync::Arc;

use cluster_api::docker_socket;
use cluster_client::{Client, Target};
use cluster_docker_api::{CommitFn, Engine, listeners};
use tokio_util::task::AbortOnDropHandle;

use crate::containers::Containers;
use cluster_host::DaemonConfig;
use cluster_host::error::DaemonError;
use cluster_host::socket;

/// Serves the Docker API until the returned handle is dropped.
pub(crate) async fn open(config: &DaemonConfig, containers: &Containers) -> Result<AbortOnDropHandle<()>, DaemonError> {
    let step = "failed to open the Docker API socket";
    let listener = socket::listen(&docker_socket(&config.socket)).map_err(DaemonError::host(step))?;
    let client = own_client(config).await?;
    let store = Arc::clone(&containers.store);
    let commit: CommitFn = Box::new(move |task, wanted| {
        let store = Arc::clone(&store);
        Box::pin(async move { store.commit(task, wanted).await })
    });
    let engine = Arc::new(
        Engine::new(client, containers.plain.clone(), commit).with_builder(containers.images.as_ref().map(|images| images.builder.clone())),
    );
    Ok(AbortOnDropHandle::new(cluster_async::spawn(listeners::open(config, engine, listener).await?)))
}

/// Returns a client of this daemon, which connects on its first request.
pub(crate) async fn own_client(config: &DaemonConfig) -> Result<Client, DaemonError> {
    let target = Target { host: cluster_client::Host::Socket(config.socket.clone()), proof: None, name: None };
    Client::open(&target, |_| {})
        .await
        .map_err(|failure| DaemonError::Host { step: "failed to create the daemon's own client", reason: failure.what })
}
