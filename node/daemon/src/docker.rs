//! Serves docker's API beside the daemon's own socket. Who may open the one may open the other.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use cluster_api::DEFAULT_SOCKET;
use cluster_client::{Client, Target};
use cluster_docker_api::{Commit, Engine};
use tokio_util::task::AbortOnDropHandle;

use crate::error::DaemonError;
use crate::host::Host;
use crate::{docker_access, socket};

/// Opens the socket. It is served until the result is dropped.
pub(crate) async fn open(host: &Host) -> Result<AbortOnDropHandle<()>, DaemonError> {
    let step = "opening the socket for docker's clients";
    let listener = socket::listen(&beside(&host.config.socket)).map_err(DaemonError::host(step))?;
    let target = Target { host: cluster_client::Host::Socket(host.config.socket.clone()), proof: None, name: None };
    let client = Client::open(&target, |_| {}).await.map_err(|failure| DaemonError::Host { step, reason: failure.what })?;
    let store = Arc::clone(&host.containers.store);
    let commit: Commit = Box::new(move |task, wanted| {
        let store = Arc::clone(&store);
        Box::pin(async move { store.commit(task, wanted).await })
    });
    let engine = Arc::new(Engine::new(client, host.containers.plain.clone(), commit).with_builder(host.containers.builder.clone()));
    Ok(AbortOnDropHandle::new(tokio::spawn(docker_access::open(&host.config, engine, listener).await?)))
}

/// Where the socket is of the daemon that has this one. Several daemons may have theirs in one folder.
#[must_use]
pub fn beside(socket: &Path) -> PathBuf {
    if socket.file_name() == Path::new(DEFAULT_SOCKET).file_name() {
        socket.with_file_name("docker.sock")
    } else {
        socket.with_extension("docker.sock")
    }
}
