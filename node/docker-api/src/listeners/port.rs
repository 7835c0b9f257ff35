//! The TLS port of the Docker API. It serves only the clients in this host's list, and disconnects
//! them when they are revoked or expire.
//!
//! An unauthenticated client has a few seconds to complete the handshake. If too many handshakes
//! are pending, the oldest is canceled, so slow clients cannot block fast ones.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use crate::endpoints::Access;
use crate::engine::Engine;
use crate::wire::{ClientLimits, ConnectionPermit, raw_error_response, serve_connection};
use cluster_types::Timestamp;
use http::StatusCode;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::time::{MissedTickBehavior, interval, sleep, timeout};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;
use tokio_util::sync::{CancellationToken, DropGuard};

use super::clients::{Client, Clients};
use super::{authority, connection};

/// The timeout of a TLS handshake.
const HANDSHAKE: Duration = Duration::from_secs(5);
/// The maximum number of pending handshakes, per address and in total.
const STRANGERS: (usize, usize) = (128, 512);
/// The interval between checks for revoked and expired clients.
const LOOK_AGAIN: Duration = Duration::from_millis(500);
/// The delay after a failed accept, which may mean that the process is out of file descriptors.
const PAUSE: Duration = Duration::from_millis(100);

const UNKNOWN: &str = "this certificate was revoked or has expired: run `cluster context docker create` on the server's host to get a new one";
const TOO_MANY: &str = "too many connections from read-only clients: close some and try again";

struct Port {
    engine: Arc<Engine>,
    readers: ClientLimits,
    /// The currently authorized clients, keyed by certificate digest.
    welcome: watch::Sender<BTreeMap<String, Client>>,
}

/// The state derived from the last read of the client list.
struct Known {
    clients: Clients,
    edition: Option<(u64, i64, i64)>,
    /// `None` while the list is missing or unreadable, in which case all connections are closed.
    acceptor: Option<TlsAcceptor>,
}

/// The pending handshakes, oldest first.
#[derive(Default)]
struct Strangers(VecDeque<(IpAddr, CancellationToken)>);

/// Serves connections until the future is dropped.
pub(super) async fn serve(engine: Arc<Engine>, listener: TcpListener, clients: Clients) {
    let port = Arc::new(Port { engine, readers: ClientLimits::default(), welcome: watch::Sender::default() });
    let (mut known, mut strangers, mut ticks) =
        (Known { clients, edition: None, acceptor: None }, Strangers::default(), interval(LOOK_AGAIN));
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        let accepted = tokio::select! {
            accepted = listener.accept() => Some(accepted),
            _ = ticks.tick() => None,
        };
        known.look(&port.welcome);
        match (accepted, &known.acceptor) {
            (Some(Ok((stream, from))), Some(acceptor)) => {
                tokio::spawn(Arc::clone(&port).receive(acceptor.clone(), stream, from, strangers.enter(from.ip())));
            }
            (Some(Err(_)), _) => sleep(PAUSE).await,
            (None | Some(Ok(_)), _) => {}
        }
    }
}

impl Known {
    /// Reloads the list if it has changed, and removes expired clients. If the list cannot be read,
    /// all clients are rejected.
    fn look(&mut self, welcome: &watch::Sender<BTreeMap<String, Client>>) {
        let edition = self.clients.edition();
        if edition != self.edition {
            let read =
                self.read().inspect_err(|error| tracing::warn!(%error, "failed to read the list of Docker API clients: rejecting all clients"));
            // Retry on the next poll after an OS error, such as running out of file descriptors.
            self.edition = edition.filter(|_| read.as_ref().err().is_none_or(|error| error.raw_os_error().is_none()));
            let (acceptor, clients) = read.ok().flatten().unzip();
            self.acceptor = acceptor;
            welcome.send_replace(clients.unwrap_or_default());
        }
        let now = Timestamp::from_unix(SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default());
        welcome.send_if_modified(|all| all.extract_if(.., |_, client| client.expires.is_some_and(|end| end <= now)).count() > 0);
    }

    fn read(&self) -> io::Result<Option<(TlsAcceptor, BTreeMap<String, Client>)>> {
        let Some(list) = self.clients.read()? else { return Ok(None) };
        let config = list.authority.server(&list.hosts).map_err(io::Error::other)?;
        Ok(Some((Arc::new(config).into(), list.clients)))
    }
}

impl Strangers {
    /// Registers a handshake. Its token is canceled if it is evicted to make room for a newer one.
    fn enter(&mut self, address: IpAddr) -> DropGuard {
        self.0.retain(|(_, place)| !place.is_cancelled());
        let own = || self.0.iter().filter(|(other, _)| *other == address);
        let oldest = if own().count() >= STRANGERS.0 { own().next() } else { self.0.front().filter(|_| self.0.len() >= STRANGERS.1) };
        oldest.inspect(|(_, place)| place.cancel());
        let place = CancellationToken::new();
        self.0.push_back((address, place.clone()));
        place.drop_guard()
    }
}

impl Port {
    async fn receive(self: Arc<Self>, acceptor: TlsAcceptor, stream: TcpStream, from: SocketAddr, place: DropGuard) {
        let greeted = place.token().run_until_cancelled(timeout(HANDSHAKE, self.greet(acceptor, stream))).await;
        drop(place);
        let (stream, digest, seat) = match greeted {
            Some(Ok(Ok(greeted))) => greeted,
            Some(Ok(Err(error))) => return tracing::debug!(%from, %error, "rejected a Docker API client"),
            Some(Err(_)) | None => return,
        };
        let (Ok((line, watch)), mut welcome) = (connection::watched(stream), self.welcome.subscribe()) else { return };
        tokio::select! {
            () = serve_connection(Arc::clone(&self.engine), line, seat, watch.hung_up()) => {}
            _ = welcome.wait_for(|all| !all.contains_key(&digest)) => {}
        }
    }

    /// Performs the handshake and returns a connection permit for an authorized client. Other
    /// clients with a certificate from this CA receive an HTTP error that explains the rejection.
    async fn greet(&self, acceptor: TlsAcceptor, stream: TcpStream) -> io::Result<(TlsStream<TcpStream>, String, ConnectionPermit)> {
        let mut stream = acceptor.accept(stream).await?;
        let digest = stream.get_ref().1.peer_certificates().and_then(<[_]>::first).map(authority::digest).unwrap_or_default();
        let access = self.welcome.borrow().get(&digest).map(|client| if client.read_only { Access::Read } else { Access::Full });
        let (status, message) = match access.map(|access| self.readers.try_acquire(access, || digest.clone())) {
            Some(Some(seat)) => return Ok((stream, digest, seat)),
            Some(None) => (StatusCode::TOO_MANY_REQUESTS, TOO_MANY),
            None => (StatusCode::FORBIDDEN, UNKNOWN),
        };
        // Wait for the request, because clients do not accept a response before they have sent one.
        let _ = stream.read(&mut [0; 1]).await?;
        stream.write_all(&raw_error_response(status, message)).await?;
        stream.shutdown().await?;
        tokio::io::copy(&mut stream, &mut tokio::io::sink()).await?;
        Err(io::Error::other(message))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_fills_the_port_pushes_his_own_out_first() {
        let mut strangers = Strangers::default();
        let other = strangers.enter([10, 0, 0, 2].into());
        let own: Vec<DropGuard> = (0..1000).map(|_| strangers.enter([10, 0, 0, 1].into())).collect();
        let inside = |places: &[DropGuard]| places.iter().filter(|place| !place.token().is_cancelled()).count();
        assert!(inside(&own) == STRANGERS.0 && !other.token().is_cancelled());
        let many: Vec<DropGuard> = (0..1000_u32).map(|host| strangers.enter(host.to_be_bytes().into())).collect();
        assert_eq!((inside(&own), inside(&many)), (0, STRANGERS.1));
    }
}
