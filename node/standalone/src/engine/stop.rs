//! Stops, kills, pauses and unpauses containers. The operation lock is not held while waiting for
//! an exit, so that another client can kill a container that does not stop.

use std::sync::Arc;
use std::time::Duration;

use cluster_async::compile_once;
use cluster_runtime::EmbeddedRuntime;
use tokio::time::timeout;

use super::StandaloneEngine;
use crate::{Container, Phase, StandaloneError};

const SIGKILL: i32 = 9;
const SIGTERM: i32 = 15;
/// How long to wait for a killed container to exit.
const KILL_TIMEOUT: Duration = Duration::from_secs(20);

/// The options for stopping a container. Unset fields default to the container's configuration.
#[derive(Debug, Clone, Copy, Default)]
pub struct StopOptions {
    /// The stop signal.
    pub signal: Option<i32>,
    /// The grace period before SIGKILL.
    pub grace: Option<Duration>,
}

impl StandaloneEngine {
    /// Stops a container and waits for it to exit. Returns false if it was not running.
    ///
    /// # Errors
    /// Fails if the container does not exit even after SIGKILL.
    #[compile_once]
    pub async fn stop(&self, container: &Container, how: StopOptions) -> Result<bool, StandaloneError> {
        let Some(before) = self.send_signal(container, how.signal.unwrap_or_else(|| stop_signal(container)), true).await? else {
            return Ok(false);
        };
        if timeout(how.grace.unwrap_or(container.desired.spec.container.stop_grace), self.wait_for_exit(&before)).await.is_err() {
            self.kill_and_wait(&before).await?;
        }
        self.emit(container, "stop", &[]);
        Ok(true)
    }

    /// Stops a container if it is running, and then starts it.
    ///
    /// # Errors
    /// See [`StandaloneEngine::stop`] and [`StandaloneEngine::start`].
    pub async fn restart(self: &Arc<Self>, container: &Container, how: StopOptions) -> Result<(), StandaloneError> {
        if container.is_task {
            return self.restart_task(container, how).await;
        }
        self.entry(container)?.lock_operations().await?.comes_back = true;
        self.stop(container, how).await?;
        self.start(container).await?;
        self.emit(container, "restart", &[]);
        Ok(())
    }

    /// Sends a signal to a container. For SIGKILL, the default, this waits until it has exited.
    ///
    /// # Errors
    /// Fails if the container is not running.
    #[compile_once]
    pub async fn kill(&self, container: &Container, signal: Option<i32>) -> Result<(), StandaloneError> {
        let signal = signal.unwrap_or(SIGKILL);
        let sent = self.send_signal(container, signal, signal == SIGKILL || signal == stop_signal(container)).await?;
        let before = sent.ok_or_else(|| StandaloneError::Conflict(format!("container {} is not running", container.id)))?;
        if signal == SIGKILL { timeout(KILL_TIMEOUT, self.wait_for_exit(&before)).await.map_err(|_| stuck(container)) } else { Ok(()) }
    }

    /// Kills a container if it is running, and waits for it to exit.
    pub(super) async fn kill_and_wait(&self, container: &Container) -> Result<(), StandaloneError> {
        match self.send_signal(container, SIGKILL, true).await {
            Ok(Some(before)) => timeout(KILL_TIMEOUT, self.wait_for_exit(&before)).await.map_err(|_| stuck(container)),
            Ok(None) | Err(StandaloneError::Missing(_)) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Sends a signal and returns the container's state at that moment, or `None` if it was not
    /// running. `stops` also suspends its restart policy.
    async fn send_signal(&self, container: &Container, signal: i32, stops: bool) -> Result<Option<Arc<Container>>, StandaloneError> {
        if container.is_task {
            return Ok(self.runtime().signal(container.task, signal).ok().map(|()| Arc::new(container.clone())));
        }
        let entry = self.entry(container)?;
        let mut turn = entry.lock_operations().await?;
        if !entry.current().state.phase.is_up() {
            return Ok(None);
        }
        // This fails harmlessly if the container has just exited.
        drop(self.runtime().signal(container.task, signal));
        let now = entry.change(|Container { state, .. }| {
            state.is_stopped |= stops;
            state.phase = match state.phase {
                Phase::Restarting if stops => Phase::Exited,
                Phase::Paused if stops => Phase::Running,
                phase => phase,
            };
        });
        self.emit(&now, "kill", &[("signal", signal.to_string())]);
        if stops {
            turn.frozen = None;
            self.save_best_effort(&entry).await;
        }
        Ok(Some(now))
    }

    /// Waits until the process that was running in the snapshot `before` has exited, even if the
    /// container has restarted since.
    async fn wait_for_exit(&self, before: &Container) {
        match self.entry(before) {
            Ok(entry) => drop(entry.wait_until(|state| !state.phase.has_process() || state.ends > before.state.ends).await),
            Err(_) => drop(self.runtime().wait_for_exit(before.task).await),
        }
    }

    /// Freezes all processes of a container.
    ///
    /// # Errors
    /// Fails if the container is not running.
    #[compile_once]
    pub async fn pause(&self, container: &Container) -> Result<(), StandaloneError> {
        let entry = self.entry(container)?;
        let mut turn = entry.lock_operations().await?;
        if entry.current().state.phase == Phase::Paused {
            return Err(StandaloneError::Conflict(format!("Container {} is already paused", container.id)));
        }
        entry.current().ensure_running()?;
        turn.frozen = Some(self.runtime().freeze(container.task, false).await?);
        self.emit(&entry.change(|now| now.state.phase = Phase::Paused), "pause", &[]);
        self.save_best_effort(&entry).await;
        Ok(())
    }

    /// Resumes a paused container.
    ///
    /// # Errors
    /// Fails if the container is not paused.
    #[compile_once]
    pub async fn unpause(&self, container: &Container) -> Result<(), StandaloneError> {
        let entry = self.entry(container)?;
        let mut turn = entry.lock_operations().await?;
        drop(turn.frozen.take().ok_or_else(|| StandaloneError::Conflict(format!("Container {} is not paused", container.id)))?);
        self.emit(&entry.change(|now| now.state.phase = Phase::Running), "unpause", &[]);
        self.save_best_effort(&entry).await;
        Ok(())
    }
}

fn stop_signal(container: &Container) -> i32 {
    container.desired.spec.container.stop_signal.as_deref().and_then(EmbeddedRuntime::signal_number).unwrap_or(SIGTERM)
}

fn stuck(container: &Container) -> StandaloneError {
    StandaloneError::Failed(format!("container {} did not exit after SIGKILL: a process may be blocked on disk I/O", container.id))
}
