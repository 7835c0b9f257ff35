//! A Raft group in one process, over real gRPC on loopback. Each manager has its own runtime, so
//! that killing it interrupts its work and closes its connections, as the kernel does for a killed
//! process.

#![allow(dead_code, reason = "each binary that includes this file uses only part of it")]
#![allow(clippy::expect_used, clippy::disallowed_methods, reason = "a test may panic and block")]

use std::collections::BTreeMap;
use std::net::{SocketAddr, TcpListener};
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use cluster_api::pb::{SeatRequest, SeatResponse};
use cluster_raft::{
    Committed, Dial, EncryptionKey, KeySet, MembershipHandler, ProposeError, Raft, RaftConfig, RecoveredState, StartError, Timing,
    force_new_cluster,
};
use cluster_types::{
    Change, ClusterId, Entry, EntryMode, Meta, Node, NodeDescription, NodeId, NodeSpec, NodeStatus, Object, RequestId, Timestamp,
};
use futures::StreamExt;
use hyper_util::rt::TokioIo;
use tempfile::TempDir;
use tokio::net::TcpStream;
use tokio::runtime::Runtime;
use tonic::transport::{Channel, Endpoint};
use tonic::{Request, Response, Status};

/// The timeout for something that must happen. It is far longer than needed.
pub(crate) const WAIT_TIMEOUT: Duration = Duration::from_secs(30);

pub(crate) const CLUSTER: ClusterId = ClusterId::from_bits(0xC1);

pub(crate) struct NoMembershipHandler;

#[tonic::async_trait]
impl MembershipHandler for NoMembershipHandler {
    async fn seat(&self, _: Request<SeatRequest>) -> Result<Response<SeatResponse>, Status> {
        Err(Status::unimplemented("this test does not support membership requests"))
    }
}

/// The number of connection attempts to each address, by all managers in this process.
static DIALS: Mutex<BTreeMap<SocketAddr, u64>> = Mutex::new(BTreeMap::new());

fn dials() -> MutexGuard<'static, BTreeMap<SocketAddr, u64>> {
    DIALS.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Returns the number of connection attempts to a manager.
pub(crate) fn dial_count(address: SocketAddr) -> u64 {
    dials().get(&address).copied().unwrap_or(0)
}

/// Opens unencrypted connections and counts them.
struct CountedDial;

impl Dial for CountedDial {
    fn dial(&self, address: SocketAddr) -> Channel {
        let connect = tower::service_fn(move |_: tonic::codegen::http::Uri| async move {
            *dials().entry(address).or_default() += 1;
            let stream = TcpStream::connect(address).await?;
            stream.set_nodelay(true).map(|()| TokioIo::new(stream))
        });
        Endpoint::from_static("http://manager").connect_with_connector_lazy(connect)
    }
}

/// One manager.
pub(crate) struct Manager {
    pub(crate) id: u64,
    pub(crate) address: SocketAddr,
    pub(crate) dir: TempDir,
    timing: Timing,
    /// `None` while the manager is killed.
    running: Option<(Runtime, Raft)>,
}

/// Returns a keyring with one key, or an empty one if `UNSEALED` is set to measure the cost of
/// encryption (`examples/commit.rs`).
fn keyring() -> KeySet {
    let seals = KeySet::default();
    if std::env::var_os("UNSEALED").is_none() {
        seals.replace([EncryptionKey::new(1, &[1; 32])], true);
    }
    seals
}

pub(crate) fn config(id: u64, address: SocketAddr, dir: &Path, timing: Timing) -> RaftConfig {
    RaftConfig { dir: dir.to_owned(), raft_id: id, cluster_id: CLUSTER, address, dial: Arc::new(CountedDial), timing, seals: keyring() }
}

impl Manager {
    /// Starts a new manager. The first one bootstraps the group.
    pub(crate) fn new(id: u64, first: bool, timing: Timing) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let address = listener.local_addr().expect("an address");
        let mut manager = Self { id, address, dir: TempDir::new().expect("a directory"), timing, running: None };
        manager.run(listener, first);
        manager
    }

    /// Restarts the manager with the same address and directory.
    pub(crate) fn restart(&mut self) {
        assert!(self.running.is_none(), "the manager is still running");
        let listener = (0..1000)
            .find_map(|_| {
                // The killed manager may still hold the port briefly.
                TcpListener::bind(self.address).map_err(|_| std::thread::sleep(Duration::from_millis(10))).ok()
            })
            .expect("the old port");
        self.run(listener, false);
    }

    /// Returns a copy of the manager's directory. The manager must have been killed.
    pub(crate) fn backup(&self) -> TempDir {
        assert!(self.running.is_none(), "the manager is still running");
        let copy = TempDir::new().expect("a directory");
        for entry in std::fs::read_dir(self.dir.path()).expect("its directory") {
            let entry = entry.expect("a file");
            std::fs::copy(entry.path(), copy.path().join(entry.file_name())).expect("copied");
        }
        copy
    }

    /// Restarts the manager at the same address with an empty directory and a new id, as an
    /// operator would after losing its disk.
    pub(crate) fn restart_empty(&mut self, id: u64) {
        self.id = id;
        self.dir = TempDir::new().expect("a directory");
        self.restart();
    }

    /// Restarts the manager as the only member of a new group that has its state.
    pub(crate) fn force_new_cluster(&mut self, id: u64) {
        // The killed manager's log writer may still hold the directory lock.
        let read = || RecoveredState::read(self.dir.path(), &keyring()).map_err(|_| std::thread::sleep(Duration::from_millis(10))).ok();
        let remains = (0..1000).find_map(|_| read()).expect("the recovered state");
        let dir = TempDir::new().expect("a directory");
        force_new_cluster(&config(id, self.address, dir.path(), self.timing), &remains.state, remains.term).expect("a new log");
        (self.id, self.dir) = (id, dir);
        self.restart();
    }

    fn run(&mut self, listener: TcpListener, first: bool) {
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build().expect("a runtime");
        let config = config(self.id, self.address, self.dir.path(), self.timing);
        let raft = runtime.block_on(async {
            let raft = start(config, first).await;
            listener.set_nonblocking(true).expect("a non-blocking listener");
            let listener = tokio::net::TcpListener::from_std(listener).expect("a tokio listener");
            // Disable Nagle's algorithm, so that small responses are not delayed.
            let incoming = tokio_stream::wrappers::TcpListenerStream::new(listener).map(|stream| {
                let stream = stream?;
                stream.set_nodelay(true).map(|()| stream)
            });
            let service = raft.service(Arc::new(NoMembershipHandler));
            tokio::spawn(tonic::transport::Server::builder().add_service(service).serve_with_incoming(incoming));
            raft
        });
        self.running = Some((runtime, raft));
    }

    pub(crate) fn raft(&self) -> &Raft {
        &self.running.as_ref().expect("the manager is running").1
    }

    pub(crate) fn is_running(&self) -> bool {
        self.running.is_some()
    }

    /// Stops the manager abruptly.
    pub(crate) fn kill(&mut self) {
        let (runtime, raft) = self.running.take().expect("the manager is running");
        runtime.shutdown_background();
        drop(raft);
    }
}

async fn start(config: RaftConfig, first: bool) -> Raft {
    // The killed manager's log writer may still hold the directory lock.
    for _ in 0..1000 {
        let started = if first { Raft::bootstrap(config.clone()).await } else { Raft::start(config.clone()).await };
        match started {
            Ok(raft) => return raft,
            Err(StartError::Directory { source, .. }) if source.kind() == std::io::ErrorKind::WouldBlock => {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
            Err(error) => panic!("manager {} failed to start: {error:?}", config.raft_id),
        }
    }
    panic!("manager {} could not lock its directory", config.raft_id)
}

/// Several managers.
pub(crate) struct Group {
    pub(crate) managers: Vec<Manager>,
}

impl Group {
    /// Starts `size` voters with ids from 1.
    pub(crate) async fn new(size: u64) -> Self {
        Self::with(size, Timing::default()).await
    }

    pub(crate) async fn with(size: u64, timing: Timing) -> Self {
        // `RUST_LOG=info` shows what a failing test did. Another test may have installed the
        // subscriber already. The standard output is reserved for the benchmark's result.
        let filter = tracing_subscriber::EnvFilter::from_default_env();
        let _ = tracing_subscriber::fmt().with_env_filter(filter).with_writer(std::io::stderr).try_init();
        // Runtimes must be created and dropped outside the test's own runtime.
        let managers = tokio::task::spawn_blocking(move || (1..=size).map(|id| Manager::new(id, id == 1, timing)).collect());
        let group = Self { managers: managers.await.expect("managers") };
        group.leader().await;
        for manager in &group.managers[1..] {
            group.add_voter(manager).await;
        }
        group
    }

    /// Adds a manager as a voter.
    pub(crate) async fn add_voter(&self, manager: &Manager) {
        let leader = self.leader().await;
        leader.raft().add_learner(manager.id, manager.address).await.expect("a learner");
        leader.raft().promote(manager.id).await.expect("a voter");
    }

    /// Waits for a ready leader and returns it.
    pub(crate) async fn leader(&self) -> &Manager {
        let waiting = async {
            loop {
                let leads = |manager: &&Manager| manager.is_running() && manager.raft().leadership().borrow().is_self_and_ready;
                if let Some(leader) = self.managers.iter().find(leads) {
                    return leader;
                }
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        };
        tokio::time::timeout(WAIT_TIMEOUT, waiting).await.expect("no leader")
    }

    /// Proposes an entry on the current leader, and retries until it is committed.
    pub(crate) async fn propose(&self, entry: &Entry) -> Committed {
        let trying = async {
            loop {
                match self.leader().await.raft().propose(entry).await {
                    Ok(committed) => return committed,
                    Err(ProposeError::NotLeader { .. } | ProposeError::Timeout | ProposeError::Unavailable(_)) => {}
                    Err(error @ ProposeError::TooLarge { .. }) => panic!("{error}"),
                }
            }
        };
        tokio::time::timeout(WAIT_TIMEOUT, trying).await.expect("not committed")
    }

    /// Creates node `number` and waits until every manager has it.
    pub(crate) async fn replicate_to_all(&self, number: u64) {
        self.propose(&node(number, 0)).await;
        for manager in &self.managers {
            wait_for_view(manager.raft(), "the newest node", |view| view.node(node_id(number)).is_some()).await;
        }
    }

    pub(crate) async fn kill(&mut self, id: u64) {
        let mut manager = self.take(id);
        manager = tokio::task::spawn_blocking(move || {
            manager.kill();
            manager
        })
        .await
        .expect("killed");
        self.managers.push(manager);
    }

    pub(crate) async fn restart(&mut self, id: u64) {
        let mut manager = self.take(id);
        manager = tokio::task::spawn_blocking(move || {
            manager.restart();
            manager
        })
        .await
        .expect("restarted");
        self.managers.push(manager);
    }

    pub(crate) fn take(&mut self, id: u64) -> Manager {
        let place = self.managers.iter().position(|manager| manager.id == id).expect("a manager of that id");
        self.managers.remove(place)
    }

    pub(crate) fn manager(&self, id: u64) -> &Manager {
        self.managers.iter().find(|manager| manager.id == id).expect("a manager of that id")
    }
}

impl Drop for Group {
    fn drop(&mut self) {
        // A runtime must not be dropped inside another one.
        for manager in &mut self.managers {
            if manager.is_running() {
                manager.kill();
            }
        }
    }
}

/// Waits until a manager's view satisfies `wanted`.
pub(crate) async fn wait_for_view(raft: &Raft, what: &str, wanted: impl Fn(&cluster_state::View) -> bool) {
    let waiting = async {
        let (view, mut feed) = raft.subscribe();
        let mut view = view;
        while !wanted(&view) {
            feed.next().await.expect("it runs");
            view = raft.view();
        }
    };
    tokio::time::timeout(WAIT_TIMEOUT, waiting).await.unwrap_or_else(|_| panic!("timed out waiting for {what}"));
}

pub(crate) fn node_id(number: u64) -> NodeId {
    NodeId::from_bits(u128::from(number))
}

/// Returns an entry that creates node `number` with a description of `padding` bytes.
pub(crate) fn node(number: u64, padding: usize) -> Entry {
    let description = NodeDescription { version: "x".repeat(padding), ..NodeDescription::default() };
    let node = Node {
        meta: Meta::default(),
        id: node_id(number),
        spec: NodeSpec::default(),
        description,
        status: NodeStatus::default(),
        manager: None,
        number: None,
        found_volumes: [].into(),
        network: cluster_types::NodeNetwork::default(),
    };
    Entry {
        request: RequestId::from_bits(u128::from(number) << 64),
        at: Timestamp(1),
        mode: EntryMode::Atomic,
        changes: vec![Change::Create(Object::Node(node.into()))],
    }
}
