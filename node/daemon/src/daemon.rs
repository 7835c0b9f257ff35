//! The process: sets up logging, the host and the socket, takes up the membership that is on disk, keeps its certificate fresh, and ends
//! on SIGTERM or SIGINT. Containers keep running, unless the host is shutting down.

use std::cell::Cell;
use std::fs;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::sync::Arc;

use cluster_api::Identity;
use cluster_api::authz::{AuthzLayer, CallerStatus};
use cluster_distribution::{OwnRegistry, Place};
use cluster_host::config::LogFormat;
use cluster_host::{DaemonConfig, DaemonError, files, machine, socket};
use cluster_membership::{Host, Membership, autolock, leases, readdress, renewal};
use cluster_metrics::Sources;
use cluster_runtime::{allocator, open_files};
use cluster_types::UnlockKey;
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use tokio::signal::unix::{SignalKind, signal};
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;
use tonic::transport::Server;

use crate::containers::{self, Containers};
use crate::local::Local;
use crate::{docker, key_handoff, shutdown, shutdown_unit};

/// Runs a daemon until it is told to end.
///
/// # Errors
/// When the host, the socket or the membership on disk cannot be used.
pub fn run(config: DaemonConfig) -> Result<(), DaemonError> {
    start_log(config.log_format);
    dump_nothing().map_err(DaemonError::host("keeping memory out of core dumps"))?;
    if let Err(error) = open_files::raise() {
        tracing::warn!(%error, "the limit of open files stays as it is");
    }
    // Before anything that has children.
    let key = key_handoff::take();
    // Another file may have its name at the end.
    let program = fs::read_link("/proc/self/exe").map_err(DaemonError::host("finding this program"))?;
    allocator::limit_arenas();
    let runtime = tokio::runtime::Runtime::new().map_err(DaemonError::host("starting the async runtime"))?;
    let result = runtime.block_on(serve(config, key));
    runtime.shutdown_timeout(socket::DRAIN_TIMEOUT);
    match result? {
        Ending::Stop => Ok(()),
        Ending::Succeed(key) => Err(succeed(&program, key)),
    }
}

/// The daemon holds keys and secrets, and its containers secrets: a crash must not write them to a disk. A service that wants core dumps asks for
/// them by its limit.
fn dump_nothing() -> nix::Result<()> {
    nix::sys::prctl::set_dumpable(false)?;
    let (_, most) = getrlimit(Resource::RLIMIT_CORE)?;
    setrlimit(Resource::RLIMIT_CORE, 0, most)
}

/// What comes after a daemon that ended in order.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Ending {
    /// Nothing.
    Stop,
    /// The build that has its program's place now, as the same process: whoever watches over this one has nothing to do. It gets what this one was
    /// unlocked with.
    Succeed(Option<UnlockKey>),
}

/// Becomes that build. Returns only when that cannot be.
fn succeed(program: &Path, key: Option<UnlockKey>) -> DaemonError {
    let mut next = std::process::Command::new(program);
    next.args(std::env::args_os().skip(1));
    if let Some(Err(error)) = key.map(|key| key_handoff::leave(&mut next, key)) {
        tracing::warn!(%error, "the next build must be unlocked by hand");
    }
    if let Err(error) = open_files::restore(std::process::id()) {
        tracing::warn!(%error, "containers of the next build get the daemon's limit of open files");
    }
    DaemonError::host("becoming the next build")(next.exec())
}

fn start_log(format: LogFormat) {
    // openraft complains of each call that fails, several times a second; `cluster-raft` says once what changed.
    let filter = tracing_subscriber::EnvFilter::try_from_env("CLUSTER_LOG").unwrap_or_else(|_| "info,openraft=error".into());
    let log = tracing_subscriber::fmt().with_env_filter(filter).with_writer(std::io::stderr);
    // A second daemon in one process, as in tests, keeps the first one's log.
    let _ = match format {
        LogFormat::Text => log.with_ansi(std::io::IsTerminal::is_terminal(&std::io::stderr())).try_init(),
        LogFormat::Json => log.json().try_init(),
    };
}

async fn serve(config: DaemonConfig, key: Option<UnlockKey>) -> Result<Ending, DaemonError> {
    files::private_directory(&config.data_dir).map_err(DaemonError::host("opening the data directory"))?;
    let _lock = files::lock(&config)?;
    let listener = socket::listen(&config.socket).map_err(DaemonError::host("opening the socket"))?;
    let containers = containers::open(&config).await?;
    shutdown_unit::install(&config.data_dir);
    let host = Host::open(config.clone(), containers.engine(&config))?;
    // This comes before the lock, because `docker swarm unlock` can open it too.
    let _docker = docker::open(&config, &containers).await?;
    if let Some(ending) = autolock::unlock(&host, &listener, key, end_signal()).await? {
        return Ok(ending);
    }
    let membership = resume(host, &containers).await?;
    let _leases = containers.plain.clone().map(|plain| leases::start(&membership, plain));
    let _metrics = serve_metrics(&membership, &containers).await?;
    let keeper = tokio::spawn(renewal::keep_certificate(Arc::clone(&membership)));
    let follower = tokio::spawn(readdress::follow(Arc::clone(&membership)));
    let routes = membership.host.control.routes(Local::routes(Arc::clone(&membership), containers.clone()));
    // Nobody comes over the socket with a certificate, so there is nobody to turn away.
    let server = Server::builder().layer(AuthzLayer::new(Arc::new(|_, _: Option<&Identity>| CallerStatus::Removed))).add_routes(routes);
    ready();
    let stop = CancellationToken::new();
    let served = server.serve_with_incoming_shutdown(socket::connections(listener), stop.cancelled());
    let ended = membership.failure();
    // Calls may go on for ever, `service logs --follow` say: they are given a moment to end, not more.
    let ending = Cell::new(Ending::Stop);
    let told = async {
        ending.set(end_signal().await);
        stop.cancel();
        tokio::time::sleep(socket::DRAIN_TIMEOUT).await;
    };
    let result = tokio::select! {
        served = served => served.map_err(DaemonError::host("serving the socket")),
        () = told => Ok(()),
        reason = ended => Err(DaemonError::Host { step: "a part of this daemon has stopped", reason }),
    };
    if ending.get() == Ending::Stop {
        // Without systemd there is nobody to tell.
        let _ = sd_notify::notify(&[sd_notify::NotifyState::Stopping]);
    }
    keeper.abort();
    follower.abort();
    if ending.get() == Ending::Stop && machine::is_going_down().await {
        shutdown::shut_down(&membership, containers.runtime.as_ref()).await;
    } else {
        membership.stop().await;
    }
    let _ = fs::remove_file(&config.socket);
    let key = membership.host.keyring.unlock_key();
    result.map(|()| if ending.get() == Ending::Stop { Ending::Stop } else { Ending::Succeed(key) })
}

/// Resumes the stored membership, and starts the registry, which follows it.
async fn resume(host: Host, containers: &Containers) -> Result<Arc<Membership>, DaemonError> {
    let registry = containers.images.as_ref().map(|images| Arc::clone(&images.registry));
    let publisher = registry.clone();
    let membership = Arc::new(Membership::resume(host, move || publisher.iter().for_each(OwnRegistry::bring_all)).await?);
    if let Some(registry) = registry {
        registry.start();
        tokio::spawn(update_registry(Arc::clone(&membership), registry));
    }
    Ok(membership)
}

/// Gives the registry the node's credentials and addresses whenever the membership changes.
async fn update_registry(membership: Arc<Membership>, registry: Arc<OwnRegistry>) {
    let mut changes = membership.changes();
    changes.mark_changed();
    while changes.changed().await.is_ok() {
        let node = membership.node().await;
        registry.set_node(node.map(|node| Place {
            credentials: node.credentials,
            address: node.advertise.ip(),
            managers: node.managers,
            agent: node.agent,
        }));
    }
}

/// Starts the metrics endpoint, if an address is configured for it.
async fn serve_metrics(membership: &Arc<Membership>, containers: &Containers) -> Result<Option<AbortOnDropHandle<()>>, DaemonError> {
    let Some(address) = membership.host.config.metrics else { return Ok(None) };
    let sources = Sources {
        membership: Arc::clone(membership),
        runtime: Arc::clone(&containers.runtime),
        images: containers.images.as_ref().map(|images| images.builder.images.clone()),
        data_path: Arc::clone(&containers.data_path),
    };
    cluster_metrics::open(address, sources).await.map(Some)
}

fn ready() {
    tracing::info!(version = env!("CARGO_PKG_VERSION"), "the daemon is ready");
    // Without systemd there is nobody to tell.
    let _ = sd_notify::notify(&[sd_notify::NotifyState::Ready, sd_notify::NotifyState::Status("")]);
}

async fn end_signal() -> Ending {
    let signals = [SignalKind::terminate(), SignalKind::interrupt(), SignalKind::user_defined2()].map(signal);
    let [Ok(mut term), Ok(mut interrupt), Ok(mut next)] = signals else {
        return std::future::pending().await;
    };
    let ending = tokio::select! {
        _ = term.recv() => Ending::Stop,
        _ = interrupt.recv() => Ending::Stop,
        _ = next.recv() => Ending::Succeed(None),
    };
    tracing::info!(?ending, "the daemon is stopping");
    ending
}
