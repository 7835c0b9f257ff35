//! The listeners of the Docker API: the operator's socket, the sockets for containers, and an
//! optional TLS port for remote clients.
//!
//! The runtime decides which socket is mounted into which container.

mod authority;
mod clients;
mod connection;
mod port;

use std::fs;
use std::io;
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::PermissionsExt as _;
use std::sync::Arc;

use crate::engine::Engine;
use crate::server::serve;
use crate::wire::Access;
use cluster_runtime::DockerSockets;
use futures::future::OptionFuture;
use tokio::net::{TcpListener, UnixListener};

pub use authority::ClientCredentials;
pub use clients::{Client, Clients};

use cluster_host::config::DaemonConfig;
use cluster_host::error::DaemonError;
use cluster_host::socket;

/// Returns the location of the sockets for containers.
pub fn sockets(config: &DaemonConfig) -> DockerSockets {
    DockerSockets(config.data_dir.join("docker"))
}

/// Opens the container sockets and the TLS port. The returned future serves them and the operator's
/// socket until it is dropped.
pub async fn open(
    config: &DaemonConfig,
    engine: Arc<Engine>,
    operator: UnixListener,
) -> Result<impl Future<Output = ()> + use<>, DaemonError> {
    let listen =
        |access| listen(&sockets(config), access).map_err(DaemonError::host("failed to open the Docker API socket for containers"));
    let (read, full) = (listen("read")?, listen("full")?);
    let port = OptionFuture::from(config.docker.map(TcpListener::bind)).await.transpose();
    let port = port.map_err(DaemonError::host("failed to open the Docker API port (--docker-addr)"))?;
    let port = OptionFuture::from(port.map(|port| port::serve(Arc::clone(&engine), port, Clients::new(&config.data_dir))));
    // Each listener has its own task, so that flooding one does not delay the others.
    let mut tasks = tokio::task::JoinSet::new();
    for (listener, access) in [(operator, Access::Full), (full, Access::Full), (read, Access::Read)] {
        tasks.spawn(serve(Arc::clone(&engine), listener, access).map_err(DaemonError::host("failed to serve the Docker API"))?);
    }
    Ok(async move { drop(tokio::join!(tasks.join_all(), port)) })
}

fn listen(sockets: &DockerSockets, access: &str) -> io::Result<UnixListener> {
    let path = sockets.path(access)?;
    // A socket path is limited to 107 bytes, so bind through the directory's short path in
    // `/proc/self/fd`.
    let directory = fs::File::open(path.parent().unwrap_or(&path))?;
    let near = std::path::PathBuf::from(format!("/proc/self/fd/{}", directory.as_raw_fd()));
    let listener = socket::listen(&near.join(path.file_name().unwrap_or_default()))?;
    fs::set_permissions(path, fs::Permissions::from_mode(0o666))?;
    Ok(listener)
}
