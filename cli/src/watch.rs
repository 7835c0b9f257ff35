//! The flags of commands that wait, and the display of a wait's progress. The wait itself is in
//! `cluster_client::wait`.

pub(crate) mod screen;
#[cfg(test)]
mod tests;

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use clap::Args;
use cluster_client::wait::WaitEvent;
pub(crate) use cluster_client::wait::{ChangeWatcher, POLL_INTERVAL, drain, progress};
use cluster_client::{Client, Exit, Failure};

use crate::commands::batch::BatchResults;
use crate::print;
use progress::WaitGoal;
use screen::{ProgressReporter, Screen};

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
    /// Returns the flags of a command that always waits.
    pub(crate) fn with_timeout(timeout: Duration) -> Self {
        Self { detach: None, timeout, quiet: false }
    }

    /// Returns whether the command should return without waiting.
    pub(crate) fn detached(&self) -> bool {
        self.detach.unwrap_or(false)
    }

    /// Returns the maximum time to wait, or `None` if there is no limit.
    pub(crate) fn timeout(&self) -> Option<Duration> {
        Some(self.timeout).filter(|timeout| !timeout.is_zero())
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

/// Waits for all goals and displays their progress, until they finish or the user presses Ctrl-C.
pub(crate) async fn wait(client: &Client, goals: Vec<WaitGoal>, flags: &WaitFlags) -> Result<(), Failure> {
    let display = WaitDisplay::new(flags);
    display.until_interrupted(cluster_client::wait::wait(client, goals, flags.timeout(), &|event| display.show(event))).await
}

/// Displays the events of a wait.
pub(crate) struct WaitDisplay {
    screen: Screen,
    /// The name and the reporter of each service of the current wait.
    services: Mutex<Vec<(String, ProgressReporter)>>,
}

impl WaitDisplay {
    pub(crate) fn new(flags: &WaitFlags) -> Self {
        Self { screen: Screen::choose(flags.quiet), services: Mutex::default() }
    }

    /// Displays one event.
    pub(crate) fn show(&self, event: WaitEvent<'_>) {
        match event {
            WaitEvent::Started(goals) => {
                *self.services() = goals.iter().map(|goal| (goal.name.clone(), self.screen.report(&goal.name))).collect();
            }
            WaitEvent::Progress(name, step) => self.report(name, |reporter| reporter.step(step)),
            WaitEvent::Heartbeat(name, step, elapsed) => self.report(name, |reporter| reporter.heartbeat(name, step, elapsed)),
            WaitEvent::Succeeded(name, message, next) => self.report(name, |reporter| reporter.done(message, next)),
            WaitEvent::Failed(name, _) => self.report(name, ProgressReporter::close),
        }
    }

    /// Runs a wait until it finishes or the user presses Ctrl-C.
    pub(crate) async fn until_interrupted(&self, wait: impl Future<Output = Result<(), Failure>>) -> Result<(), Failure> {
        tokio::select! {
            result = wait => result,
            _ = tokio::signal::ctrl_c() => {
                self.screen.close();
                Err(interrupted(&self.services().iter().map(|(name, _)| name.as_str()).collect::<Vec<_>>()))
            }
        }
    }

    fn report(&self, name: &str, show: impl Fn(&ProgressReporter)) {
        self.services().iter().filter(|(service, _)| service == name).for_each(|(_, reporter)| show(reporter));
    }

    fn services(&self) -> MutexGuard<'_, Vec<(String, ProgressReporter)>> {
        self.services.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn interrupted(names: &[&str]) -> Failure {
    let (what, command) = match names.first() {
        Some(first) => (names.join(" "), format!("cluster service ps {first}")),
        None => ("the services".to_owned(), "cluster service ls".to_owned()),
    };
    Failure::usage(format!("stopped waiting for {what}; the change continues in the background"))
        .exit(Exit::Interrupted)
        .fix(format!("check its progress: {command}"))
}
