//! The connections to one port of one replica that are free. Each carries one request at a time.
//!
//! A server may close an unused connection just as a request is sent over it, and nobody can know then whether it was carried out. So what must not
//! be sent twice goes over a connection that is unused for less than half of what this server was seen to bear, or over a new one.

mod cord;

use std::collections::VecDeque;
use std::io;
use std::net::SocketAddrV4;
use std::sync::Arc;
use std::time::{Duration, Instant};

use cluster_types::route::AppProtocol;
use http::{Request, Response};
use hyper::body::Incoming;
use hyper::client::conn::{TrySendError, http1, http2};
use hyper_util::rt::{TokioExecutor, TokioIo};
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;

pub(crate) use self::cord::Cords;
use crate::tls;
use crate::upload::Sent;

/// How long a replica may take to accept a connection: it is near, and one packet may be lost.
const CONNECTED: Duration = Duration::from_millis(1_500);
const KEPT: usize = 1_024;
/// What a server is believed to bear at most, whatever was seen.
const BORNE: Duration = Duration::from_secs(2);
/// For so long a close is remembered: it may have had another reason than time.
const REMEMBERED: Duration = Duration::from_secs(10);
/// Bytes that wait for a slow side, in each direction.
pub(crate) const WINDOW: u32 = 256 << 10;

/// See the module.
pub(crate) struct Pool {
    pub(crate) address: SocketAddrV4,
    pub(crate) protocol: AppProtocol,
    cords: Arc<Cords>,
    free: Mutex<Free>,
}

#[derive(Default)]
struct Free {
    /// With the moment when each became free, the oldest first.
    connections: VecDeque<(Connection, Instant)>,
    /// For how long the server was seen to keep an unused one.
    borne: Duration,
    /// After how long it closed one, and when.
    closed: Option<(Duration, Instant)>,
}

/// One connection.
pub(crate) struct Connection {
    sender: Sender,
    /// When its last answer began. The server may have been done then, however slowly our client took the answer.
    pub(crate) answered: Option<Instant>,
}

enum Sender {
    One(http1::SendRequest<Sent>),
    Two(http2::SendRequest<Sent>),
}

impl Pool {
    pub(crate) fn new(address: SocketAddrV4, protocol: AppProtocol, cords: Arc<Cords>) -> Self {
        Self { address, protocol, cords, free: Mutex::default() }
    }

    pub(crate) fn take(&self, may_repeat: bool, now: Instant) -> Option<Connection> {
        let free = &mut *self.free.lock();
        let oldest = free.connections.front().map(|(_, since)| now - *since)?;
        let most = free.closed.filter(|(_, at)| now - *at < REMEMBERED).map_or(BORNE, |(after, _)| after.min(BORNE));
        free.borne = free.borne.max(oldest).min(most);
        let is_safe = |connection: &Connection| may_repeat || connection.answered.is_some_and(|at| now - at < free.borne / 2);
        let place = free.connections.iter().rposition(|(connection, _)| connection.is_ready() && is_safe(connection))?;
        free.connections.remove(place).map(|(connection, _)| connection)
    }

    /// Takes back a connection whose answer is through.
    pub(crate) fn keep(&self, connection: Connection) {
        let mut free = self.free.lock();
        if free.connections.len() >= KEPT {
            free.connections.pop_front();
        }
        if !connection.is_closed() {
            free.connections.push_back((connection, Instant::now()));
        }
    }

    pub(crate) fn sweep(&self, unused: Duration) {
        self.free.lock().connections.retain(|(_, since)| since.elapsed() < unused);
    }

    pub(crate) async fn connect(self: &Arc<Self>, host: &str) -> io::Result<Connection> {
        let stream = dial(self.address).await?;
        stream.set_nodelay(true)?;
        let stream = self.cords.tie(stream)?;
        let sender = match self.protocol {
            AppProtocol::Http => self.greet(stream).await,
            AppProtocol::Https => self.greet(tokio::time::timeout(4 * CONNECTED, tls::connect(stream, host)).await??).await,
            AppProtocol::H2c => {
                let greeted = http2::Builder::new(TokioExecutor::new()).initial_stream_window_size(WINDOW).handshake(TokioIo::new(stream));
                greeted.await.map(|(sender, driver)| self.drive(Sender::Two(sender), driver))
            }
        };
        Ok(Connection { sender: sender.map_err(io::Error::other)?, answered: None })
    }

    async fn greet(self: &Arc<Self>, stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static) -> hyper::Result<Sender> {
        let (sender, driver) = http1::Builder::new().max_buf_size(WINDOW as usize).handshake(TokioIo::new(stream)).await?;
        Ok(self.drive(Sender::One(sender), driver.with_upgrades()))
    }

    fn drive(self: &Arc<Self>, sender: Sender, driver: impl Future<Output = hyper::Result<()>> + Send + 'static) -> Sender {
        let pool = Arc::downgrade(self);
        tokio::spawn(async move {
            // Its request hears of an error.
            let _ = driver.await;
            pool.upgrade().inspect(|pool| pool.learn());
        });
        sender
    }

    /// A connection has ended. If it was free, the server has said how long it keeps one.
    fn learn(&self) {
        let (free, now) = (&mut *self.free.lock(), Instant::now());
        let Some(place) = free.connections.iter().position(|(connection, _)| connection.is_closed()) else { return };
        let after = free.connections.remove(place).map_or(BORNE, |(_, since)| now - since);
        if free.closed.is_none_or(|(before, at)| after <= before || now - at >= REMEMBERED) {
            (free.closed, free.borne) = (Some((after, now)), free.borne.min(after));
        }
    }
}

pub(crate) async fn dial(address: SocketAddrV4) -> io::Result<TcpStream> {
    tokio::time::timeout(CONNECTED, TcpStream::connect(address)).await?
}

impl Connection {
    pub(crate) fn send(&mut self, request: Request<Sent>) -> impl Future<Output = Result<Response<Incoming>, TrySendError<Request<Sent>>>> {
        match &mut self.sender {
            Sender::One(sender) => futures::future::Either::Left(sender.try_send_request(request)),
            Sender::Two(sender) => futures::future::Either::Right(sender.try_send_request(request)),
        }
    }

    fn is_ready(&self) -> bool {
        match &self.sender {
            Sender::One(sender) => sender.is_ready(),
            Sender::Two(sender) => sender.is_ready(),
        }
    }

    fn is_closed(&self) -> bool {
        match &self.sender {
            Sender::One(sender) => sender.is_closed(),
            Sender::Two(sender) => sender.is_closed(),
        }
    }
}
