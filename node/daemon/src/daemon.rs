//! The daemon process. It sets up logging, the host and the socket, resumes the stored membership,
//! renews the node's certificate, and exits on SIGTERM or SIGINT. Containers keep running, unless
//! the host is shutting down.

use std::cell::Cell;
use std::fs;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::sync::Arc;

use cluster_api::incoming;
use cluster_distribution::{LocalNode, NodeRegistry};
use cluster_host::config::LogFormat;
use cluster_host::{DaemonConfig, DaemonError, files, machine, socket};
use cluster_membership::{Host, Membership, autolock, leases, readdress, renewal};
use cluster_metrics::Sources;
use cluster_runtime::{Runtime, allocator, open_files};
use cluster_standby::Standbys;
use cluster_types::UnlockKey;
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use tokio::signal::unix::{SignalKind, signal};
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use crate::containers::{self, Containers};
use crate::local::Local;
use crate::{key_handoff, shutdown, shutdown_unit};

/// Runs the daemon until it receives a signal to stop.
///
/// # Errors
/// The host, the socket or the stored membership cannot be used.
pub fn run(config: DaemonConfig) -> Result<(), DaemonError> {
    run_on(config, None)
}

/// Like [`run`], but with a test's runtime, and without images or a container network.
///
/// # Errors
/// As for [`run`].
pub fn run_with_fake_runtime(config: DaemonConfig, runtime: Arc<dyn Runtime>) -> Result<(), DaemonError> {
    run_on(config, Some(Containers::fake(runtime)))
}

fn run_on(config: DaemonConfig, fake: Option<Containers>) -> Result<(), DaemonError> {
    init_logging(config.log_format);
    disable_core_dumps().map_err(DaemonError::host("failed to disable core dumps"))?;
    if let Err(error) = open_files::raise() {
        tracing::warn!(%error, "failed to raise the open file limit");
    }
    // Read the unlock key before spawning any child process, because a child would inherit the pipe
    // that carries the key.
    let key = key_handoff::take();
    // Read the path now, because an upgrade may replace the file before the daemon exits.
    let program = fs::read_link("/proc/self/exe").map_err(DaemonError::host("failed to find the daemon's binary"))?;
    allocator::limit_arenas();
    let runtime = cluster_async::ticking_runtime().map_err(DaemonError::host("failed to start the async runtime"))?;
    let result = runtime.block_on(serve(config, key, fake));
    runtime.shutdown_timeout(socket::DRAIN_TIMEOUT);
    match result? {
        ExitAction::Stop => Ok(()),
        ExitAction::Upgrade(key) => Err(exec_new_binary(&program, key)),
    }
}

/// Disables core dumps, so that a crash does not write the keys and secrets of the daemon or its
/// containers to disk. A service can enable core dumps by setting its own limit.
fn disable_core_dumps() -> nix::Result<()> {
    nix::sys::prctl::set_dumpable(false)?;
    let (_, most) = getrlimit(Resource::RLIMIT_CORE)?;
    setrlimit(Resource::RLIMIT_CORE, 0, most)
}

/// The action to take after a graceful shutdown.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ExitAction {
    /// Exit the process.
    Stop,
    /// Execute the new binary in the same process, so that the service manager sees no restart.
    /// Contains the unlock key to hand over.
    Upgrade(Option<UnlockKey>),
}

/// Replaces this process with `program`. Returns only if `exec` fails.
fn exec_new_binary(program: &Path, key: Option<UnlockKey>) -> DaemonError {
    let mut next = std::process::Command::new(program);
    next.args(std::env::args_os().skip(1));
    if let Some(Err(error)) = key.map(|key| key_handoff::hand_over(&mut next, key)) {
        tracing::warn!(%error, "failed to hand over the unlock key: the new version must be unlocked manually");
    }
    if let Err(error) = open_files::restore(std::process::id()) {
        tracing::warn!(%error, "failed to restore the open file limit: containers started by the new version will inherit the daemon's limit");
    }
    DaemonError::host("failed to execute the new binary")(next.exec())
}

fn init_logging(format: LogFormat) {
    // Show only errors from openraft, because it logs every failed call, several times a second.
    // `cluster-raft` logs each state change once instead.
    let filter = tracing_subscriber::EnvFilter::try_from_env("CLUSTER_LOG").unwrap_or_else(|_| "info,openraft=error".into());
    // A line that cannot be written, as on a full disk, is dropped. Reporting that on the same stream would panic.
    let log = tracing_subscriber::fmt().log_internal_errors(false).with_env_filter(filter).with_writer(std::io::stderr);
    // A second daemon in the same process, as in tests, uses the first one's subscriber.
    let _ = match format {
        LogFormat::Text => log.with_ansi(std::io::IsTerminal::is_terminal(&std::io::stderr())).try_init(),
        LogFormat::Json => log.json().try_init(),
    };
}

async fn serve(config: DaemonConfig, key: Option<UnlockKey>, fake: Option<Containers>) -> Result<ExitAction, DaemonError> {
    files::create_private_directory(&config.data_dir).map_err(DaemonError::host("failed to open the data directory"))?;
    let _lock = files::lock(&config)?;
    let listener = socket::listen(&config.socket).map_err(DaemonError::host("failed to open the socket"))?;
    let containers = match fake {
        Some(fake) => fake,
        None => containers::open(&config).await?,
    };
    shutdown_unit::install(&config.data_dir);
    // `cluster upgrade` replaces only the binary, so the host may lack this file.
    if cluster_host::machine::is_in_service("self")
        && let Err(error) = cluster_host::needrestart::install()
    {
        tracing::warn!(%error, "could not write {}; a library update may restart the daemon", cluster_host::needrestart::PATH);
    }
    let host = Host::open(config.clone(), containers.engine(&config))?;
    // Serve the Docker API before waiting for the unlock key, so that `docker swarm unlock` works
    // too.
    #[cfg(feature = "docker-api")]
    let _docker = crate::docker::open(&config, &containers).await?;
    if let Some(ending) = autolock::unlock(&host, &listener, key, wait_for_signal()).await? {
        return Ok(ending);
    }
    let membership = resume(host, &containers).await?;
    let _leases = containers.plain.clone().map(|plain| leases::start(&membership, plain));
    let _metrics = serve_metrics(&membership, &containers).await?;
    let renewal_task = cluster_async::spawn(renewal::run(Arc::clone(&membership)));
    let follower = cluster_async::spawn(readdress::watch_address(Arc::clone(&membership)));
    let routes = membership.host.control.routes(Local::routes(Arc::clone(&membership), containers.clone()).await?);
    notify_ready();
    let stop = CancellationToken::new();
    let served = incoming::serve_socket(routes, Box::pin(socket::connections(listener)), Box::pin(stop.clone().cancelled_owned()));
    let ended = membership.failure();
    // Some requests never finish, such as `service logs --follow`, so the drain time is limited.
    let ending = Cell::new(ExitAction::Stop);
    let told = async {
        ending.set(wait_for_signal().await);
        stop.cancel();
        tokio::time::sleep(socket::DRAIN_TIMEOUT).await;
    };
    let result = tokio::select! {
        served = served => served.map_err(DaemonError::host("failed to serve the socket")),
        () = told => Ok(()),
        reason = ended => Err(DaemonError::Host { step: "a daemon component stopped unexpectedly", reason }),
    };
    if ending.get() == ExitAction::Stop {
        // This does nothing without systemd.
        let _ = sd_notify::notify(&[sd_notify::NotifyState::Stopping]);
    }
    renewal_task.abort();
    follower.abort();
    if ending.get() == ExitAction::Stop && machine::is_shutting_down().await {
        shutdown::shut_down(&membership, &containers).await;
    } else {
        shutdown::stop_daemon(&membership, &containers).await;
    }
    let _ = fs::remove_file(&config.socket);
    let key = membership.host.keyring.unlock_key();
    result.map(|()| if ending.get() == ExitAction::Stop { ExitAction::Stop } else { ExitAction::Upgrade(key) })
}

/// Resumes the node's stored cluster membership, and starts the registry and keeps it updated on
/// membership changes.
async fn resume(host: Host, containers: &Containers) -> Result<Arc<Membership>, DaemonError> {
    let registry = containers.images.as_ref().map(|images| Arc::clone(&images.registry));
    let publisher = registry.clone();
    let membership = Arc::new(Membership::resume(host, move || publisher.iter().for_each(NodeRegistry::publish_local_images)).await?);
    if let (Some(registry), Some(network), Some(standbys)) = (registry, containers.network.clone(), containers.standbys.clone()) {
        cluster_async::spawn(run_registry(Arc::clone(&membership), registry, network, standbys));
    }
    Ok(membership)
}

/// Starts the registry and the standbys with the node's credentials and addresses, and updates them whenever the membership changes.
async fn run_registry(membership: Arc<Membership>, registry: Arc<NodeRegistry>, network: cluster_network::HostNetwork, standbys: Standbys) {
    let mut changes = membership.changes();
    set_node(&membership, &registry, &standbys).await;
    registry.start(network, standbys.clone());
    while changes.changed().await.is_ok() {
        set_node(&membership, &registry, &standbys).await;
    }
}

async fn set_node(membership: &Membership, registry: &NodeRegistry, standbys: &Standbys) {
    let node = membership.node().await;
    let own =
        node.clone().map(|node| cluster_standby::Membership { credentials: node.credentials, managers: node.managers, agent: node.agent });
    standbys.set_membership(own);
    registry.set_node(node.map(|node| LocalNode {
        credentials: node.credentials,
        address: node.advertise.ip(),
        managers: node.managers,
        agent: node.agent,
    }));
}

/// Starts the metrics endpoint, if an address is configured for it.
async fn serve_metrics(membership: &Arc<Membership>, containers: &Containers) -> Result<Option<AbortOnDropHandle<()>>, DaemonError> {
    let Some(address) = membership.host.config.metrics else { return Ok(None) };
    let sources = Sources {
        membership: Arc::clone(membership),
        runtime: Arc::clone(&containers.runtime),
        images: containers.images.as_ref().map(|images| images.builder.images.clone()),
        data_path: Arc::clone(&containers.data_path),
        standbys: containers.standbys.clone(),
    };
    cluster_metrics::open(address, sources).await.map(Some)
}

fn notify_ready() {
    tracing::info!(version = env!("CARGO_PKG_VERSION"), "the daemon is ready");
    // This does nothing without systemd.
    let _ = sd_notify::notify(&[sd_notify::NotifyState::Ready, sd_notify::NotifyState::Status("")]);
}

async fn wait_for_signal() -> ExitAction {
    let signals = [SignalKind::terminate(), SignalKind::interrupt(), SignalKind::user_defined2()].map(signal);
    let [Ok(mut term), Ok(mut interrupt), Ok(mut next)] = signals else {
        return std::future::pending().await;
    };
    let ending = tokio::select! {
        _ = term.recv() => ExitAction::Stop,
        _ = interrupt.recv() => ExitAction::Stop,
        _ = next.recv() => ExitAction::Upgrade(None),
    };
    tracing::info!(?ending, "the daemon is stopping");
    ending
}
