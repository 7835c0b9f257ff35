//! The test fixture: a runtime in a temporary directory, an image built from the host's static
//! busybox, and shortcuts for running containers.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use cluster_archive::CopyOperation;
use cluster_runtime::spec::ImageSettings;
use cluster_runtime::{
    ContainerConfig, ContainerEvent, EmbeddedConfig, EmbeddedRuntime, Exec, Execution, ImageLease, ImageSource, LocalImage, LogLimits,
    LogLine, LogOptions, LogStream, ProbeOutcome, Runtime, RuntimeError, ShimCommand, Usage,
};
use cluster_types::{
    CheckKind, ContainerPhase, ContainerSpec, NetworkMode, ObservedContainer, Payload, ServiceId, TaskAddress, TaskId, TaskSpec,
};
use futures::StreamExt as _;
use tempfile::TempDir;
use tokio::time::timeout;

/// The timeout for anything that is expected to happen. It is generous because the host may be
/// busy.
pub(crate) const WAIT_TIMEOUT: Duration = Duration::from_secs(60);

/// Provides only the images `busybox` and `busybox-with-volume`.
struct Images(PathBuf);

#[async_trait]
impl ImageSource for Images {
    async fn ensure(&self, reference: &str) -> Result<(LocalImage, ImageLease), RuntimeError> {
        if !["busybox", "busybox-with-volume"].contains(&reference) {
            return Err(RuntimeError::Image { image: reference.to_owned(), reason: "no such image".to_owned() });
        }
        let volumes = if reference == "busybox" { Vec::new() } else { vec!["/cache".to_owned()] };
        let settings =
            ImageSettings { cmd: vec!["sh".to_owned()], env: vec!["FROM_IMAGE=yes".to_owned()], volumes, ..ImageSettings::default() };
        Ok((LocalImage { id: "busybox".to_owned(), settings, layers: vec![self.0.clone()], trees: Default::default() }, Box::new(())))
    }

    fn hold(&self, _: &str) -> Option<ImageLease> {
        Some(Box::new(()))
    }
}

/// A separate runtime for one test.
pub(crate) struct Host {
    pub(crate) dir: TempDir,
    pub(crate) config: EmbeddedConfig,
    /// The network addresses given to tasks that are prepared from now on.
    pub(crate) addresses: Vec<TaskAddress>,
    /// `None` while the simulated agent is down.
    pub(crate) agent: Option<EmbeddedRuntime>,
}

static HOSTS: AtomicU32 = AtomicU32::new(0);
static TASKS: AtomicU32 = AtomicU32::new(1);

/// Returns a short unique tag for host-wide resources.
fn tag() -> String {
    format!("t{}x{}", std::process::id(), HOSTS.fetch_add(1, Ordering::Relaxed))
}

impl Host {
    pub(crate) async fn new() -> Self {
        Self::with(|_| {}).await
    }

    pub(crate) async fn with(change: impl FnOnce(&mut EmbeddedConfig)) -> Self {
        assert!(rustix::process::geteuid().is_root(), "these tests run real containers: run them as root");
        let dir = tempfile::tempdir().unwrap();
        let image = dir.path().join("image");
        make_image(&image);
        let mut config = EmbeddedConfig {
            data_dir: dir.path().join("data"),
            volumes_dir: dir.path().join("volumes"),
            tag: tag(),
            images: Arc::new(Images(image)),
            network: None,
            shim: ShimCommand { program: env!("CARGO_BIN_EXE_cluster-shim").into(), args: Vec::new() },
            log: LogLimits::default(),
            docker: None,
        };
        change(&mut config);
        let runtime = EmbeddedRuntime::open(config.clone()).await.unwrap();
        Self { dir, config, addresses: Vec::new(), agent: Some(runtime) }
    }

    pub(crate) fn runtime(&self) -> &EmbeddedRuntime {
        self.agent.as_ref().expect("the agent is running")
    }

    /// Prepares a container that runs a shell script.
    pub(crate) async fn prepare(&self, script: &str, change: impl FnOnce(&mut TaskSpec)) -> TaskId {
        let config = self.config_of(script, change);
        self.runtime().prepare(&config).await.unwrap();
        config.task
    }

    /// Returns the configuration of a new container that runs a shell script.
    pub(crate) fn config_of(&self, script: &str, change: impl FnOnce(&mut TaskSpec)) -> ContainerConfig {
        let container = ContainerSpec {
            image: "busybox".to_owned(),
            args: vec!["sh".to_owned(), "-c".to_owned(), script.to_owned()],
            stop_grace: Duration::from_secs(20),
            ..ContainerSpec::default()
        };
        let mut spec = TaskSpec { container, network: NetworkMode::None, ..TaskSpec::default() };
        change(&mut spec);
        let number = TASKS.fetch_add(1, Ordering::Relaxed);
        // Set the high bits so that the short IDs differ, as with real IDs.
        let task = TaskId::from_bits((u128::from(number) << 96) | u128::from(number));
        ContainerConfig {
            task,
            service: ServiceId::from_bits(1),
            name: format!("web.{number}"),
            spec: Arc::new(spec),
            ports: vec![],
            addresses: self.addresses.clone(),
            generic: Default::default(),
            network_parent: None,
            counts_ports: false,
            standalone: None,
        }
    }

    /// Prepares and starts a container that runs a shell script.
    pub(crate) async fn start(&self, script: &str, change: impl FnOnce(&mut TaskSpec)) -> TaskId {
        let task = self.prepare(script, change).await;
        self.runtime().start(task, &[]).await.unwrap();
        task
    }

    /// Runs a script to completion and returns its output and final status.
    pub(crate) async fn run(&self, script: &str, change: impl FnOnce(&mut TaskSpec)) -> (String, ObservedContainer) {
        let task = self.start(script, change).await;
        let ended = self.wait_for_exit(task).await;
        let text = self.output(task).await;
        self.runtime().remove(task).await.unwrap();
        (text, ended)
    }

    /// Runs a script in a container with secrets and configs, and returns its output.
    pub(crate) async fn run_with(&self, values: &[Payload], script: &str, change: impl FnOnce(&mut TaskSpec)) -> String {
        let task = self.prepare(script, change).await;
        self.runtime().start(task, values).await.unwrap();
        self.wait_for_exit(task).await;
        let text = self.output(task).await;
        self.runtime().remove(task).await.unwrap();
        text
    }

    pub(crate) async fn wait_for_exit(&self, task: TaskId) -> ObservedContainer {
        self.wait_until(task, |observed| observed.phase == ContainerPhase::Exited).await
    }

    pub(crate) async fn wait_until(&self, task: TaskId, reached: impl Fn(&ObservedContainer) -> bool) -> ObservedContainer {
        let mut events = self.runtime().events();
        let wait = async {
            loop {
                let observed = self.runtime().observe(task).await.unwrap();
                if reached(&observed) {
                    return observed;
                }
                let _ = events.recv().await;
            }
        };
        timeout(WAIT_TIMEOUT, wait).await.expect("the container did not reach the expected state")
    }

    pub(crate) async fn lines(&self, task: TaskId, options: LogOptions) -> Vec<LogLine> {
        let stream = self.runtime().logs(task, options).await.unwrap();
        timeout(WAIT_TIMEOUT, stream.map(Result::unwrap).collect()).await.expect("the log did not end")
    }

    /// Returns a container's stdout and stderr.
    pub(crate) async fn output(&self, task: TaskId) -> String {
        let lines = self.lines(task, LogOptions::default()).await;
        lines.iter().map(|line| format!("{}\n", String::from_utf8_lossy(&line.text))).collect()
    }

    /// Waits until a running container logs a line.
    pub(crate) async fn wait_for_line(&self, task: TaskId, wanted: &str) {
        let mut stream = self.runtime().logs(task, LogOptions { follow: true, ..LogOptions::default() }).await.unwrap();
        let wait = async {
            while let Some(line) = stream.next().await {
                if line.unwrap().text == wanted.as_bytes() {
                    return;
                }
            }
            panic!("the log ended without `{wanted}`");
        };
        timeout(WAIT_TIMEOUT, wait).await.expect("timed out waiting for the log line");
    }
}

impl Host {
    /// Returns the PID of a container's monitor.
    pub(crate) fn monitor_pid(&self, task: TaskId) -> i32 {
        let file = self.config.data_dir.join("containers").join(task.to_string()).join("state.json");
        let state: serde_json::Value = serde_json::from_slice(&std::fs::read(file).unwrap()).unwrap();
        i32::try_from(state["keeper"]["pid"].as_i64().unwrap()).unwrap()
    }

    /// Counts the processes in a container whose command line starts with `line`.
    pub(crate) async fn processes(&self, task: TaskId, line: &str) -> usize {
        let script = "for each in /proc/[0-9]*/cmdline; do tr '\\0' ' ' < $each; echo; done 2>/dev/null; true";
        let command = ["sh", "-c", script].map(str::to_owned).to_vec();
        let mut execution = self.runtime().exec(task, Exec { command, ..Exec::default() }).await.unwrap();
        let mut lines = String::new();
        tokio::io::AsyncReadExt::read_to_string(&mut execution.output, &mut lines).await.unwrap();
        lines.lines().filter(|known| known.starts_with(line)).count()
    }

    /// Counts the processes in the cgroups of this runtime's containers.
    pub(crate) fn processes_in_groups(&self) -> usize {
        let count = |dir: PathBuf| std::fs::read_to_string(dir.join("cgroup.procs")).map_or(0, |text| text.lines().count());
        self.groups().into_iter().flat_map(|group| std::fs::read_dir(group).unwrap().flatten()).map(|entry| count(entry.path())).sum()
    }

    /// Returns this runtime's parent cgroups.
    fn groups(&self) -> Vec<PathBuf> {
        let name = format!("cluster-{}", self.config.tag);
        let roots = std::fs::read_dir("/sys/fs/cgroup").unwrap().flatten().map(|entry| entry.path());
        let unified = ["/sys/fs/cgroup", "/sys/fs/cgroup/system.slice/cluster-containers.scope"].map(PathBuf::from);
        roots.chain(unified).map(|root| root.join(&name)).filter(|group| group.exists()).collect()
    }

    /// Asserts that no cgroup, mount or directory of any container remains.
    pub(crate) fn assert_clean(&self) {
        assert_eq!(self.groups(), Vec::<PathBuf>::new(), "cgroups were left behind");
        let mounts = std::fs::read_to_string("/proc/self/mountinfo").unwrap();
        let dir = self.dir.path().to_str().unwrap();
        assert!(!mounts.contains(dir), "mounts are left: {mounts}");
        assert_eq!(std::fs::read_dir(self.config.data_dir.join("containers")).unwrap().count(), 0);
    }
}

/// Kills all containers and removes their cgroups, even if the test failed.
impl Drop for Host {
    fn drop(&mut self) {
        let children = |dir: &Path| std::fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path()).collect::<Vec<_>>();
        // A cgroup stays busy briefly after its processes are killed.
        for _ in 0..200 {
            for parent in self.groups() {
                for group in children(&parent) {
                    let processes = std::fs::read_to_string(group.join("cgroup.procs")).unwrap_or_default();
                    for pid in processes.lines().filter_map(|line| line.parse().ok()) {
                        let _ = nix::sys::signal::kill(nix::unistd::Pid::from_raw(pid), nix::sys::signal::SIGKILL);
                    }
                    let _ = std::fs::remove_dir(group);
                }
                let _ = std::fs::remove_dir(parent);
            }
            if self.groups().is_empty() {
                return;
            }
            #[expect(clippy::disallowed_methods, reason = "`Drop` cannot await")]
            std::thread::sleep(Duration::from_millis(10));
        }
    }
}

/// Runs every container without a network, because the conformance suite does not configure one.
pub(crate) struct WithoutNetwork(pub(crate) EmbeddedRuntime);

#[async_trait]
impl Runtime for WithoutNetwork {
    async fn prefetch(&self, image: &str) -> Result<ImageLease, RuntimeError> {
        self.0.prefetch(image).await
    }
    async fn prepare(&self, config: &ContainerConfig) -> Result<(), RuntimeError> {
        let spec = TaskSpec { network: NetworkMode::None, ..config.spec.as_ref().clone() };
        self.0.prepare(&ContainerConfig { spec: Arc::new(spec), ..config.clone() }).await
    }
    async fn start(&self, task: TaskId, values: &[Payload]) -> Result<(), RuntimeError> {
        self.0.start(task, values).await
    }
    async fn stop(&self, task: TaskId) -> Result<(), RuntimeError> {
        self.0.stop(task).await
    }
    async fn remove(&self, task: TaskId) -> Result<(), RuntimeError> {
        self.0.remove(task).await
    }
    async fn probe(&self, task: TaskId, check: CheckKind) -> Result<ProbeOutcome, RuntimeError> {
        self.0.probe(task, check).await
    }
    async fn exec(&self, task: TaskId, exec: Exec) -> Result<Execution, RuntimeError> {
        self.0.exec(task, exec).await
    }
    async fn attach(&self, task: TaskId) -> Result<Execution, RuntimeError> {
        self.0.attach(task).await
    }
    async fn copy(&self, task: TaskId, copy: CopyOperation) -> Result<Execution, RuntimeError> {
        self.0.copy(task, copy).await
    }
    async fn connect(&self, task: TaskId, port: u16) -> Result<tokio::net::TcpStream, RuntimeError> {
        self.0.connect(task, port).await
    }
    async fn observe(&self, task: TaskId) -> Result<ObservedContainer, RuntimeError> {
        self.0.observe(task).await
    }
    async fn list(&self) -> Result<Vec<TaskId>, RuntimeError> {
        self.0.list().await
    }
    fn events(&self) -> tokio::sync::broadcast::Receiver<ContainerEvent> {
        self.0.events()
    }
    async fn usage(&self, of: Option<&BTreeSet<TaskId>>) -> Usage {
        self.0.usage(of).await
    }
    async fn logs(&self, task: TaskId, options: LogOptions) -> Result<LogStream, RuntimeError> {
        self.0.logs(task, options).await
    }
}

/// Creates a root file system with busybox and a few users and groups.
fn make_image(root: &Path) {
    for dir in ["bin", "etc", "tmp", "proc", "sys", "dev"] {
        std::fs::create_dir_all(root.join(dir)).unwrap();
    }
    std::fs::copy("/bin/busybox", root.join("bin/busybox")).expect("install busybox-static");
    let names = "sh cat sleep id ls echo mount touch dd head grep hostname env pwd kill stat stty wc tr sort true cut httpd";
    for name in names.split(' ') {
        std::os::unix::fs::symlink("busybox", root.join("bin").join(name)).unwrap();
    }
    std::fs::write(root.join("etc/passwd"), "root:x:0:0:root:/root:/bin/sh\nshop:x:1000:1001:Shop:/home/shop:/bin/sh\n").unwrap();
    std::fs::write(root.join("etc/group"), "root:x:0:\nshop:x:1001:\naudio:x:29:shop\nvideo:x:44:\n").unwrap();
}
