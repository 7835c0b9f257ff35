//! The router process. It drops its privileges, serves the daemon's control requests, and exits
//! once it is retired and its last client is gone. On SIGHUP it asks the daemon to replace it.

mod sandbox;

use std::collections::BTreeMap;
use std::io;
use std::os::fd::AsFd as _;
use std::sync::Arc;
use std::time::Duration;

use cluster_async::spawn_blocking;
use cluster_types::Scheme;
use parking_lot::Mutex;
use tokio::io::AsyncReadExt as _;
use tokio::net::{TcpListener, UnixListener, UnixStream};
use tokio::runtime::Builder;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::Notify;

use crate::control_socket::{ControlRequest, HelloResponse, receive, send};
use crate::limits::Limits;
use crate::listener;
use crate::router::Router;

/// The first argument that makes the binary run as a router. It is not intended for users.
pub const SUBCOMMAND: &str = "serve-routes";
/// How long a retired router keeps serving its existing clients.
const RETIRED_DRAIN_TIMEOUT: Duration = Duration::from_secs(24 * 3_600);

struct RouterProcess {
    router: Arc<Router>,
    build: String,
    ports: Mutex<BTreeMap<Scheme, Arc<TcpListener>>>,
    wants_successor: Notify,
}

/// Runs the router until it exits. The process must be single-threaded. `trim` returns free memory
/// to the kernel.
///
/// # Errors
/// Fails if the process was not started by a daemon.
pub fn main(trim: fn()) -> io::Result<()> {
    let socket = std::os::unix::net::UnixListener::from(io::stdin().as_fd().try_clone_to_owned()?);
    socket.local_addr().and_then(|_| socket.set_nonblocking(true))?;
    // Limit clients to two fifths of the file descriptors, because each client connection may need
    // an upstream connection, and the pools keep additional idle ones open.
    let connections = Limits::default().connections.min(sandbox::raise_open_file_limit() / 5 * 2);
    let limits = Limits { connections, per_address: Limits::default().per_address.min(connections / 4 * 3), ..Limits::default() };
    // Both calls read host files, so they must run before the sandbox is entered.
    let (router, threads) = (Router::new(limits).map_err(io::Error::other)?, std::thread::available_parallelism()?.get());
    sandbox::enter()?;
    let process = RouterProcess {
        router,
        build: std::env::args().nth(2).unwrap_or_default(),
        ports: Mutex::default(),
        wants_successor: Notify::new(),
    };
    let mut runtime = if threads == 1 { Builder::new_current_thread() } else { Builder::new_multi_thread() };
    runtime.worker_threads(threads).enable_all().build()?.block_on(Arc::new(process).run(socket, trim))
}

impl RouterProcess {
    async fn run(self: Arc<Self>, socket: std::os::unix::net::UnixListener, trim: fn()) -> io::Result<()> {
        let (socket, mut hangups) = (UnixListener::from_std(socket)?, signal(SignalKind::hangup())?);
        cluster_async::spawn(Arc::clone(&self.router).allow_sleep());
        let mut end = std::pin::pin!(async {
            self.router.retired.run_until_cancelled(self.router.sweep(trim)).await;
            tokio::time::timeout(RETIRED_DRAIN_TIMEOUT, self.router.wait_until_drained()).await
        });
        loop {
            tokio::select! {
                _ = &mut end => return Ok(()),
                _ = hangups.recv() => self.wants_successor.notify_one(),
                called = socket.accept() => match called {
                    Ok((line, _)) => drop(cluster_async::spawn(Arc::clone(&self).handle_control_request(line))),
                    Err(_) => tokio::time::sleep(listener::ACCEPT_RETRY_DELAY).await,
                },
            }
        }
    }

    /// Handles one control request. Work that is slow with thousands of routes runs on a blocking
    /// thread, so that it does not delay clients.
    async fn handle_control_request(self: Arc<Self>, mut line: UnixStream) -> io::Result<()> {
        let ((call, sockets), router) = (receive(&mut line).await?, Arc::clone(&self.router));
        let line = &mut line;
        match call {
            ControlRequest::Hello => {
                let (ports, listeners): (Vec<_>, Vec<_>) = self.ports.lock().clone().into_iter().unzip();
                let sockets: Vec<_> = listeners.iter().map(|listener| listener.as_fd()).collect();
                return send(line, &HelloResponse { build: self.build.clone(), ports }, &sockets).await;
            }
            ControlRequest::View(news) => return send(line, &spawn_blocking(move || router.apply(&news)).await?, &[]).await,
            ControlRequest::Traffic(services) => return send(line, &spawn_blocking(move || router.traffic(&services)).await?, &[]).await,
            ControlRequest::Requests(wanted, from) => {
                return send(line, &spawn_blocking(move || router.access_log(&wanted, from)).await?, &[]).await;
            }
            ControlRequest::Report(queries) => return send(line, &spawn_blocking(move || router.report(&queries)).await?, &[]).await,
            ControlRequest::Loads(services) => return send(line, &router.loads(&services), &[]).await,
            ControlRequest::Awaited => tokio::select! {
                names = router.awaited_services() => return send(line, &names, &[]).await,
                gone = line.read_u8() => return gone.map(drop),
            },
            ControlRequest::Uncollected => tokio::select! {
                () = crate::stats::UNCOLLECTED.notified() => {}
                gone = line.read_u8() => return gone.map(drop),
            },
            ControlRequest::Collect => return send(line, &spawn_blocking(move || router.collect_requests()).await?, &[]).await,
            ControlRequest::Certificates(news) => spawn_blocking(move || router.certificates.apply(&news)).await?,
            ControlRequest::Listen(scheme) => {
                let listener = Arc::new(TcpListener::from_std(sockets.into_iter().next().ok_or(io::ErrorKind::InvalidInput)?.into())?);
                self.ports.lock().insert(scheme, Arc::clone(&listener));
                cluster_async::spawn(listener::accept(router, listener, scheme));
            }
            ControlRequest::Retire => {
                self.ports.lock().clear();
                router.retired.cancel();
            }
            ControlRequest::Watch => tokio::select! {
                () = self.wants_successor.notified() => {}
                gone = line.read_u8() => return gone.map(drop),
            },
        }
        send(line, &(), &[]).await
    }
}
