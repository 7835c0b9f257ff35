//! Connects to a container's port from inside its network namespace. This reaches servers that
//! listen only on loopback, and the host's firewall rules do not apply.

use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::os::fd::OwnedFd;
use std::time::Duration;

use cluster_types::TaskId;
use nix::sched::{CloneFlags, setns};
use tokio::sync::oneshot;

use super::exec::running;
use super::{Shared, failed};
use crate::RuntimeError;

/// The timeout of one connection attempt.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) async fn connect(shared: &Shared, task: TaskId, port: u16) -> Result<tokio::net::TcpStream, RuntimeError> {
    let container = shared.find(task)?;
    let process = running(shared, task)?.init.open().ok_or_else(|| RuntimeError::Rejected("the container has exited".to_owned()))?;
    let own = container.record.address.as_ref().and_then(|address| address.parse().ok());
    let addresses: Vec<SocketAddr> = [Some(Ipv4Addr::LOCALHOST), own].into_iter().flatten().map(|address| (address, port).into()).collect();
    let (sender, connected) = oneshot::channel();
    // Use a dedicated thread rather than a pooled one, because the thread enters the container's
    // network namespace and never switches back.
    let enter = move || drop(sender.send(connect_in_namespace(&process, &addresses)));
    std::thread::Builder::new().name("connect".to_owned()).spawn(enter).map_err(failed("spawn a thread"))?;
    let stream = connected.await.map_err(failed("get the result of the connection attempt"))?;
    let stream = stream.map_err(|error| RuntimeError::Rejected(format!("cannot connect to port {port} in the container: {error}")))?;
    stream.set_nonblocking(true).and_then(|()| tokio::net::TcpStream::from_std(stream)).map_err(failed("use the connection"))
}

fn connect_in_namespace(process: &OwnedFd, addresses: &[SocketAddr]) -> io::Result<TcpStream> {
    setns(process, CloneFlags::CLONE_NEWNET)?;
    let mut refused = io::Error::from(io::ErrorKind::AddrNotAvailable);
    for address in addresses {
        match TcpStream::connect_timeout(address, CONNECT_TIMEOUT) {
            Ok(stream) => return Ok(stream),
            Err(error) => refused = error,
        }
    }
    Err(refused)
}
