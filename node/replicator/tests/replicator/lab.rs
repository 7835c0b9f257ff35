//! A leader and two nodes in one process, whose messages are function calls.

use std::path::PathBuf;
use std::process::Command;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;
use std::{fs, io};

use async_trait::async_trait;
use cluster_fencing::{Arbiter, Freshness, Grant, LeaseRequest, Moment, Pair, Permit, Snapshot, StandbyReport, Step};
use cluster_replicator::{Environment, Replicator, ReplicatorError, Store};
use cluster_snapshots::{Pool, SnapshotName, VolumeSet};
use cluster_types::NodeId;
use nix::sched::{CloneFlags, unshare};
use tempfile::TempDir;
use tokio::io::DuplexStream;

pub(crate) const NODES: [NodeId; 2] = [NodeId::from_bits(0), NodeId::from_bits(1)];

#[derive(Default)]
pub(crate) struct Node {
    replicator: Option<Arc<Replicator>>,
    pub(crate) boot: u128,
    /// Every permit that was enforced.
    pub(crate) permits: Vec<Permit>,
    pub(crate) has_writers: bool,
    pub(crate) is_isolated: bool,
    pub(crate) has_broken_fence: bool,
    /// Whether the next transfer that it sends stops after its start.
    pub(crate) stalls: bool,
    /// The base of each transfer that it has sent.
    pub(crate) bases: Vec<Option<SnapshotName>>,
}

pub(crate) struct Shared {
    pub(crate) second: u64,
    pub(crate) pair: Pair,
    arbiter: Arbiter,
    pub(crate) nodes: [Node; 2],
}

struct Surroundings(Arc<Mutex<Shared>>, usize);

pub(crate) struct Lab {
    directory: TempDir,
    shared: Arc<Mutex<Shared>>,
}

/// Waits until a condition holds, and fails the test if it never does.
pub(crate) async fn until(what: &str, holds: impl AsyncFn() -> bool) {
    let wait = async {
        while !holds().await {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    assert!(tokio::time::timeout(Duration::from_secs(120), wait).await.is_ok(), "timed out while waiting for {what}");
}

fn moment(boot: u128, second: u64) -> Moment {
    Moment { boot, uptime: Duration::from_secs(second) }
}

impl Surroundings {
    fn peer(&self) -> Result<Arc<Replicator>, ReplicatorError> {
        let nodes = &self.0.lock().unwrap().nodes;
        let peer = nodes[1 - self.1].replicator.clone().filter(|_| nodes.iter().all(|node| !node.is_isolated));
        peer.ok_or_else(|| ReplicatorError::Unreachable("isolated".to_owned()))
    }

    fn at_leader<T>(&self, handle: impl FnOnce(&mut Arbiter, &Pair, Moment) -> T) -> Option<T> {
        let Shared { second, pair, arbiter, nodes } = &mut *self.0.lock().unwrap();
        (!nodes[self.1].is_isolated).then(|| handle(arbiter, pair, moment(0, *second)))
    }
}

#[async_trait]
impl Environment for Surroundings {
    fn now(&self) -> Moment {
        let shared = self.0.lock().unwrap();
        moment(shared.nodes[self.1].boot, shared.second)
    }

    async fn enforce(&self, permit: Permit) -> io::Result<()> {
        let node = &mut self.0.lock().unwrap().nodes[self.1];
        (!node.has_broken_fence).then(|| node.permits.push(permit)).ok_or(io::ErrorKind::Other.into())
    }

    async fn has_writers(&self) -> bool {
        self.0.lock().unwrap().nodes[self.1].has_writers
    }

    fn inherited_pairing(&self) -> u64 {
        0
    }

    async fn vacate(&self, set: &mut VolumeSet) -> Result<(), ReplicatorError> {
        Ok(set.set_aside().await.map(drop)?)
    }

    async fn ask_leader(&self, request: LeaseRequest) -> Option<Grant> {
        self.at_leader(|arbiter, pair, now| arbiter.grant_lease(pair, NODES[self.1], &request, now))?
    }

    async fn report(&self, report: StandbyReport) {
        self.at_leader(|arbiter, pair, now| arbiter.record_report(pair, NODES[self.1], &report, now));
    }

    async fn ask_standby(&self, _: NodeId, request: LeaseRequest) -> Option<Grant> {
        self.peer().ok()?.grant_lease(NODES[self.1], &request).await
    }

    async fn list_snapshots(&self, _: NodeId) -> Result<Vec<SnapshotName>, ReplicatorError> {
        self.peer()?.snapshots(NODES[self.1]).await
    }

    async fn transfer(
        &self,
        _: NodeId,
        snapshot: Snapshot,
        base: Option<SnapshotName>,
        stream: DuplexStream,
    ) -> Result<(), ReplicatorError> {
        let stalls = {
            let node = &mut self.0.lock().unwrap().nodes[self.1];
            node.bases.push(base);
            std::mem::take(&mut node.stalls)
        };
        let (_open, silent) = tokio::io::duplex(1);
        self.peer()?.receive(NODES[self.1], snapshot, base, if stalls { silent } else { stream }).await
    }
}

impl Lab {
    /// Returns a lab in which node 0 owns a file with the text `first`, or `None` if the kernel cannot run it.
    #[expect(clippy::print_stderr, reason = "the runner lists skipped tests")]
    pub(crate) async fn new() -> Option<Self> {
        let succeeds = |script| Command::new("sh").args(["-c", script]).output().unwrap().status.success();
        if !succeeds("modprobe btrfs; grep -qw btrfs /proc/filesystems && losetup --find") {
            eprintln!("skipped: this kernel has no btrfs or no loop devices");
            return None;
        }
        unshare(CloneFlags::CLONE_NEWNS).unwrap();
        assert!(succeeds("mount --make-rprivate /"));
        let shared = Shared { second: 0, pair: Pair::new(NODES[0]), arbiter: Arbiter::new(moment(0, 0)), nodes: Default::default() };
        let lab = Self { directory: tempfile::tempdir().unwrap(), shared: Arc::new(Mutex::new(shared)) };
        lab.set(0).await.create().await.unwrap();
        lab.write(0, "first").await;
        lab.restart(0).await;
        lab.restart(1).await;
        Some(lab)
    }

    /// Also makes node 1 a current standby.
    pub(crate) async fn with_standby() -> Option<Self> {
        let lab = Self::new().await?;
        lab.apply(Step::Assign(Some(NODES[1])));
        assert_eq!(lab.run(3).await, [Step::Mark(Freshness::CatchingUp), Step::Mark(Freshness::Current)]);
        Some(lab)
    }

    pub(crate) fn shared(&self) -> MutexGuard<'_, Shared> {
        self.shared.lock().unwrap()
    }

    pub(crate) fn path(&self, node: usize, name: &str) -> PathBuf {
        self.directory.path().join(node.to_string()).join(name)
    }

    pub(crate) async fn set(&self, node: usize) -> VolumeSet {
        Pool::open(&self.path(node, "")).await.unwrap().set(1)
    }

    pub(crate) async fn write(&self, node: usize, text: &str) {
        fs::write(self.set(node).await.live().join("file"), text).unwrap();
    }

    /// Fills an owner's pool with the file `filler`, and makes its host seem full.
    pub(crate) async fn fill_pool(&self, node: usize) {
        let script = r#"mkdir "$1.small"; mount -t tmpfs -o size=4m small "$1.small"; cd "$1.small"
            cp "$1/record" .; touch pool.img; mkdir pool; mount --bind "$1/pool.img" pool.img; mount --bind "$1/pool" pool
            mount --rbind . "$1"; umount --lazy .
            fallocate -l $(($(df --output=avail -m "$2" | tail -1) - 100))M "$2/filler""#;
        let paths = [self.directory.path().join(node.to_string()), self.set(node).await.live()];
        assert!(Command::new("sh").args(["-ec", script, "sh"]).args(paths).status().unwrap().success());
    }

    pub(crate) async fn read(&self, node: usize) -> Option<String> {
        fs::read_to_string(self.set(node).await.live().join("file")).ok()
    }

    pub(crate) fn replicator(&self, node: usize) -> Arc<Replicator> {
        self.shared().nodes[node].replicator.clone().unwrap()
    }

    pub(crate) async fn restart(&self, node: usize) {
        let (pool, pair) = (Pool::open(&self.path(node, "")).await.unwrap(), self.shared().pair);
        let store = Store { record: self.path(node, "record"), leases: self.path(node, "leases") };
        let opened = Replicator::open(Arc::new(Surroundings(Arc::clone(&self.shared), node)), store, (pool, 1), (NODES[node], pair)).await;
        self.shared().nodes[node].replicator = Some(Arc::new(opened.unwrap()));
    }

    pub(crate) fn apply(&self, step: Step) {
        let pair = &mut self.shared().pair;
        *pair = pair.after(pair.epoch, step).unwrap();
    }

    /// Commits the leader's next step, if there is one.
    pub(crate) fn decide(&self) -> Option<Step> {
        let step = Some(self.shared()).and_then(|shared| shared.arbiter.decide(&shared.pair, moment(0, shared.second)));
        step.inspect(|step| self.apply(*step))
    }

    pub(crate) async fn deliver_record(&self) {
        for node in 0..2 {
            let (pair, is_isolated) = Some(self.shared()).map(|shared| (shared.pair, shared.nodes[node].is_isolated)).unwrap();
            if !is_isolated {
                let _ = self.replicator(node).follow(pair).await;
            }
        }
    }

    /// Exchanges all messages once per second, and returns the leader's steps. The test judges failures by their effect.
    pub(crate) async fn run(&self, seconds: u64) -> Vec<Step> {
        let mut steps = Vec::new();
        for _ in 0..seconds {
            self.shared().second += 1;
            self.deliver_record().await;
            for replicator in [0, 1].map(|node| self.replicator(node)) {
                let _ = replicator.replicate().await;
            }
            for replicator in [0, 1].map(|node| self.replicator(node)) {
                let _ = (replicator.contact_leader().await, replicator.contact_standby().await);
            }
            steps.extend(self.decide());
        }
        steps
    }

    pub(crate) async fn may_start(&self) -> [bool; 2] {
        [self.replicator(0).may_start().await, self.replicator(1).may_start().await]
    }
}

impl Drop for Lab {
    fn drop(&mut self) {
        let _ = Command::new("umount")
            .args(["--lazy", "--quiet"])
            .args(["pool", "", "pool"].into_iter().flat_map(|name| [0, 1].map(|node| self.path(node, name))))
            .status();
    }
}
