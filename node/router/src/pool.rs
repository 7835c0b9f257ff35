//! The pool of idle connections to one port of one replica. Each connection carries one request at
//! a time.
//!
//! A server may close an idle connection just as a request is sent, and it is then unknown whether
//! the request was processed. A request that cannot be retried therefore uses a new connection, or
//! one that has been idle for less than half of the server's observed keep-alive time.

mod abortable;
mod connection;
mod private;

use std::collections::VecDeque;
use std::io;
use std::net::SocketAddrV4;
use std::sync::Arc;
use std::task::{Wake, Waker};
use std::time::{Duration, Instant};

use cluster_types::Scheme;
use parking_lot::Mutex;
use tokio::net::TcpStream;
use tokio::sync::Notify;

pub(crate) use self::abortable::AbortableConnections;
pub(crate) use self::connection::{SendError, UpstreamConnection};
pub(crate) use self::private::{LoginKey, Logins};
use crate::refusal::PortHistory;
use crate::{http1, tls};

/// The timeout for connecting to a replica. It is short because replicas are nearby, but it allows
/// for one lost packet.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(1_500);
const MAX_IDLE_CONNECTIONS: usize = 1_024;
/// The upper bound on a server's assumed keep-alive time, regardless of observations.
const MAX_ASSUMED_KEEP_ALIVE: Duration = Duration::from_secs(2);
/// How long an observed close limits the keep-alive estimate. It expires because the close may have
/// had another cause.
const CLOSE_OBSERVATION_TTL: Duration = Duration::from_secs(10);
/// The number of bytes buffered for a slow peer in each direction.
pub(crate) const STREAM_BUFFER_BYTES: u32 = 256 << 10;

/// How the router talks to a replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Transport {
    Http1,
    Http2,
    Http1WithTls,
    /// TLS with HTTP/2, or with HTTP/1.1 if the replica does not choose HTTP/2.
    Http2WithTls,
}

/// The pool of idle connections to one port of one replica.
pub(crate) struct ConnectionPool {
    pub(crate) address: SocketAddrV4,
    pub(crate) protocol: Transport,
    cords: Arc<AbortableConnections>,
    free: Mutex<IdleConnections>,
    history: Mutex<PortHistory>,
    /// Wakes the task that removes closed connections.
    on_close: Waker,
}

#[derive(Default)]
struct IdleConnections {
    /// The connections, oldest first.
    connections: VecDeque<IdleConnection>,
    /// How long the server has been observed to keep an idle connection open.
    borne: Duration,
    /// The idle time after which the server closed a connection, and when that happened.
    closed: Option<(Duration, Instant)>,
}

struct IdleConnection {
    connection: UpstreamConnection,
    since: Instant,
    /// The time at which the last response started. The server may have started its idle timer as
    /// early as that, even if our client took much longer to read the response.
    answered: Instant,
}

struct CloseSignal(Notify);

impl Wake for CloseSignal {
    fn wake(self: Arc<Self>) {
        self.0.notify_one();
    }
}

impl ConnectionPool {
    pub(crate) fn new(address: SocketAddrV4, protocol: Transport, cords: Arc<AbortableConnections>) -> Arc<Self> {
        let signal = Arc::new(CloseSignal(Notify::new()));
        let on_close = Arc::clone(&signal).into();
        let pool = Arc::new(Self { address, protocol, cords, free: Mutex::default(), history: Mutex::default(), on_close });
        let watched = Arc::downgrade(&pool);
        cluster_async::spawn(async move {
            while watched.upgrade().inspect(|pool| pool.remove_closed()).is_some() {
                signal.0.notified().await;
            }
        });
        pool
    }

    pub(crate) fn history(&self) -> PortHistory {
        *self.history.lock()
    }

    fn record_dial(&self, error: Option<io::ErrorKind>) {
        let mut history = self.history.lock();
        history.has_accepted |= error.is_none();
        history.refusing_since =
            (error == Some(io::ErrorKind::ConnectionRefused)).then(|| history.refusing_since.unwrap_or_else(Instant::now));
    }

    pub(crate) fn take(&self, may_repeat: bool, now: Instant) -> Option<UpstreamConnection> {
        let free = &mut *self.free.lock();
        let oldest = free.connections.front().map(|idle| now - idle.since)?;
        let most = free
            .closed
            .filter(|(_, at)| now - *at < CLOSE_OBSERVATION_TTL)
            .map_or(MAX_ASSUMED_KEEP_ALIVE, |(after, _)| after.min(MAX_ASSUMED_KEEP_ALIVE));
        free.borne = free.borne.max(oldest).min(most);
        let index = free.connections.iter().rposition(|idle| may_repeat || now - idle.answered < free.borne / 2)?;
        free.connections.remove(index).map(|idle| idle.connection)
    }

    /// Returns a reusable connection to the pool. `answered` is when its last response started.
    pub(crate) fn release(&self, mut connection: UpstreamConnection, answered: Instant) {
        let mut free = self.free.lock();
        if free.connections.len() >= MAX_IDLE_CONNECTIONS {
            free.connections.pop_front();
        }
        if connection.is_open(&self.on_close) {
            free.connections.push_back(IdleConnection { connection, since: Instant::now(), answered });
        }
    }

    pub(crate) fn close_idle(&self, unused: Duration) {
        self.free.lock().connections.retain(|idle| idle.since.elapsed() < unused);
    }

    pub(crate) async fn connect(&self, host: &str) -> io::Result<UpstreamConnection> {
        let stream = dial(self.address).await;
        self.record_dial(stream.as_ref().err().map(io::Error::kind));
        let stream = stream?;
        stream.set_nodelay(true)?;
        let stream = self.cords.register(stream)?;
        match self.protocol {
            Transport::Http1 => Ok(UpstreamConnection::Http1(http1::Connection::new(stream))),
            Transport::Http2 => UpstreamConnection::http2(stream, Scheme::Http, self.on_close.clone()).await,
            Transport::Http1WithTls | Transport::Http2WithTls => {
                let handshake = tls::connect(stream, host, self.protocol == Transport::Http2WithTls);
                let stream = tokio::time::timeout(4 * CONNECT_TIMEOUT, handshake).await??;
                match stream.get_ref().1.alpn_protocol() {
                    Some(b"h2") => UpstreamConnection::http2(stream, Scheme::Https, self.on_close.clone()).await,
                    _ => Ok(UpstreamConnection::Http1(http1::Connection::new(stream))),
                }
            }
        }
    }

    /// Removes the connections that the server has closed. Their idle time reveals its keep-alive
    /// timeout.
    fn remove_closed(&self) {
        let (free, now, mut shortest) = (&mut *self.free.lock(), Instant::now(), None);
        free.connections.retain_mut(|idle| {
            let is_open = idle.connection.is_open(&self.on_close);
            if !is_open {
                shortest = Some(now - idle.since);
            }
            is_open
        });
        let Some(after) = shortest else { return };
        if free.closed.is_none_or(|(before, at)| after <= before || now - at >= CLOSE_OBSERVATION_TTL) {
            (free.closed, free.borne) = (Some((after, now)), free.borne.min(after));
        }
    }
}

impl Drop for ConnectionPool {
    fn drop(&mut self) {
        self.on_close.wake_by_ref();
    }
}

pub(crate) async fn dial(address: SocketAddrV4) -> io::Result<TcpStream> {
    tokio::time::timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await?
}
