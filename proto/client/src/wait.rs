//! Waits for a service to converge on its spec, showing progress and explaining why it cannot
//! converge. This only observes: the change continues if the wait is stopped.

pub(crate) mod drain;
mod job;
pub(crate) mod progress;
mod rollout;
pub(crate) mod screen;
mod summary;
#[cfg(test)]
mod tests;

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::time::Duration;

use clap::Args;
use cluster_api::pb;
use cluster_client::{Client, Exit, Failure, ServiceView, TaskView};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use tokio::time::{Instant, timeout_at};

use crate::commands::batch::BatchResults;
use crate::print;
use crate::render::age::format_elapsed;
use progress::{Progress, ProgressUpdate, WaitGoal, WaitOutcome};
use screen::{ProgressReporter, Screen};

/// How long the goal must hold before it counts, so that a container that exits immediately is not
/// a success.
const STABLE_PERIOD: Duration = Duration::from_millis(500);
/// The delay after a change notification, so that a burst of changes causes only one poll.
const DEBOUNCE_DELAY: Duration = Duration::from_millis(50);
/// The interval of polls without a notification, in case one was missed.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// The interval of "still at" messages when there is no live progress bar.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(30);

/// The flags of every command that waits.
#[derive(Debug, Clone, Args)]
#[command(next_help_heading = "Waiting")]
pub(crate) struct WaitFlags {
    /// Return immediately instead of waiting
    #[arg(short, long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true", env = "CLUSTER_DETACH")]
    detach: Option<bool>,
    /// Maximum time to wait (0: no limit)
    #[arg(long, value_name = "DURATION", value_parser = cluster_client::spec::value::duration, default_value = "5m", env = "CLUSTER_TIMEOUT")]
    timeout: Duration,
    /// Do not show progress
    #[arg(short, long)]
    quiet: bool,
}

impl WaitFlags {
    /// Returns whether the command should return without waiting.
    pub(crate) fn detached(&self) -> bool {
        self.detach.unwrap_or(false)
    }
}

/// Waits for the accepted changes unless `--detach` is set, then reports the rejected ones.
pub(crate) async fn wait_for_each(client: &Client, goals: Vec<WaitGoal>, each: BatchResults, flags: &WaitFlags) -> Result<(), Failure> {
    let waited = if flags.detached() || goals.is_empty() { Ok(()) } else { wait(client, goals, flags).await };
    match (each.finish(), waited) {
        (Ok(()), waited) => waited,
        (Err(refused), Err(failed)) => {
            print::failure(&failed);
            Err(refused)
        }
        (Err(refused), Ok(())) => Err(refused),
    }
}

/// Waits for all goals concurrently. Once all have finished, returns the earliest error, because
/// later ones may only be its consequences.
pub(crate) async fn wait(client: &Client, goals: Vec<WaitGoal>, flags: &WaitFlags) -> Result<(), Failure> {
    let screen = Screen::choose(flags.quiet);
    let names = goals.iter().map(|goal| goal.name.as_str()).collect::<Vec<_>>().join(" ");
    let awaited = RefCell::new(goals.iter().map(|goal| goal.name.clone()).collect());
    let each: FuturesUnordered<_> = goals.into_iter().map(|goal| Waiter::new(client.clone(), goal, &screen, flags).run(&awaited)).collect();
    tokio::select! {
        results = each.collect::<Vec<_>>() => results.into_iter().collect(),
        _ = tokio::signal::ctrl_c() => {
            screen.close();
            Err(interrupted(&names))
        }
    }
}

fn interrupted(names: &str) -> Failure {
    let first = names.split(' ').next().unwrap_or(names);
    Failure::usage(format!("stopped waiting for {names}; the change continues in the background"))
        .exit(Exit::Interrupted)
        .fix(format!("check its progress: cluster service ps {first}"))
}

struct Waiter {
    client: Client,
    progress: Progress,
    report: ProgressReporter,
    started: Instant,
    deadline: Option<Instant>,
}

impl Waiter {
    fn new(client: Client, goal: WaitGoal, screen: &Screen, flags: &WaitFlags) -> Self {
        let started = Instant::now();
        let deadline = (!flags.timeout.is_zero()).then(|| started + flags.timeout);
        Self { client, report: screen.report(&goal.name), progress: Progress::new(goal), started, deadline }
    }

    /// Waits for this service. `awaited` holds the services that are still being waited for.
    async fn run(self, awaited: &RefCell<BTreeSet<String>>) -> Result<(), Failure> {
        let name = self.progress.name().to_owned();
        let result = self.follow(awaited).await;
        awaited.borrow_mut().remove(&name);
        result
    }

    async fn follow(mut self, awaited: &RefCell<BTreeSet<String>>) -> Result<(), Failure> {
        let mut changes = ChangeWatcher::new(self.client.clone(), self.progress.name().to_owned());
        let mut reached: Option<Duration> = None;
        let mut heartbeat = Instant::now() + HEARTBEAT_INTERVAL;
        loop {
            let elapsed = self.started.elapsed();
            let step = self.poll(awaited, elapsed).await?;
            self.report.step(&step);
            match &step.verdict {
                WaitOutcome::Reached
                    if elapsed.saturating_sub(*reached.get_or_insert(elapsed)) >= STABLE_PERIOD.max(self.progress.stable_period()) =>
                {
                    self.report.done(&success_message(self.progress.name(), &step, reached.unwrap_or(elapsed)), None);
                    return Ok(());
                }
                WaitOutcome::Reached => {}
                WaitOutcome::Finished(end, next) => {
                    self.report.done(end, next.as_deref());
                    return Ok(());
                }
                WaitOutcome::InProgress => reached = None,
                WaitOutcome::Failed(failure) => return self.give_up(failure.clone()),
            }
            if self.deadline.is_some_and(|deadline| Instant::now() >= deadline) {
                let failure = self.progress.timeout_failure(&step, elapsed);
                return self.give_up(failure);
            }
            if Instant::now() >= heartbeat {
                self.report.heartbeat(&step, elapsed);
                heartbeat = Instant::now() + HEARTBEAT_INTERVAL;
            }
            let pause = if reached.is_some() { STABLE_PERIOD } else { POLL_INTERVAL };
            changes.next(self.next_poll_at(pause)).await;
        }
    }

    /// Returns the time of the next poll: after `pause`, or at the deadline if that is earlier.
    fn next_poll_at(&self, pause: Duration) -> Instant {
        let next = Instant::now() + pause;
        self.deadline.map_or(next, |deadline| deadline.min(next))
    }

    /// Polls the service once. A temporarily unavailable cluster is not an error.
    async fn poll(&mut self, awaited: &RefCell<BTreeSet<String>>, elapsed: Duration) -> Result<ProgressUpdate, Failure> {
        match self.fetch().await {
            Ok((service, tasks)) => {
                self.progress
                    .set_waiting_on_dependency(service.spec().depends_on.iter().any(|other| awaited.borrow().contains(&other.service)));
                Ok(self.progress.observe(&service, &tasks, elapsed))
            }
            Err(failure) if failure.exit == Exit::Unavailable => Ok(self.progress.observe_unavailable(&failure)),
            Err(failure) if failure.exit == Exit::NotFound => {
                self.report.close();
                Err(Failure::new("E0304", format!("{} was removed before it was ready", self.progress.name())).exit(Exit::NotFound))
            }
            Err(failure) => {
                self.report.close();
                Err(failure)
            }
        }
    }

    async fn fetch(&self) -> Result<(ServiceView, Vec<TaskView>), Failure> {
        let service = self.client.one::<ServiceView>(self.progress.name()).await?;
        let tasks = self.client.tasks_of(&service).await?;
        Ok((service, tasks))
    }

    fn give_up(self, failure: Failure) -> Result<(), Failure> {
        self.report.close();
        Err(failure)
    }
}

/// Formats the final line, such as `web is at 5/5 after 1.2 s`, followed by any remark.
fn success_message(name: &str, step: &ProgressUpdate, after: Duration) -> String {
    format!("{name} is at {}/{} after {}{}", step.running, step.goal, format_elapsed(after), step.remark)
}

/// Notifications of changes to a service. Falls back to polling while the stream is broken.
pub(crate) struct ChangeWatcher {
    client: Client,
    service: String,
    stream: Option<tonic::Streaming<pb::WatchResponse>>,
}

impl ChangeWatcher {
    pub(crate) fn new(client: Client, service: String) -> Self {
        Self { client, service, stream: None }
    }

    /// Waits for a change, until `until` at the latest.
    pub(crate) async fn next(&mut self, until: Instant) {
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
