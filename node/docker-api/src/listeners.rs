//! Who gets to docker's API: the operator at its socket, containers at theirs, and others over TLS where that is switched on.
//!
//! What is said there is `cluster-docker-api`'s. Which container gets which socket is the runtime's.

mod authority;
mod clients;
mod connection;
mod port;

use std::fs;
use std::io;
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::PermissionsExt as _;
use std::sync::Arc;

use crate::endpoints::Access;
use crate::engine::Engine;
use crate::wire::serve;
use cluster_runtime::DockerSockets;
use futures::future::OptionFuture;
use tokio::net::{TcpListener, UnixListener};

pub use authority::Papers;
pub use clients::{Client, Clients};

use cluster_host::config::DaemonConfig;
use cluster_host::error::DaemonError;
use cluster_host::socket;

/// Where the sockets of containers are.
pub fn sockets(config: &DaemonConfig) -> DockerSockets {
    DockerSockets(config.data_dir.join("docker"))
}

/// Opens the ways beside the operator's socket. All are served for as long as the result is awaited.
pub async fn open(
    config: &DaemonConfig,
    engine: Arc<Engine>,
    operator: UnixListener,
) -> Result<impl Future<Output = ()> + use<>, DaemonError> {
    let listen = |access| listen(&sockets(config), access).map_err(DaemonError::host("opening docker's socket for containers"));
    let (read, full) = (listen("read")?, listen("full")?);
    let port = OptionFuture::from(config.docker.map(TcpListener::bind)).await.transpose();
    let port = port.map_err(DaemonError::host("opening the port for docker's clients (--docker-addr)"))?;
    let port = OptionFuture::from(port.map(|port| port::serve(Arc::clone(&engine), port, Clients::of(&config.data_dir))));
    // A task for each: who floods one holds up no other.
    let mut tasks = tokio::task::JoinSet::new();
    for (listener, access) in [(operator, Access::Full), (full, Access::Full), (read, Access::Read)] {
        tasks.spawn(serve(Arc::clone(&engine), listener, access).map_err(DaemonError::host("watching docker's clients"))?);
    }
    Ok(async move { drop(tokio::join!(tasks.join_all(), port)) })
}

fn listen(sockets: &DockerSockets, access: &str) -> io::Result<UnixListener> {
    let path = sockets.path(access)?;
    // By way of its folder, for the path of a socket has 107 bytes at most.
    let folder = fs::File::open(path.parent().unwrap_or(&path))?;
    let near = std::path::PathBuf::from(format!("/proc/self/fd/{}", folder.as_raw_fd()));
    let listener = socket::listen(&near.join(path.file_name().unwrap_or_default()))?;
    fs::set_permissions(path, fs::Permissions::from_mode(0o666))?;
    Ok(listener)
}
