//! Waits until the managers say that a change has succeeded or failed, and reports its progress
//! meanwhile. This only observes: a change continues if the wait is dropped.

pub mod drain;
pub mod progress;
mod summary;

use std::time::Duration;

use cluster_api::{FieldError, pb};
use cluster_types::RolloutReport;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use tokio::time::{Instant, timeout_at};

use crate::{Cause, Client, Exit, Failure, ServiceView, TaskView, service_from_response};
use progress::{Progress, ProgressUpdate, WaitGoal, WaitOutcome};
pub(crate) use summary::quoted;

/// The interval of polls while all tasks serve, and only the managers' result is missing.
const RESULT_INTERVAL: Duration = Duration::from_millis(100);

/// The age from which the failure of one service is checked again before it is reported.
const MAX_FAILURE_AGE: Duration = Duration::from_secs(2);
/// The delay after a change notification, so that a burst of changes causes only one poll.
const DEBOUNCE_DELAY: Duration = Duration::from_millis(50);
/// The interval at which the service is polled even without a change notification, in case a
/// notification was missed.
pub const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// The interval of heartbeat events.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(30);

/// The progress of a wait. In events about one service, the first field is the service's name.
#[derive(Debug, Clone, Copy)]
pub enum WaitEvent<'a> {
    /// The wait for these goals has started.
    Started(&'a [WaitGoal]),
    /// A service was polled.
    Progress(&'a str, &'a ProgressUpdate),
    /// The wait for a service is still in progress. The last field is the time elapsed so far.
    Heartbeat(&'a str, &'a ProgressUpdate, Duration),
    /// The wait for a service succeeded, with a final message and an optional next step.
    Succeeded(&'a str, &'a str, Option<&'a str>),
    /// The wait for a service failed.
    Failed(&'a str, &'a Failure),
}

/// Receives the events of a wait.
pub type WaitObserver<'a> = &'a (dyn Fn(WaitEvent<'_>) + Sync);

/// Waits for all goals concurrently, for at most `timeout`. Once all waits have finished, returns
/// the earliest error, because later errors may only be consequences of the first.
pub async fn wait(client: &Client, goals: Vec<WaitGoal>, timeout: Option<Duration>, observer: WaitObserver<'_>) -> Result<(), Failure> {
    observer(WaitEvent::Started(&goals));
    let started = Instant::now();
    let deadline = timeout.map(|timeout| started + timeout);
    let waiter = |goal: &WaitGoal| Waiter { client, progress: Progress::new(goal.clone()), observer, started, deadline };
    let run = async |goal| (goal, waiter(goal).run().await, Instant::now());
    for (goal, result, ended) in goals.iter().map(run).collect::<FuturesUnordered<_>>().collect::<Vec<_>>().await {
        let Err(mut failure) = result else { continue };
        // The cause may have been removed while the other services were awaited.
        if ended.elapsed() > MAX_FAILURE_AGE && waiter(goal).has_changed().await {
            observer(WaitEvent::Started(std::slice::from_ref(goal)));
            let Err(later) = waiter(goal).run().await else { continue };
            failure = later;
        }
        return Err(with_diagnosis(client, &goal.name, failure).await);
    }
    Ok(())
}

/// Returns the error for a service that no longer exists.
pub(crate) fn removed(name: &str) -> Failure {
    Failure::new("E0304", format!("{name} was removed before it was ready")).exit(Exit::NotFound)
}

/// Formats a warning about a service as one line.
pub fn service_warning(name: &str, warning: &str) -> String {
    format!("warning: {name}: {}", warning.lines().collect::<Vec<_>>().join("; "))
}

/// Waits for one service.
struct Waiter<'a> {
    client: &'a Client,
    progress: Progress,
    observer: WaitObserver<'a>,
    started: Instant,
    deadline: Option<Instant>,
}

impl Waiter<'_> {
    async fn run(mut self) -> Result<(), Failure> {
        let name = self.progress.name().to_owned();
        let result = self.follow(&name).await;
        (self.observer)(match &result {
            Ok((message, next)) => WaitEvent::Succeeded(&name, message, next.as_deref()),
            Err(failure) => WaitEvent::Failed(&name, failure),
        });
        result.map(drop)
    }

    /// Returns whether the service has recovered or has been removed, or whether one that the command has not changed runs
    /// again. Scaling it to zero is no recovery.
    async fn has_changed(mut self) -> bool {
        let (name, elapsed) = (self.progress.name().to_owned(), self.started.elapsed());
        match self.poll(&name, elapsed).await {
            Ok(step) => match step.verdict {
                WaitOutcome::Finished(..) => step.goal > 0,
                WaitOutcome::InProgress => self.progress.goal().checks_health && step.running > 0,
                WaitOutcome::Failed(_) => false,
            },
            Err(failure) => failure.exit == Exit::NotFound,
        }
    }

    /// Polls until the wait is over. Returns the final message and an optional next step.
    async fn follow(&mut self, name: &str) -> Result<(String, Option<String>), Failure> {
        let mut changes = ChangeWatcher::new(self.client.clone(), name.to_owned());
        let mut heartbeat = Instant::now() + HEARTBEAT_INTERVAL;
        loop {
            let elapsed = self.started.elapsed();
            let step = self.poll(name, elapsed).await?;
            (self.observer)(WaitEvent::Progress(name, &step));
            match &step.verdict {
                WaitOutcome::Finished(message, next) => return Ok((message.clone(), next.clone())),
                WaitOutcome::InProgress => {}
                WaitOutcome::Failed(failure) => return Err(failure.clone()),
            }
            if self.deadline.is_some_and(|deadline| Instant::now() >= deadline) {
                return Err(self.progress.timeout_failure(&step, elapsed));
            }
            if Instant::now() >= heartbeat {
                (self.observer)(WaitEvent::Heartbeat(name, &step, elapsed));
                heartbeat = Instant::now() + HEARTBEAT_INTERVAL;
            }
            let pause = if step.running >= step.goal { RESULT_INTERVAL.max(elapsed / 20).min(POLL_INTERVAL) } else { POLL_INTERVAL };
            changes.next(self.next_poll_at(pause)).await;
        }
    }

    /// Returns the time of the next poll: after `pause`, or at the deadline if that is earlier.
    fn next_poll_at(&self, pause: Duration) -> Instant {
        let next = Instant::now() + pause;
        self.deadline.map_or(next, |deadline| deadline.min(next))
    }

    /// Polls the service once. A temporarily unavailable cluster is not an error.
    async fn poll(&mut self, name: &str, elapsed: Duration) -> Result<ProgressUpdate, Failure> {
        match self.fetch(elapsed).await {
            Ok((reported, tasks)) => Ok(self.progress.observe(&reported, &tasks, elapsed)),
            Err(failure) if failure.exit == Exit::Unavailable => Ok(self.progress.observe_unavailable(&failure)),
            Err(failure) if failure.exit == Exit::NotFound => Err(removed(name)),
            Err(failure) => Err(failure),
        }
    }

    /// Fetches the service, its tasks and the rollout report. The
    /// tasks are fetched last, so that the list includes every task that the report is based on.
    async fn fetch(&self, elapsed: Duration) -> Result<(Reported, Vec<TaskView>), Failure> {
        let reported = report(self.client, self.progress.goal(), elapsed).await?;
        let tasks = self.client.tasks_of(&reported.service).await?;
        Ok((reported, tasks))
    }
}

/// What the managers say about a change.
#[derive(Debug, Clone)]
pub struct Reported {
    /// The service.
    pub service: ServiceView,
    /// The outcome so far.
    pub report: RolloutReport,
    /// What a user should know about a success, or the commands that help after a failure.
    pub remarks: Vec<String>,
    /// The output that shows a failure.
    pub output: String,
}

/// Asks the managers about a change for which the caller has waited for some time.
pub(crate) async fn report(client: &Client, goal: &WaitGoal, waited: Duration) -> Result<Reported, Failure> {
    let request = pb::GetRolloutRequest {
        reference: goal.name.clone(),
        scope: Some((&goal.scope()).into()),
        waited_ms: u64::try_from(waited.as_millis()).unwrap_or(u64::MAX),
        checks_health: goal.checks_health,
    };
    let response = client.read(client.control().get_rollout(request)).await?;
    let report = response.report.ok_or_else(|| FieldError::new("report", "is missing"))?.try_into()?;
    Ok(Reported { service: service_from_response(response.service)?, report, remarks: response.remarks, output: response.output })
}

/// Adds what `cluster status` and `cluster why` say about the service whose wait has failed.
async fn with_diagnosis(client: &Client, name: &str, mut failure: Failure) -> Failure {
    let reader = client.for_supplementary_reads();
    let view = tokio::time::timeout(POLL_INTERVAL, reader.one::<ServiceView>(name)).await.ok().and_then(Result::ok);
    failure.causes.extend(view.and_then(|view| view.problem()).map(|problem| Cause::Present(format!("now: {problem}"))));
    failure
}

/// Notifications of changes to a service. Falls back to polling while the stream is broken.
#[derive(Debug)]
pub struct ChangeWatcher {
    client: Client,
    service: String,
    stream: Option<tonic::Streaming<pb::WatchResponse>>,
}

impl ChangeWatcher {
    /// Watches the named service.
    pub fn new(client: Client, service: String) -> Self {
        Self { client, service, stream: None }
    }

    /// Waits for a change, until `until` at the latest.
    pub async fn next(&mut self, until: Instant) {
        if self.stream.is_none() {
            let request = pb::WatchRequest { service: self.service.clone() };
            let opened = timeout_at(until, self.client.control().watch(request)).await;
            self.stream = opened.ok().and_then(Result::ok).map(tonic::Response::into_inner);
            if self.stream.is_some() {
                // Return immediately, so that the caller sees changes from before the stream was
                // opened.
                return;
            }
        }
        let Some(stream) = &mut self.stream else {
            return tokio::time::sleep_until(until.min(Instant::now() + Duration::from_millis(300))).await;
        };
        match timeout_at(until, stream.next()).await {
            Ok(Some(Ok(_))) => tokio::time::sleep(DEBOUNCE_DELAY).await,
            Ok(Some(Err(_)) | None) => self.stream = None,
            Err(_) => {}
        }
    }
}
