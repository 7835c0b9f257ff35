//! The listening sockets that a [`Listener`](crate::Listener) can accept connections on.

use std::io;
use std::net::{IpAddr, SocketAddr};

use tokio::net::{TcpListener, TcpStream, UnixListener, UnixStream};

/// A listening socket.
pub trait Socket {
    /// An accepted connection.
    type Stream;
    /// The address of a client.
    type Address;

    /// Accepts one connection. No connection is lost if the future is dropped.
    fn accept_one(&self) -> impl Future<Output = io::Result<(Self::Stream, Self::Address)>> + Send;

    /// Returns the IP address that a client's connections count against.
    fn source(address: &Self::Address) -> IpAddr;
}

impl Socket for TcpListener {
    type Stream = TcpStream;
    type Address = SocketAddr;

    fn accept_one(&self) -> impl Future<Output = io::Result<(TcpStream, SocketAddr)>> + Send {
        self.accept()
    }

    fn source(address: &SocketAddr) -> IpAddr {
        address.ip()
    }
}

impl Socket for UnixListener {
    type Stream = UnixStream;
    type Address = tokio::net::unix::SocketAddr;

    fn accept_one(&self) -> impl Future<Output = io::Result<(UnixStream, Self::Address)>> + Send {
        self.accept()
    }

    /// All clients of a Unix socket are on this host, so they count as one address.
    fn source(_: &Self::Address) -> IpAddr {
        std::net::Ipv4Addr::LOCALHOST.into()
    }
}
