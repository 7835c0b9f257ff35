//! Jobs: the runtime calls for one task, which run concurrently with the worker's loop.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use cluster_runtime::{ContainerConfig, Cut, LogOptions, Runtime, RuntimeError};
use cluster_task::{Action, Outcome};
use cluster_types::limits::MAX_TASK_OUTPUT_BYTES;
use cluster_types::{ContainerPhase, ObservedContainer, Payload, TaskAssignment, TaskId};
use futures::{FutureExt as _, StreamExt as _};
use tokio::sync::Semaphore;

/// The maximum number of root file systems that are created concurrently.
const MAX_CONCURRENT_PREPARES: usize = 8;
/// The maximum number of containers that are started concurrently.
const MAX_CONCURRENT_STARTS: usize = 8;
/// The maximum number of concurrent stops, removals and inspections.
const MAX_CONCURRENT_OTHER_JOBS: usize = 32;
/// The maximum number of concurrent probes. Further probes wait, so that probing cannot saturate
/// the host.
const MAX_CONCURRENT_PROBES: usize = 32;
/// The number of log lines that the status of a failed container includes.
const LAST_LINES: u64 = 5;
/// The timeout for reading a container's last log lines. After a timeout, the container's exit is
/// reported without them.
const LOG_READ_TIMEOUT: Duration = Duration::from_secs(2);

/// Separate concurrency limits for each kind of job, so that a slow download blocks nothing and
/// starts never delay stops.
#[derive(Clone)]
pub(super) struct ConcurrencyLimits {
    prepares: Arc<Semaphore>,
    starts: Arc<Semaphore>,
    others: Arc<Semaphore>,
    probes: Arc<Semaphore>,
}

impl Default for ConcurrencyLimits {
    fn default() -> Self {
        let of = |count| Arc::new(Semaphore::new(count));
        Self {
            prepares: of(MAX_CONCURRENT_PREPARES),
            starts: of(MAX_CONCURRENT_STARTS),
            others: of(MAX_CONCURRENT_OTHER_JOBS),
            probes: of(MAX_CONCURRENT_PROBES),
        }
    }
}

impl ConcurrencyLimits {
    /// Returns the semaphore that limits probes.
    pub(super) fn probes(&self) -> &Semaphore {
        &self.probes
    }

    fn for_action(&self, action: Option<Action>) -> &Semaphore {
        match action {
            Some(Action::Prepare) => &self.prepares,
            Some(Action::CreateVolumes | Action::Start) => &self.starts,
            Some(Action::Stop | Action::Remove) | None => &self.others,
        }
    }
}

/// The C library's description of `ENOSPC`. It is all that remains of an error from the shim.
const NO_SPACE: &str = "No space left on device";

/// The result of a job.
pub(super) struct JobResult {
    pub(super) task: TaskId,
    pub(super) acted: Option<(Action, Outcome)>,
    pub(super) observed: Result<ObservedContainer, RuntimeError>,
    /// The last lines of output of an exited container.
    pub(super) last_lines: Option<String>,
    /// Whether the container has exited or the action has failed while the disk was full.
    pub(super) is_disk_full: bool,
}

impl JobResult {
    /// Inspects the container. If `listen` is set and the container has exited, also reads its last
    /// log lines.
    async fn observe(runtime: &dyn Runtime, task: TaskId, acted: Option<(Action, Outcome)>, listen: bool) -> Self {
        let observed = catch_panic(runtime.observe(task)).await;
        let ended = observed.as_ref().is_ok_and(|observed| observed.phase == ContainerPhase::Exited);
        let last_lines = if ended && listen { last_lines(runtime, task).await } else { None };
        let is_disk_full = match &acted {
            // A failed download frees its space again, so only its error tells.
            Some((_, Outcome::Rejected(_, error) | Outcome::Failed(_, error))) => {
                error.contains(NO_SPACE) || runtime.is_disk_full(task).await
            }
            _ => ended && runtime.is_disk_full(task).await,
        };
        Self { task, acted, observed, last_lines, is_disk_full }
    }
}

/// Inspects a container.
pub(super) async fn inspect(runtime: Arc<dyn Runtime>, permits: ConcurrencyLimits, task: TaskId, listen: bool) -> JobResult {
    let _permit = permits.for_action(None).acquire().await;
    JobResult::observe(runtime.as_ref(), task, None, listen).await
}

/// Returns the last lines of a container's log and then the output of its failed hook, without secrets
/// and truncated at the start if they are too long. Returns `None` if there are none.
pub(crate) async fn last_lines(runtime: &dyn Runtime, task: TaskId) -> Option<String> {
    let read = tokio::time::timeout(LOG_READ_TIMEOUT, catch_panic(read_log_end(runtime, task))).await;
    let log = read.ok().and_then(Result::ok).unwrap_or_default();
    let log = runtime.output_mask(task).apply(log.strip_suffix('\n').unwrap_or(&log), Cut::Nowhere);
    let text = Vec::from_iter([log].into_iter().filter(|log| !log.is_empty()).chain(runtime.hook_output(task))).join("\n");
    let from = text.ceil_char_boundary(text.len().saturating_sub(MAX_TASK_OUTPUT_BYTES));
    (!text.is_empty()).then(|| text[from..].to_owned())
}

/// Joins the parts of a long line, because a secret may span two of them.
async fn read_log_end(runtime: &dyn Runtime, task: TaskId) -> Result<String, RuntimeError> {
    let mut lines = runtime.logs(task, LogOptions { tail: Some(LAST_LINES), ..LogOptions::default() }).await?;
    let mut bytes = Vec::new();
    while let Some(Ok(line)) = lines.next().await {
        bytes.extend(line.text.into_iter().chain((!line.partial).then_some(b'\n')));
    }
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

/// The configuration for creating a container, and the volumes, secrets and configs for starting it.
pub(super) struct ActionInput {
    pub(super) config: Option<ContainerConfig>,
    pub(super) assignment: Option<Arc<TaskAssignment>>,
    pub(super) values: Vec<Payload>,
}

/// Performs an action on a container and then inspects it.
pub(super) async fn run_action(
    runtime: Arc<dyn Runtime>,
    permits: ConcurrencyLimits,
    task: TaskId,
    action: Action,
    given: ActionInput,
    listen: bool,
) -> JobResult {
    let done = match action {
        Action::Prepare => prepare(runtime.as_ref(), &permits, given.config.as_ref()).await,
        Action::CreateVolumes | Action::Start => with_permit(&permits, action, open_volumes(runtime.as_ref(), task, action, &given)).await,
        Action::Stop => with_permit(&permits, action, runtime.stop(task)).await,
        Action::Remove => with_permit(&permits, action, runtime.remove(task)).await,
    };
    if let Err(error) = &done {
        tracing::warn!(%task, action = action.as_str(), %error, "container action failed");
    }
    JobResult::observe(runtime.as_ref(), task, Some((action, outcome(action, done))), listen).await
}

/// Pulls the image and prepares the container. The pull holds no permit, so tasks that wait for a
/// slow registry do not block others.
async fn prepare(runtime: &dyn Runtime, permits: &ConcurrencyLimits, config: Option<&ContainerConfig>) -> Result<(), RuntimeError> {
    // A missing configuration means that the task is no longer assigned, so there is nothing to
    // prepare. The task's next step removes anything that was already created.
    let Some(config) = config else { return Ok(()) };
    let _image = catch_panic(runtime.fetch(config)).await?;
    with_permit(permits, Action::Prepare, runtime.prepare(config)).await
}

/// Creates a container's new volumes or starts it, if the node has the directories of its other volumes.
/// The generations are those of the current assignment, because they may be newer than the container.
async fn open_volumes(runtime: &dyn Runtime, task: TaskId, action: Action, given: &ActionInput) -> Result<(), RuntimeError> {
    let Some(assignment) = &given.assignment else { return Ok(()) };
    for (name, generation) in &assignment.generations {
        generation.map_or(Ok(()), |generation| runtime.check_generation(name, generation))?;
    }
    assignment.replicated.iter().try_for_each(|name| runtime.check_replicated(name))?;
    if action == Action::Start {
        return runtime.start(task, &given.values).await;
    }
    runtime.create_volumes(task, &Vec::from_iter(assignment.new_volumes().cloned()), &given.values).await
}

/// Runs `work` once a permit for the action is available.
async fn with_permit(
    permits: &ConcurrencyLimits,
    action: Action,
    work: impl Future<Output = Result<(), RuntimeError>>,
) -> Result<(), RuntimeError> {
    let _permit = permits.for_action(Some(action)).acquire().await;
    catch_panic(work).await
}

/// Converts a panic in the runtime into an error, so that the agent keeps running.
pub(super) async fn catch_panic<T>(work: impl Future<Output = Result<T, RuntimeError>>) -> Result<T, RuntimeError> {
    let panicked = |_| Err(RuntimeError::Failed("the container runtime panicked; this is a bug, see the daemon's log".to_owned()));
    AssertUnwindSafe(work).catch_unwind().await.unwrap_or_else(panicked)
}

fn outcome(action: Action, done: Result<(), RuntimeError>) -> Outcome {
    match done.map_err(RuntimeError::split_cause) {
        Ok(()) => Outcome::Done,
        // The container is already gone, which the following inspection confirms.
        Err((_, RuntimeError::Missing(_))) if matches!(action, Action::Stop | Action::Remove) => Outcome::Done,
        Err((cause, error @ (RuntimeError::Image { .. } | RuntimeError::Rejected(_)))) => Outcome::Rejected(cause, error.to_string()),
        Err((cause, error)) => Outcome::Failed(cause, error.to_string()),
    }
}
