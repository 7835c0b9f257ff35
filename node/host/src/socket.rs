//! The daemon's Unix socket. It has mode 0660 and belongs to the group `cluster` if that group
//! exists. Any user who can connect to it has full access.

use std::fs;
use std::io;
use std::os::fd::AsFd as _;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::time::Duration;

use cluster_api::incoming::SocketConnection;
use futures::StreamExt as _;
use nix::unistd::{Group, chown};
use tokio::net::UnixListener;
use tokio_stream::wrappers::UnixListenerStream;

/// How long open requests may take to finish when the socket is closed.
pub const DRAIN_TIMEOUT: Duration = Duration::from_secs(2);
/// The group whose members may use the socket.
pub const GROUP: &str = "cluster";

/// Binds the socket, replacing a stale one left by a previous daemon.
///
/// # Errors
/// Another daemon is listening on the path, or the socket cannot be created.
pub fn listen(path: &Path) -> io::Result<UnixListener> {
    if let Some(parent) = path.parent() {
        fs::create_dir_all(parent)?;
    }
    if std::os::unix::net::UnixStream::connect(path).is_ok() {
        let text = format!("another daemon is listening on {}: stop it, or choose another --socket", path.display());
        return Err(io::Error::new(io::ErrorKind::AddrInUse, text));
    }
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        Ok(()) | Err(_) => {}
    }
    let listener = UnixListener::bind(path)?;
    fs::set_permissions(path, fs::Permissions::from_mode(0o660))?;
    if let Ok(Some(group)) = Group::from_name(GROUP) {
        chown(path, None, Some(group.gid))?;
    }
    Ok(listener)
}

/// Returns a second listener for the same socket.
///
/// # Errors
/// The file descriptor cannot be duplicated.
pub fn duplicate(listener: &UnixListener) -> io::Result<UnixListener> {
    UnixListener::from_std(listener.as_fd().try_clone_to_owned()?.into())
}

/// Returns the stream of incoming connections.
pub fn connections(listener: UnixListener) -> impl futures::Stream<Item = io::Result<SocketConnection>> {
    UnixListenerStream::new(listener).map(|stream| stream.map(SocketConnection::new))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_stale_socket_is_replaced_and_a_live_one_is_not() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("run/api.sock");
        let first = listen(&path).unwrap();
        assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o660);
        assert_eq!(listen(&path).unwrap_err().kind(), io::ErrorKind::AddrInUse);
        drop(first);
        listen(&path).unwrap();
    }
}
