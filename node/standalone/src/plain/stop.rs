//! Stops, kills, pauses and unpauses containers. The operation lock is not held while waiting for
//! an exit, so that another client can kill a container that does not stop.

use std::sync::Arc;
use std::time::Duration;

use cluster_runtime::EmbeddedRuntime;
use tokio::time::timeout;

use super::Plain;
use crate::{Container, Phase, PlainError};

const SIGKILL: i32 = 9;
const SIGTERM: i32 = 15;
/// How long to wait for a killed container to exit.
const PATIENCE: Duration = Duration::from_secs(20);

/// The options for stopping a container. Unset fields default to the container's configuration.
#[derive(Debug, Clone, Copy, Default)]
pub struct Stop {
    /// The stop signal.
    pub signal: Option<i32>,
    /// The grace period before SIGKILL.
    pub grace: Option<Duration>,
}

impl Plain {
    /// Stops a container and waits for it to exit. Returns false if it was not running.
    ///
    /// # Errors
    /// Fails if the container does not exit even after SIGKILL.
    pub async fn stop(&self, container: &Container, how: Stop) -> Result<bool, PlainError> {
        let Some(before) = self.send(container, how.signal.unwrap_or_else(|| stop_signal(container)), true).await? else {
            return Ok(false);
        };
        if timeout(how.grace.unwrap_or(container.wish.spec.container.stop_grace), self.end_of(&before)).await.is_err() {
            self.end(&before).await?;
        }
        self.tell(container, "stop", &[]);
        Ok(true)
    }

    /// Stops a container if it is running, and then starts it.
    ///
    /// # Errors
    /// See [`StandaloneEngine::stop`] and [`StandaloneEngine::start`].
    pub async fn restart(self: &Arc<Self>, container: &Container, how: Stop) -> Result<(), PlainError> {
        self.entry(container)?.turn().await?.comes_back = true;
        self.stop(container, how).await?;
        self.start(container).await?;
        self.tell(container, "restart", &[]);
        Ok(())
    }

    /// Sends a signal to a container. For SIGKILL, the default, this waits until it has exited.
    ///
    /// # Errors
    /// Fails if the container is not running.
    pub async fn kill(&self, container: &Container, signal: Option<i32>) -> Result<(), PlainError> {
        let signal = signal.unwrap_or(SIGKILL);
        let sent = self.send(container, signal, signal == SIGKILL || signal == stop_signal(container)).await?;
        let before = sent.ok_or_else(|| PlainError::Conflict(format!("container {} is not running", container.id)))?;
        if signal == SIGKILL { timeout(PATIENCE, self.end_of(&before)).await.map_err(|_| stuck(container)) } else { Ok(()) }
    }

    /// Kills a container if it is running, and waits for it to exit.
    pub(super) async fn end(&self, container: &Container) -> Result<(), PlainError> {
        match self.send(container, SIGKILL, true).await {
            Ok(Some(before)) => timeout(PATIENCE, self.end_of(&before)).await.map_err(|_| stuck(container)),
            Ok(None) | Err(PlainError::Missing(_)) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Sends a signal and returns the container's state at that moment, or `None` if it was not
    /// running. `stops` also suspends its restart policy.
    async fn send(&self, container: &Container, signal: i32, stops: bool) -> Result<Option<Arc<Container>>, PlainError> {
        if container.is_task {
            return Ok(self.runtime().signal(container.task, signal).ok().map(|()| Arc::new(container.clone())));
        }
        let entry = self.entry(container)?;
        let mut turn = entry.turn().await?;
        if !entry.now().state.phase.is_up() {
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
        self.tell(&now, "kill", &[("signal", signal.to_string())]);
        if stops {
            turn.frozen = None;
            self.note(&entry).await;
        }
        Ok(Some(now))
    }

    /// Waits for the process that the container had in `before` to exit.
    async fn end_of(&self, before: &Container) {
        match self.entry(before) {
            Ok(entry) => drop(entry.until(|state| !state.phase.has_process() || state.ends > before.state.ends).await),
            Err(_) => drop(self.runtime().ended(before.task).await),
        }
    }

    /// Freezes all processes of a container.
    ///
    /// # Errors
    /// Fails if the container is not running.
    pub async fn pause(&self, container: &Container) -> Result<(), PlainError> {
        let entry = self.entry(container)?;
        let mut turn = entry.turn().await?;
        if entry.now().state.phase == Phase::Paused {
            return Err(PlainError::Conflict(format!("Container {} is already paused", container.id)));
        }
        entry.now().must_run()?;
        turn.frozen = Some(self.runtime().freeze(container.task, false).await?);
        self.tell(&entry.change(|now| now.state.phase = Phase::Paused), "pause", &[]);
        self.note(&entry).await;
        Ok(())
    }

    /// Resumes a paused container.
    ///
    /// # Errors
    /// Fails if the container is not paused.
    pub async fn unpause(&self, container: &Container) -> Result<(), PlainError> {
        let entry = self.entry(container)?;
        let mut turn = entry.turn().await?;
        drop(turn.frozen.take().ok_or_else(|| PlainError::Conflict(format!("Container {} is not paused", container.id)))?);
        self.tell(&entry.change(|now| now.state.phase = Phase::Running), "unpause", &[]);
        self.note(&entry).await;
        Ok(())
    }
}

fn stop_signal(container: &Container) -> i32 {
    container.wish.spec.container.stop_signal.as_deref().and_then(EmbeddedRuntime::signal_number).unwrap_or(SIGTERM)
}

fn stuck(container: &Container) -> PlainError {
    PlainError::Failed(format!("container {} did not exit after SIGKILL: a process may be blocked on disk I/O", container.id))
}
