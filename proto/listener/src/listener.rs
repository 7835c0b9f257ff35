//! The accept loop, and the limits that it applies to each new connection and its handshake.

use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, sleep, timeout};

use crate::eviction::{ConnectionLimiter, ConnectionSlot};
use crate::quota::{ClientQuota, QuotaPermit};
use crate::socket::Socket;

/// The minimum interval between warnings about failed accepts, so that a flood cannot fill the log.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// The limits of a [`Listener`]. A limit that is `None` does not apply.
#[derive(Debug, Clone, Copy)]
pub struct Limits {
    /// The maximum number of open connections. Further clients wait in the listen backlog.
    pub connections: Option<usize>,
    /// The maximum number of open connections from one IP address. Further connections are closed
    /// immediately.
    pub connections_per_address: Option<usize>,
    /// The maximum number of concurrent handshakes, per address and in total. A new handshake
    /// evicts the oldest one.
    pub handshakes: Option<(usize, usize)>,
    /// The maximum duration of a handshake.
    pub handshake_timeout: Option<Duration>,
    /// The delay after a failed accept, which may mean that the process is out of file descriptors.
    pub retry_delay: Duration,
}

impl Limits {
    /// No limits. A server overrides the fields that it needs.
    pub const NONE: Self = Self {
        connections: None,
        connections_per_address: None,
        handshakes: None,
        handshake_timeout: None,
        retry_delay: Duration::from_millis(100),
    };
}

/// A listening socket with limits.
pub struct Listener<S> {
    /// The server's name in log messages.
    name: &'static str,
    socket: S,
    limits: Limits,
    connections: Option<Arc<Semaphore>>,
    addresses: Option<Arc<ClientQuota<IpAddr>>>,
    handshakes: Option<Arc<ConnectionLimiter>>,
    last_warning: Option<Instant>,
}

/// Counts one connection against its listener's limits. Keep it until the connection is closed.
#[must_use]
pub struct Admission {
    handshake: Option<ConnectionSlot>,
    handshake_timeout: Option<Duration>,
    _connection: Option<OwnedSemaphorePermit>,
    _address: Option<QuotaPermit<IpAddr>>,
}

impl<S: Socket> Listener<S> {
    /// Creates a listener. `name` identifies the server in log messages.
    pub fn new(name: &'static str, socket: S, limits: Limits) -> Self {
        Self {
            name,
            socket,
            limits,
            connections: limits.connections.map(|total| Arc::new(Semaphore::new(total))),
            addresses: limits.connections_per_address.map(|each| ClientQuota::new(each, Semaphore::MAX_PERMITS)),
            handshakes: limits.handshakes.map(|(each, total)| ConnectionLimiter::new(each, total)),
            last_warning: None,
        }
    }

    /// Waits for the next connection that the limits admit. No connection is lost if the future is
    /// dropped.
    ///
    /// A failed accept is retried, because a server must survive running out of file descriptors
    /// (RUSTSEC-2024-0376).
    pub async fn accept(&mut self) -> (S::Stream, S::Address, Admission) {
        loop {
            let connection = match &self.connections {
                // The semaphore is never closed, so this cannot fail.
                Some(connections) => Arc::clone(connections).acquire_owned().await.ok(),
                None => None,
            };
            let error = match self.socket.accept_one().await {
                Ok((stream, address)) => match self.admit(S::source(&address), connection) {
                    Some(admission) => return (stream, address, admission),
                    None => continue,
                },
                Err(error) => error,
            };
            self.back_off(&error).await;
        }
    }

    /// Logs an error and waits for the retry delay. A server calls this if it lacks the resources
    /// to set up a connection that it has accepted.
    pub async fn back_off(&mut self, error: &io::Error) {
        if self.last_warning.is_none_or(|last| last.elapsed() >= WARNING_INTERVAL) {
            self.last_warning = Some(Instant::now());
            tracing::warn!(server = self.name, %error, "failed to accept a connection; retrying");
        }
        sleep(self.limits.retry_delay).await;
    }

    fn admit(&self, source: IpAddr, connection: Option<OwnedSemaphorePermit>) -> Option<Admission> {
        let address = match &self.addresses {
            Some(addresses) => Some(addresses.try_acquire(|| source)?),
            None => None,
        };
        let handshake = self.handshakes.as_ref().map(|handshakes| handshakes.admit(source));
        Some(Admission { handshake, handshake_timeout: self.limits.handshake_timeout, _connection: connection, _address: address })
    }
}

impl Admission {
    /// Runs the connection's handshake. Afterwards, the connection can no longer be evicted.
    ///
    /// # Errors
    /// Fails if the handshake fails, times out, or is evicted by a newer one.
    pub async fn handshake<T>(&mut self, handshake: impl Future<Output = io::Result<T>>) -> io::Result<T> {
        let (slot, limit) = (self.handshake.take(), self.handshake_timeout);
        let evicted = async {
            match slot {
                Some(mut slot) => slot.evicted().await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            () = evicted => Err(io::Error::new(io::ErrorKind::ConnectionAborted, "too many concurrent handshakes")),
            // Without a limit we pass `Duration::MAX`, which is too large for the clock and
            // therefore never expires.
            finished = timeout(limit.unwrap_or(Duration::MAX), handshake) => finished?,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;
    use std::future::{pending, ready};
    use std::sync::Mutex;

    use futures::FutureExt as _;

    use super::*;

    /// A socket with a backlog of clients, given by their host numbers. `None` is a failed accept.
    struct Backlog(Mutex<VecDeque<Option<u8>>>);

    impl Socket for Backlog {
        type Stream = ();
        type Address = u8;

        async fn accept_one(&self) -> io::Result<((), u8)> {
            let next = self.0.lock().unwrap().pop_front();
            match next {
                Some(host) => host.map(|host| ((), host)).ok_or_else(|| io::Error::other("too many open files")),
                None => pending().await,
            }
        }

        fn source(host: &u8) -> IpAddr {
            [10, 0, 0, *host].into()
        }
    }

    fn listen<const N: usize>(backlog: [Option<u8>; N], limits: Limits) -> Listener<Backlog> {
        Listener::new("test", Backlog(Mutex::new(backlog.into())), limits)
    }

    /// Accepts connections until the listener would wait.
    fn accept_all(listener: &mut Listener<Backlog>) -> (Vec<u8>, Vec<Admission>) {
        std::iter::from_fn(|| listener.accept().now_or_never()).map(|((), host, admission)| (host, admission)).unzip()
    }

    #[tokio::test]
    async fn a_failed_accept_is_retried_after_a_delay() {
        let mut slow = listen([None, Some(1)], Limits { retry_delay: Duration::from_secs(3600), ..Limits::NONE });
        assert!(slow.accept().now_or_never().is_none());
        let mut fast = listen([None, None, Some(1)], Limits { retry_delay: Duration::from_millis(1), ..Limits::NONE });
        assert_eq!(fast.accept().await.1, 1);
    }

    #[tokio::test]
    async fn clients_wait_at_the_total_limit_and_are_closed_at_the_per_address_limit() {
        let limits = Limits { connections: Some(3), connections_per_address: Some(2), ..Limits::NONE };
        let mut listener = listen([1, 1, 1, 2, 1, 3].map(Some), limits);
        let (hosts, mut open) = accept_all(&mut listener);
        assert_eq!(hosts, [1, 1, 2]);
        drop(open.remove(0));
        assert_eq!(accept_all(&mut listener).0, [1]);
    }

    #[tokio::test]
    async fn a_new_handshake_evicts_the_oldest_unfinished_one() {
        let mut listener = listen([1, 2, 1, 1, 1].map(Some), Limits { handshakes: Some((2, 3)), ..Limits::NONE });
        let mut finished = listener.accept().await.2;
        finished.handshake(ready(Ok(()))).await.unwrap();
        let mut open = accept_all(&mut listener).1;
        let is_evicted = |admission: &mut Admission| admission.handshake(pending::<io::Result<()>>()).now_or_never().is_some();
        assert_eq!(open.iter_mut().map(is_evicted).collect::<Vec<_>>(), [false, true, false, false]);
    }

    #[tokio::test]
    async fn a_slow_handshake_times_out() {
        let mut listener = listen([Some(1)], Limits { handshake_timeout: Some(Duration::from_millis(1)), ..Limits::NONE });
        let mut admission = listener.accept().await.2;
        assert_eq!(admission.handshake(pending::<io::Result<()>>()).await.unwrap_err().kind(), io::ErrorKind::TimedOut);
    }
}
