//! The TLS port of the Docker API. It serves only the clients in this host's list, and disconnects
//! them when they are revoked or expire.
//!
//! An unauthenticated client has a few seconds to complete the handshake. If too many handshakes
//! are pending, the oldest is canceled, so slow clients cannot block fast ones.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use crate::engine::Engine;
use crate::server::{ClientLimits, ConnectionPermit, raw_error_response, serve_connection};
use crate::wire::Access;
use cluster_listener::{Admission, Limits, Listener};
use cluster_types::Timestamp;
use http::StatusCode;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::time::{MissedTickBehavior, interval};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

use super::clients::{Client, Clients};
use super::{authority, connection};

/// The timeout of a TLS handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// The maximum number of pending handshakes, per address and in total.
const MAX_HANDSHAKES: (usize, usize) = (128, 512);
/// The interval between checks for revoked and expired clients.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The delay after a failed accept, which may mean that the process is out of file descriptors.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);
const LIMITS: Limits = Limits {
    handshakes: Some(MAX_HANDSHAKES),
    handshake_timeout: Some(HANDSHAKE_TIMEOUT),
    retry_delay: ACCEPT_RETRY_DELAY,
    ..Limits::NONE
};

const REVOKED_MESSAGE: &str =
    "this certificate was revoked or has expired: run `cluster context docker create` on the server's host to get a new one";
const TOO_MANY_CONNECTIONS_MESSAGE: &str = "too many connections from read-only clients: close some and try again";

struct Port {
    engine: Arc<Engine>,
    readers: ClientLimits,
    /// The currently authorized clients, keyed by certificate digest.
    welcome: watch::Sender<BTreeMap<String, Client>>,
}

/// The state derived from the last read of the client list.
struct ClientListCache {
    clients: Clients,
    file_version: Option<(u64, i64, i64)>,
    /// `None` while the list is missing or unreadable, in which case all connections are closed.
    acceptor: Option<TlsAcceptor>,
}

/// Serves connections until the future is dropped.
pub(super) async fn serve(engine: Arc<Engine>, listener: TcpListener, clients: Clients) {
    let port = Arc::new(Port { engine, readers: ClientLimits::default(), welcome: watch::Sender::default() });
    let mut listener = Listener::new("Docker API port", listener, LIMITS);
    let (mut known, mut ticks) = (ClientListCache { clients, file_version: None, acceptor: None }, interval(POLL_INTERVAL));
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        let accepted = tokio::select! {
            accepted = listener.accept() => Some(accepted),
            _ = ticks.tick() => None,
        };
        known.refresh(&port.welcome);
        if let (Some((stream, from, admission)), Some(acceptor)) = (accepted, &known.acceptor) {
            cluster_async::spawn(Arc::clone(&port).handle_connection(acceptor.clone(), stream, from, admission));
        }
    }
}

impl ClientListCache {
    /// Reloads the list if it has changed, and removes expired clients. If the list cannot be read,
    /// all clients are rejected.
    fn refresh(&mut self, welcome: &watch::Sender<BTreeMap<String, Client>>) {
        let file_version = self.clients.file_version();
        if file_version != self.file_version {
            let read = self
                .read()
                .inspect_err(|error| tracing::warn!(%error, "failed to read the list of Docker API clients: rejecting all clients"));
            // After an OS error, such as running out of file descriptors, do not record the file
            // version, so that the next poll reads the file again.
            self.file_version = file_version.filter(|_| read.as_ref().err().is_none_or(|error| error.raw_os_error().is_none()));
            let (acceptor, clients) = read.ok().flatten().unzip();
            self.acceptor = acceptor;
            welcome.send_replace(clients.unwrap_or_default());
        }
        let now = Timestamp::from_unix(SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default());
        welcome.send_if_modified(|all| all.extract_if(.., |_, client| client.expires.is_some_and(|end| end <= now)).count() > 0);
    }

    fn read(&self) -> io::Result<Option<(TlsAcceptor, BTreeMap<String, Client>)>> {
        let Some(list) = self.clients.read()? else { return Ok(None) };
        let config = list.authority.server_config(&list.hosts).map_err(io::Error::other)?;
        Ok(Some((Arc::new(config).into(), list.clients)))
    }
}

impl Port {
    async fn handle_connection(self: Arc<Self>, acceptor: TlsAcceptor, stream: TcpStream, from: SocketAddr, mut admission: Admission) {
        let (stream, digest, permit) = match admission.handshake(self.authenticate(acceptor, stream)).await {
            Ok(greeted) => greeted,
            Err(error) => return tracing::debug!(%from, %error, "rejected a Docker API client"),
        };
        let (Ok((line, watch)), mut welcome) = (connection::with_watcher(stream), self.welcome.subscribe()) else { return };
        tokio::select! {
            () = serve_connection(Arc::clone(&self.engine), line, permit, watch.hung_up()) => {}
            _ = welcome.wait_for(|all| !all.contains_key(&digest)) => {}
        }
    }

    /// Performs the handshake and returns a connection permit for an authorized client. Other
    /// clients with a certificate from this CA receive an HTTP error that explains the rejection.
    async fn authenticate(&self, acceptor: TlsAcceptor, stream: TcpStream) -> io::Result<(TlsStream<TcpStream>, String, ConnectionPermit)> {
        let mut stream = acceptor.accept(stream).await?;
        let digest = stream.get_ref().1.peer_certificates().and_then(<[_]>::first).map(authority::digest).unwrap_or_default();
        let access = self.welcome.borrow().get(&digest).map(|client| if client.read_only { Access::Read } else { Access::Full });
        let (status, message) = match access.map(|access| self.readers.try_acquire(access, || digest.clone())) {
            Some(Some(permit)) => return Ok((stream, digest, permit)),
            Some(None) => (StatusCode::TOO_MANY_REQUESTS, TOO_MANY_CONNECTIONS_MESSAGE),
            None => (StatusCode::FORBIDDEN, REVOKED_MESSAGE),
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
    use cluster_listener::{ConnectionLimiter, ConnectionSlot};
    use futures::FutureExt as _;

    use super::*;

    #[test]
    fn a_flooding_address_evicts_its_own_handshakes_first() {
        let (per_address, total) = LIMITS.handshakes.unwrap();
        let limiter = ConnectionLimiter::new(per_address, total);
        let admitted =
            |slots: &mut [ConnectionSlot]| slots.iter_mut().map(|slot| slot.evicted().now_or_never()).filter(Option::is_none).count();
        let mut other = [limiter.admit([10, 0, 0, 2].into())];
        let mut own: Vec<ConnectionSlot> = (0..1000).map(|_| limiter.admit([10, 0, 0, 1].into())).collect();
        assert_eq!((admitted(&mut own), admitted(&mut other)), (MAX_HANDSHAKES.0, 1));
        let mut many: Vec<ConnectionSlot> = (0..1000_u32).map(|host| limiter.admit(host.to_be_bytes().into())).collect();
        assert_eq!((admitted(&mut own), admitted(&mut many)), (0, MAX_HANDSHAKES.1));
    }
}
