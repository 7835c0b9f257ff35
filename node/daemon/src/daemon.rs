//! The process: sets up logging, the host and the socket, takes up the membership that is on disk, keeps its certificate fresh, and ends
//! on SIGTERM or SIGINT. Containers keep running, unless the host is shutting down.

use std::cell::Cell;
use std::fs::{self, File};
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use cluster_api::guard::{GuardLayer, Standing};
use cluster_api::status::code;
use cluster_api::{ApiError, Identity, Kind};
use cluster_runtime::{allocator, open_files};
use cluster_types::UnlockKey;
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use tokio::net::UnixListener;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::{Mutex, watch};
use tokio_util::sync::CancellationToken;
use tonic::Status;
use tonic::transport::Server;

use crate::config::{DaemonConfig, LogFormat};
use crate::error::DaemonError;
use crate::gate::Gate;
use crate::host::Host;
use crate::identity_store::{IdentityStore, private_directory};
use crate::keyring::Keyring;
use crate::local::Local;
use crate::lock::Freed;
use crate::member::Member;
use crate::{bequest, containers, docker, leave, lock, machine, metrics, readdress, renewal, shutdown, shutdown_unit, socket};

/// What the socket answers for the managers' part while this node is none.
fn no_manager() -> Status {
    let error = ApiError::new(Kind::Precondition, code::NO_CLUSTER, "this node is not a manager");
    error.hint("ask a manager, with -H HOST:PORT or on its own host; `cluster init` makes a cluster, `cluster join` enters one").into()
}

/// How long open calls may take to end when the daemon stops.
pub(crate) const FAREWELL: Duration = Duration::from_secs(2);

/// A running daemon.
pub(crate) struct Daemon {
    pub(crate) host: Host,
    /// The membership; its lock is held through init, join, leave and renewal, so that they never meet.
    pub(crate) member: Mutex<Option<Member>>,
    /// Counts how often the membership began, ended or changed its role, for those who follow it.
    changed: watch::Sender<u64>,
}

impl Daemon {
    /// Hears when the membership began, ended or changed its role.
    pub(crate) fn changes(&self) -> watch::Receiver<u64> {
        self.changed.subscribe()
    }

    /// This host is in another cluster than before.
    pub(crate) fn entered(&self) {
        self.membership_changed();
        if let Some(registry) = &self.host.containers.registry {
            registry.bring_all();
        }
    }

    /// Tells those who follow the membership to look again.
    pub(crate) fn membership_changed(&self) {
        self.changed.send_modify(|count| *count += 1);
    }
}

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
    let key = bequest::take();
    // Another file may have its name at the end.
    let program = fs::read_link("/proc/self/exe").map_err(DaemonError::host("finding this program"))?;
    allocator::limit_arenas();
    let runtime = tokio::runtime::Runtime::new().map_err(DaemonError::host("starting the async runtime"))?;
    let result = runtime.block_on(serve(config, key));
    runtime.shutdown_timeout(FAREWELL);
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
    if let Some(Err(error)) = key.map(|key| bequest::leave(&mut next, key)) {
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
    private_directory(&config.data_dir).map_err(DaemonError::host("opening the data directory"))?;
    let _lock = lock(&config)?;
    let listener = socket::listen(&config.socket).map_err(DaemonError::host("opening the socket"))?;
    let containers = containers::open(&config).await?;
    shutdown_unit::install(&config.data_dir);
    let keyring = Keyring::open(&config.data_dir).map_err(DaemonError::host("reading this manager's keyring"))?;
    let identities = IdentityStore::new(&config.data_dir, &keyring);
    let host = Host { config, containers, identities, keyring, control: Gate::closed(no_manager) };
    // Before the lock: `docker swarm unlock` opens it too.
    let _docker = docker::open(&host).await?;
    if let Some(ending) = open(&host, &listener, key).await? {
        return Ok(ending);
    }
    let stored = host.identities.load().map_err(DaemonError::host("reading this node's identity"))?;
    let member = match stored {
        Some(identity) => Some(Member::resume(&host, identity).await?),
        None => None,
    };
    let daemon = Arc::new(Daemon { host, member: Mutex::new(member), changed: watch::Sender::new(0) });
    if let Some(registry) = &daemon.host.containers.registry {
        registry.start(&daemon);
    }
    let _lender = crate::lender::start(&daemon);
    let _monitors = match daemon.host.config.metrics {
        Some(address) => Some(metrics::open(address, Arc::clone(&daemon)).await?),
        None => None,
    };
    let keeper = tokio::spawn(keep_certificate(Arc::clone(&daemon)));
    let follower = tokio::spawn(readdress::follow(Arc::clone(&daemon)));
    let routes = daemon.host.control.routes(Local::routes(Arc::clone(&daemon)));
    // Nobody comes over the socket with a certificate, so there is nobody to turn away.
    let server = Server::builder().layer(GuardLayer::new(Arc::new(|_, _: Option<&Identity>| Standing::Removed))).add_routes(routes);
    ready();
    let stop = CancellationToken::new();
    let served = server.serve_with_incoming_shutdown(socket::connections(listener), stop.cancelled());
    let ended = ended(&daemon);
    // Calls may go on for ever, `service logs --follow` say: they are given a moment to end, not more.
    let ending = Cell::new(Ending::Stop);
    let told = async {
        ending.set(end_signal().await);
        stop.cancel();
        tokio::time::sleep(FAREWELL).await;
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
    let member = daemon.member.lock().await.take();
    if ending.get() == Ending::Stop && machine::is_going_down().await {
        shutdown::shut_down(&daemon.host, member).await;
    } else if let Some(member) = member {
        member.part(&daemon.host).await;
    }
    let _ = fs::remove_file(&daemon.host.config.socket);
    let key = daemon.host.keyring.unlock_key();
    result.map(|()| if ending.get() == Ending::Stop { Ending::Stop } else { Ending::Succeed(key) })
}

/// Opens this manager's keyring, with what the last build has left or what people bring. Gives how the daemon ends when it is to end first.
async fn open(host: &Host, listener: &UnixListener, key: Option<UnlockKey>) -> Result<Option<Ending>, DaemonError> {
    let has_seat = host.identities.has_seat().map_err(DaemonError::host("reading this node's identity"))?;
    if !has_seat {
        // Of a seat that was given up, or never taken, when the daemon was killed.
        host.keyring.forget().map_err(DaemonError::host("removing an old keyring"))?;
    }
    if !host.keyring.is_locked() || key.is_some_and(|key| host.keyring.unlock(key).is_ok()) {
        return Ok(None);
    }
    let listener = socket::again(listener).map_err(DaemonError::host("opening the socket"))?;
    let freed = tokio::select! {
        freed = lock::wait(&host.keyring, listener) => freed?,
        ending = end_signal() => return Ok(Some(ending)),
    };
    if freed == Freed::Abandoned {
        tracing::warn!("this manager is given up without its key: this host is in no cluster now");
        leave::vanish(host).await;
    }
    Ok(None)
}

/// One daemon for each data directory.
pub(crate) fn lock(config: &DaemonConfig) -> Result<File, DaemonError> {
    let step = "locking the data directory";
    let file = File::create(config.data_dir.join("lock")).map_err(DaemonError::host(step))?;
    let held = rustix::fs::flock(&file, rustix::fs::FlockOperation::NonBlockingLockExclusive);
    held.map_err(|_| DaemonError::Host { step, reason: format!("another daemon uses {}", config.data_dir.display()) })?;
    Ok(file)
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

/// Ends when a part of this node has stopped by itself, with the reason: the next daemon starts it anew, from what is on disk.
async fn ended(daemon: &Daemon) -> String {
    let mut changed = daemon.changed.subscribe();
    loop {
        changed.borrow_and_update();
        let stopping = daemon.member.lock().await.as_ref().map(Member::stopped);
        tokio::select! {
            () = async { stopping.unwrap_or_else(|| Box::pin(std::future::pending())).await } => {}
            _ = changed.changed() => continue,
        }
        // Leaving and demotion stop parts too, on purpose and under the lock.
        if let Some(reason) = daemon.member.lock().await.as_ref().and_then(Member::broken) {
            return reason;
        }
    }
}

/// Renews the certificate in time, and at once when the managers say that the role changed.
async fn keep_certificate(daemon: Arc<Daemon>) {
    let mut changed = daemon.changed.subscribe();
    let mut failures = 0;
    loop {
        changed.borrow_and_update();
        let Some((wait, wanted)) = next_renewal(&daemon).await else {
            drop(changed.changed().await);
            continue;
        };
        tokio::select! {
            () = tokio::time::sleep(wait) => {}
            () = wanted => {}
            _ = changed.changed() => continue,
        }
        let renewed = match daemon.member.lock().await.as_mut() {
            Some(member) => member.renew(&daemon.host).await,
            None => Ok(()),
        };
        match renewed {
            Ok(()) => {
                failures = 0;
                daemon.membership_changed();
            }
            Err(error) => {
                tracing::warn!(%error, "the certificate could not be renewed, or its role not be taken up; trying again");
                tokio::time::sleep(renewal::pause(failures)).await;
                failures += 1;
            }
        }
    }
}

async fn next_renewal(daemon: &Daemon) -> Option<(Duration, impl Future<Output = ()> + use<>)> {
    let member = daemon.member.lock().await;
    let member = member.as_ref()?;
    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap_or_default();
    let now = i64::try_from(now.as_secs()).unwrap_or(i64::MAX);
    Some((renewal::wait(&member.credentials.identity(), now, rand::random()), member.renewal_wanted()))
}
