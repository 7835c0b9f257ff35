//! The transport to a log receiver: a TCP or Unix stream, or a UDP or Unix datagram socket.

use std::io;
use std::os::fd::{AsFd, AsRawFd as _, BorrowedFd};
use std::time::Duration;

use cluster_types::logging::{LogDestination, Transport};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpStream, UdpSocket, UnixDatagram, UnixStream, lookup_host};
use tokio::time::timeout;

/// The timeout of one connect, send or close.
const IO_TIMEOUT: Duration = Duration::from_secs(20);
/// How long to wait for the ICMP error that reports an undeliverable datagram.
const DATAGRAM_ERROR_TIMEOUT: Duration = Duration::from_secs(1);

pub(super) struct LogConnection {
    way: LogSocket,
    /// The number of bytes written to the socket.
    pub(super) sent: u64,
}

enum LogSocket {
    Tcp(TcpStream),
    Unix(UnixStream),
    Udp(UdpSocket),
    Datagram(UnixDatagram),
}

impl LogConnection {
    pub(super) async fn connect(receiver: &LogDestination) -> io::Result<Self> {
        Ok(Self { way: with_timeout(LogSocket::connect(receiver)).await?, sent: 0 })
    }

    /// Returns whether this is a byte stream, in which messages need framing.
    pub(super) fn is_stream(&self) -> bool {
        matches!(self.way, LogSocket::Tcp(_) | LogSocket::Unix(_))
    }

    pub(super) async fn send(&mut self, message: &[u8]) -> io::Result<()> {
        match &mut self.way {
            LogSocket::Tcp(stream) => with_timeout(stream.write_all(message)).await,
            LogSocket::Unix(stream) => with_timeout(stream.write_all(message)).await,
            LogSocket::Udp(socket) => with_timeout(socket.send(message)).await.map(drop),
            LogSocket::Datagram(socket) => with_timeout(socket.send(message)).await.map(drop),
        }?;
        self.sent += message.len() as u64;
        Ok(())
    }

    /// Returns the number of bytes that have left this host or were read by a local receiver.
    pub(super) fn bytes_delivered(&self) -> io::Result<u64> {
        Ok(self.sent.saturating_sub(send_queue_bytes(self.way.as_fd())?))
    }

    /// Waits until the receiver disconnects or fails. Any data that it sends is discarded.
    pub(super) async fn wait_for_failure(&mut self) -> io::Error {
        match &mut self.way {
            LogSocket::Tcp(stream) => wait_for_close(stream).await,
            LogSocket::Unix(stream) => wait_for_close(stream).await,
            LogSocket::Udp(socket) => wait_for_error(socket).await,
            // There is no failure to wait for, because sending on a Unix datagram socket fails
            // immediately if there is no receiver.
            LogSocket::Datagram(_) => std::future::pending().await,
        }
    }

    /// Closes the connection and waits for the receiver to consume the remaining data.
    pub(super) async fn finish(mut self) -> io::Result<()> {
        match &mut self.way {
            LogSocket::Tcp(stream) => stream.shutdown().await?,
            LogSocket::Unix(stream) => stream.shutdown().await?,
            LogSocket::Udp(_) | LogSocket::Datagram(_) => {}
        }
        let limit = if self.is_stream() { IO_TIMEOUT } else { DATAGRAM_ERROR_TIMEOUT };
        match timeout(limit, self.wait_for_failure()).await {
            Ok(error) if error.kind() != io::ErrorKind::UnexpectedEof => Err(error),
            // A timeout counts as success, because some receivers never close their end of the
            // connection.
            Ok(_) | Err(_) => Ok(()),
        }
    }
}

impl LogSocket {
    async fn connect(LogDestination { transport, place }: &LogDestination) -> io::Result<Self> {
        Ok(match transport {
            Transport::Tcp => Self::Tcp(TcpStream::connect(place).await?),
            Transport::Stream => Self::Unix(UnixStream::connect(place).await?),
            Transport::Datagram => {
                let socket = UnixDatagram::unbound()?;
                match socket.connect(place) {
                    // Some syslog servers listen on a stream socket.
                    Err(error) if error.raw_os_error() == Some(libc::EPROTOTYPE) => Self::Unix(UnixStream::connect(place).await?),
                    connected => connected.map(|()| Self::Datagram(socket))?,
                }
            }
            Transport::Udp => {
                let there =
                    lookup_host(place).await?.next().ok_or_else(|| io::Error::other(format!("{place} does not resolve to an address")))?;
                let socket = UdpSocket::bind(if there.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" }).await?;
                socket.connect(there).await?;
                Self::Udp(socket)
            }
        })
    }
}

impl AsFd for LogSocket {
    fn as_fd(&self) -> BorrowedFd<'_> {
        match self {
            Self::Tcp(stream) => stream.as_fd(),
            Self::Unix(stream) => stream.as_fd(),
            Self::Udp(socket) => socket.as_fd(),
            Self::Datagram(socket) => socket.as_fd(),
        }
    }
}

/// Returns the number of bytes in a socket's send queue.
fn send_queue_bytes(socket: BorrowedFd<'_>) -> io::Result<u64> {
    let mut bytes: libc::c_int = 0;
    // SAFETY: the socket is open, and `TIOCOUTQ` writes an `int`.
    #[expect(unsafe_code, reason = "rustix has no wrapper for TIOCOUTQ")]
    let answer = unsafe { libc::ioctl(socket.as_raw_fd(), libc::TIOCOUTQ, &raw mut bytes) };
    if answer == 0 { Ok(u64::try_from(bytes).unwrap_or(0)) } else { Err(io::Error::last_os_error()) }
}

async fn wait_for_close(stream: &mut (impl AsyncRead + Unpin)) -> io::Error {
    let mut said = [0; 256];
    loop {
        match stream.read(&mut said).await {
            Ok(0) => return io::Error::new(io::ErrorKind::UnexpectedEof, "the receiver closed the connection"),
            Ok(_) => {}
            Err(error) => return error,
        }
    }
}

async fn wait_for_error(socket: &UdpSocket) -> io::Error {
    let mut said = [0; 256];
    loop {
        if let Err(error) = socket.recv(&mut said).await {
            return error;
        }
    }
}

async fn with_timeout<T>(step: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    timeout(IO_TIMEOUT, step).await.unwrap_or_else(|_| Err(io::Error::new(io::ErrorKind::TimedOut, "timed out waiting for the receiver")))
}
