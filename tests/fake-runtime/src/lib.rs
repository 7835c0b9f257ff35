//! An in-memory runtime for simulations, the agent's tests and `cluster-bench agents`.
//!
//! Operations are immediate and deterministic. The image name selects how a container behaves:
//!
//! | image | behavior |
//! |---|---|
//! | `fake/exit-7` | exits with code 7 as soon as it starts |
//! | `fake/missing` | cannot be prepared because the image does not exist |
//! | `fake/slow` | the image pull never finishes |
//! | `fake/rejected` | cannot be prepared because the host cannot run it |
//! | `fake/unstartable` | is prepared but fails to start |
//! | `fake/stubborn` | ignores its stop signal and is killed immediately (137) |
//! | `fake/talk` | writes each argument as a line, to stderr if it starts with `!` |
//! | `fake/unhealthy` | runs until it is stopped, and its health checks fail |
//! | `fake/hanging` | runs until it is stopped, and its readiness checks hang |
//! | any other | runs until it is stopped (143) |

pub mod conformance;
mod exec;
mod usage;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use async_trait::async_trait;
use cluster_types::{CheckKind, Checks, ContainerPhase, ContainerSpec, ContainerStatus, ObservedContainer, Payload, TaskId, Timestamp};
use futures::stream::{self, StreamExt as _};
use tokio::net::TcpStream;
use tokio::sync::broadcast;

use cluster_archive::CopyOperation;
use cluster_runtime::{
    ContainerConfig, ContainerEvent, Exec, Execution, ImageLease, LogLine, LogOptions, LogStream, ProbeOutcome, Runtime, RuntimeError,
    Usage,
};

/// The number of events that a subscriber can fall behind before it gets a lag error. It is small
/// because simulations create thousands of runtimes.
const EVENT_CHANNEL_CAPACITY: usize = 16;

/// A [`Runtime`] whose containers exist only in memory.
#[derive(Debug)]
pub struct FakeRuntime {
    containers: Mutex<BTreeMap<TaskId, FakeContainer>>,
    starts: Mutex<BTreeMap<TaskId, u32>>,
    probes: Mutex<BTreeMap<TaskId, Probes>>,
    /// Whether `starts` and `probes` keep the entries of removed containers.
    keeps_history: bool,
    /// The prefetched images. An image counts as present only while its lease is held, which the
    /// weak reference tracks.
    ahead: Mutex<BTreeMap<String, Weak<()>>>,
    events: broadcast::Sender<ContainerEvent>,
}

/// The scripted result of a fake container's probes.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub enum FakeProbe {
    /// Probes pass.
    #[default]
    Passes,
    /// Probes fail with code 1 and this output.
    Fails(String),
    /// Probes time out.
    Hangs,
}

/// The probe scripts and counters of one container.
#[derive(Debug, Default)]
struct Probes {
    how: BTreeMap<CheckKind, FakeProbe>,
    count: u32,
    under_way: u32,
    most: u32,
}

#[derive(Debug)]
struct FakeContainer {
    behaviour: Behavior,
    observed: ObservedContainer,
    lines: Vec<LogLine>,
    /// Sends new log lines to followers. `None` after the container has exited.
    grown: Option<broadcast::Sender<LogLine>>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Behavior {
    Runs,
    Exits(i32),
    Unstartable,
    Stubborn,
    Talks(Vec<String>),
}

impl Default for FakeRuntime {
    fn default() -> Self {
        let events = broadcast::channel(EVENT_CHANNEL_CAPACITY).0;
        Self {
            containers: Mutex::default(),
            starts: Mutex::default(),
            probes: Mutex::default(),
            keeps_history: true,
            ahead: Mutex::default(),
            events,
        }
    }
}

impl FakeRuntime {
    /// Creates an empty runtime.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Creates a runtime that forgets removed containers, so that a daemon's memory stays bounded.
    #[must_use]
    pub fn without_history() -> Self {
        Self { keeps_history: false, ..Self::default() }
    }

    /// Makes a running container exit with `code`.
    pub fn exit(&self, task: TaskId, code: i32) {
        if let Some(container) = self.lock().get_mut(&task) {
            container.exit(code);
        }
        self.notify(task);
    }

    /// Removes a container as if its files had been deleted externally.
    pub fn lose(&self, task: TaskId) {
        self.lose_silently(task);
        self.notify(task);
    }

    /// Like `lose`, but without sending an event.
    pub fn lose_silently(&self, task: TaskId) {
        self.lock().remove(&task);
    }

    /// Returns how many times a container was actually started for a task, including removed
    /// containers.
    #[must_use]
    pub fn starts(&self, task: TaskId) -> u32 {
        self.starts.lock().unwrap_or_else(PoisonError::into_inner).get(&task).copied().unwrap_or_default()
    }

    /// Sets the result of a task's future probes. The container does not have to exist yet.
    pub fn set_probe(&self, task: TaskId, check: CheckKind, how: FakeProbe) {
        self.probes().entry(task).or_default().how.insert(check, how);
    }

    /// Returns the number of probes started for a task, and the highest number that ran
    /// concurrently.
    #[must_use]
    pub fn probe_counts(&self, task: TaskId) -> (u32, u32) {
        self.probes().get(&task).map(|probes| (probes.count, probes.most)).unwrap_or_default()
    }

    /// Returns the prefetched images whose leases are still held.
    #[must_use]
    pub fn prefetched_images(&self) -> Vec<String> {
        let ahead = self.ahead.lock().unwrap_or_else(PoisonError::into_inner);
        ahead.iter().filter(|(_, hold)| hold.strong_count() > 0).map(|(image, _)| image.clone()).collect()
    }

    fn probes(&self) -> MutexGuard<'_, BTreeMap<TaskId, Probes>> {
        self.probes.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns whether a container exists, in any phase.
    #[must_use]
    pub fn has(&self, task: TaskId) -> bool {
        self.lock().contains_key(&task)
    }

    /// Returns the running containers.
    #[must_use]
    pub fn running(&self) -> Vec<TaskId> {
        let runs = |container: &FakeContainer| container.observed.phase == ContainerPhase::Running;
        self.lock().iter().filter(|(_, container)| runs(container)).map(|(task, _)| *task).collect()
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<TaskId, FakeContainer>> {
        // No code panics while holding the lock, so the map is consistent even if it is poisoned.
        self.containers.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn notify(&self, task: TaskId) {
        // Sending fails only if there are no subscribers.
        let _ = self.events.send(ContainerEvent { task });
    }

    fn with<T>(&self, task: TaskId, act: impl FnOnce(&mut FakeContainer) -> T) -> Result<T, RuntimeError> {
        self.lock().get_mut(&task).map(act).ok_or(RuntimeError::Missing(task))
    }
}

impl FakeContainer {
    /// Starts the container. Returns false if it was already started.
    fn start(&mut self) -> Result<bool, RuntimeError> {
        if self.observed.phase != ContainerPhase::Prepared {
            return Ok(false);
        }
        if self.behaviour == Behavior::Unstartable {
            return Err(RuntimeError::Failed("the fake container cannot be started".to_owned()));
        }
        self.observed.phase = ContainerPhase::Running;
        self.observed.container = ContainerStatus { pid: Some(1), ..ContainerStatus::default() };
        match self.behaviour.clone() {
            Behavior::Exits(code) => self.exit(code),
            Behavior::Talks(lines) => lines.into_iter().for_each(|line| self.write(&line)),
            Behavior::Runs | Behavior::Unstartable | Behavior::Stubborn => {}
        }
        Ok(true)
    }

    fn exit(&mut self, code: i32) {
        if self.observed.phase == ContainerPhase::Running {
            self.observed.phase = ContainerPhase::Exited;
            self.observed.container = ContainerStatus { exit_code: Some(code), ..ContainerStatus::default() };
            self.grown = None;
        }
    }

    fn write(&mut self, line: &str) {
        let text = line.strip_prefix('!').unwrap_or(line).as_bytes().to_vec();
        // Line numbers serve as timestamps, so that no clock is needed.
        let at_ns = self.lines.len() as u64 + 1;
        let line = LogLine { at_ns, stderr: line.starts_with('!'), text, partial: false };
        self.lines.push(line.clone());
        let _ = self.grown.as_ref().map(|grown| grown.send(line));
    }
}

/// Returns the behavior that the image name selects.
fn scripted_behavior(spec: &ContainerSpec) -> Result<Behavior, RuntimeError> {
    let name = spec.image.split([':', '@']).next().unwrap_or_default();
    let scripted = name.strip_prefix("fake/").unwrap_or_default();
    if let Some(code) = scripted.strip_prefix("exit-").and_then(|code| code.parse().ok()) {
        return Ok(Behavior::Exits(code));
    }
    match scripted {
        "missing" => Err(RuntimeError::Image { image: spec.image.clone(), reason: "no such image".to_owned() }),
        "rejected" => Err(RuntimeError::Rejected("the fake host cannot run it".to_owned())),
        "unstartable" => Ok(Behavior::Unstartable),
        "stubborn" => Ok(Behavior::Stubborn),
        "talk" => Ok(Behavior::Talks(spec.args.clone())),
        _ => Ok(Behavior::Runs),
    }
}

/// Returns the spec's checks. Fake images define none.
fn checks(spec: &ContainerSpec) -> Arc<Checks> {
    Arc::new(Checks::of(spec, None))
}

#[async_trait]
impl Runtime for FakeRuntime {
    async fn fetch(&self, config: &ContainerConfig) -> Result<ImageLease, RuntimeError> {
        if config.spec.container.image == "fake/slow" {
            std::future::pending::<()>().await;
        }
        Ok(Box::new(()))
    }

    async fn prefetch(&self, image: &str) -> Result<ImageLease, RuntimeError> {
        if image == "fake/missing" {
            return Err(RuntimeError::Image { image: image.to_owned(), reason: "no such image".to_owned() });
        }
        let hold = Arc::new(());
        self.ahead.lock().unwrap_or_else(PoisonError::into_inner).insert(image.to_owned(), Arc::downgrade(&hold));
        Ok(Box::new(hold))
    }

    async fn prepare(&self, config: &ContainerConfig) -> Result<(), RuntimeError> {
        let behaviour = scripted_behavior(&config.spec.container)?;
        match config.spec.container.image.as_str() {
            "fake/unhealthy" => {
                self.set_probe(config.task, CheckKind::Health, FakeProbe::Fails("the fake container is unhealthy".to_owned()))
            }
            "fake/hanging" => self.set_probe(config.task, CheckKind::Readiness, FakeProbe::Hangs),
            _ => {}
        }
        self.lock().entry(config.task).or_insert_with(|| FakeContainer {
            behaviour,
            observed: ObservedContainer {
                phase: ContainerPhase::Prepared,
                at: Timestamp(1),
                checks: checks(&config.spec.container),
                ..ObservedContainer::default()
            },
            lines: Vec::new(),
            grown: Some(broadcast::channel(EVENT_CHANNEL_CAPACITY).0),
        });
        Ok(())
    }

    async fn start(&self, task: TaskId, _: &[Payload]) -> Result<(), RuntimeError> {
        if self.with(task, FakeContainer::start)?? {
            *self.starts.lock().unwrap_or_else(PoisonError::into_inner).entry(task).or_default() += 1;
            self.notify(task);
        }
        Ok(())
    }

    async fn stop(&self, task: TaskId) -> Result<(), RuntimeError> {
        self.with(task, |container| container.exit(if container.behaviour == Behavior::Stubborn { 137 } else { 143 }))?;
        self.notify(task);
        Ok(())
    }

    async fn remove(&self, task: TaskId) -> Result<(), RuntimeError> {
        if !self.keeps_history {
            self.starts.lock().unwrap_or_else(PoisonError::into_inner).remove(&task);
            self.probes().remove(&task);
        }
        if self.lock().remove(&task).is_some() {
            self.notify(task);
        }
        Ok(())
    }

    async fn probe(&self, task: TaskId, check: CheckKind) -> Result<ProbeOutcome, RuntimeError> {
        let observed = self.with(task, |container| container.observed.clone())?;
        let Some(how) = observed.checks.get(check) else {
            return Err(RuntimeError::Rejected("the fake container has no such check".to_owned()));
        };
        if observed.phase != ContainerPhase::Running {
            return Ok(ProbeOutcome::NotRun("the container is not running".to_owned()));
        }
        let probe = {
            let mut probes = self.probes();
            let probes = probes.entry(task).or_default();
            (probes.count, probes.under_way) = (probes.count + 1, probes.under_way + 1);
            probes.most = probes.most.max(probes.under_way);
            probes.how.get(&check).cloned().unwrap_or_default()
        };
        let outcome = match probe {
            FakeProbe::Passes => ProbeOutcome::Exited { code: 0, output: "ok".to_owned() },
            FakeProbe::Fails(output) => ProbeOutcome::Exited { code: 1, output },
            FakeProbe::Hangs => {
                tokio::time::sleep(how.timeout).await;
                ProbeOutcome::TimedOut { output: String::new() }
            }
        };
        self.probes().entry(task).and_modify(|probes| probes.under_way = probes.under_way.saturating_sub(1));
        Ok(outcome)
    }

    async fn exec(&self, task: TaskId, exec: Exec) -> Result<Execution, RuntimeError> {
        match self.with(task, |container| container.observed.phase)? {
            ContainerPhase::Running => Ok(exec::execute(&exec)),
            _ => Err(RuntimeError::Rejected("the container is not running".to_owned())),
        }
    }

    async fn attach(&self, task: TaskId) -> Result<Execution, RuntimeError> {
        self.exec(task, Exec { command: vec!["cat".to_owned()], ..Exec::default() }).await
    }

    async fn copy(&self, _: TaskId, _: CopyOperation) -> Result<Execution, RuntimeError> {
        Err(RuntimeError::Rejected("fake containers have no files".to_owned()))
    }

    async fn connect(&self, task: TaskId, port: u16) -> Result<TcpStream, RuntimeError> {
        // Connect to a server that the test runs on the host's loopback interface.
        self.with(task, |_| ())?;
        TcpStream::connect((std::net::Ipv4Addr::LOCALHOST, port)).await.map_err(|error| RuntimeError::Failed(error.to_string()))
    }

    async fn observe(&self, task: TaskId) -> Result<ObservedContainer, RuntimeError> {
        Ok(self.lock().get(&task).map(|container| container.observed.clone()).unwrap_or_default())
    }

    async fn list(&self) -> Result<Vec<TaskId>, RuntimeError> {
        Ok(self.lock().keys().copied().collect())
    }

    fn events(&self) -> broadcast::Receiver<ContainerEvent> {
        self.events.subscribe()
    }

    async fn usage(&self, of: Option<&BTreeSet<TaskId>>) -> Usage {
        let mut usage = usage::of(&self.running());
        usage.containers.retain(|(task, _)| of.is_none_or(|of| of.contains(task)));
        usage
    }

    async fn logs(&self, task: TaskId, options: LogOptions) -> Result<LogStream, RuntimeError> {
        let (lines, grown) = self.with(task, |container| {
            let grown = container.grown.as_ref().map(broadcast::Sender::subscribe);
            (container.lines.clone(), grown.filter(|_| options.follow))
        })?;
        let wanted: Vec<LogLine> = lines.into_iter().filter(|line| options.since_ns.is_none_or(|since| line.at_ns >= since)).collect();
        let skip = options.tail.map_or(0, |tail| wanted.len().saturating_sub(usize::try_from(tail).unwrap_or(usize::MAX)));
        let old = stream::iter(wanted.into_iter().skip(skip).map(Ok));
        let new = stream::unfold(grown, |grown| async move {
            let mut grown = grown?;
            grown.recv().await.ok().map(|line| (Ok(line), Some(grown)))
        });
        Ok(old.chain(new).boxed())
    }
}

#[cfg(test)]
mod tests;
