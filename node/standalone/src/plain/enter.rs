//! Operations on an existing container: attaching, resizing its terminal, waiting for it and
//! copying files.

use cluster_archive::Copy;
use cluster_runtime::{Control, Execution, Runtime as _, TerminalSize};
use futures::FutureExt as _;
use futures::future::BoxFuture;

use super::Plain;
use crate::{Container, Phase, PlainError, State};

/// Resolves to a container's streams once it runs, or to `None` if it fails to start.
pub type Attaching = BoxFuture<'static, Option<Execution>>;

/// The condition to wait for, as in Docker's wait API.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Until {
    /// The container is not running.
    NotRunning,
    /// The container exits the next time.
    NextExit,
    /// The container is removed.
    Removed,
}

impl Plain {
    /// Attaches to a running container, or else to its next start. The first client attached to a
    /// start receives all output.
    ///
    /// # Errors
    /// Fails if the container is paused or restarting.
    pub async fn attach(&self, container: &Container) -> Result<Attaching, PlainError> {
        let running = async || self.runtime().attach(container.task).map(|execution| std::future::ready(execution.ok()).boxed()).await;
        if container.is_task {
            return Ok(running().await);
        }
        let entry = self.entry(container)?;
        let _turn = entry.turn().await?;
        let now = entry.now();
        let attaching = match now.state.phase {
            Phase::Running => running().await,
            Phase::Created | Phase::Exited => entry.await_start().map(Result::ok).boxed(),
            phase => return Err(PlainError::Conflict(format!("cannot attach to container {} because it is {}", now.id, phase.word()))),
        };
        self.tell(&now, "attach", &[]);
        Ok(attaching)
    }

    /// Resizes a container's terminal.
    ///
    /// # Errors
    /// Fails if the container is not running.
    pub async fn resize(&self, container: &Container, size: TerminalSize) -> Result<(), PlainError> {
        container.must_run()?;
        (self.runtime().attach(container.task).await?.control)(Control::Size(size));
        Ok(())
    }

    /// Waits for a condition, relative to the state in `container`, and returns the exit code.
    pub fn wait(&self, container: &Container, until: Until) -> BoxFuture<'static, i32> {
        let (before, runtime, task) = (container.state.clone(), self.runtime().clone(), container.task);
        let Ok(entry) = self.entry(container) else {
            return async move { runtime.ended(task).await.container.exit_code.unwrap_or(before.code) }.boxed();
        };
        let is_over = move |state: &State| match until {
            Until::NotRunning => !before.phase.is_up() || !state.phase.is_up() || state.ends > before.ends,
            Until::NextExit => state.ends > before.ends,
            Until::Removed => false,
        };
        async move { entry.until(is_over).await.state.code }.boxed()
    }

    /// Copies files into or out of a container. A stopped container cannot start until the copy
    /// finishes or is dropped.
    ///
    /// # Errors
    /// Fails if the container is paused, or belongs to a task and has exited.
    pub async fn copy(&self, container: &Container, copy: Copy) -> Result<Execution, PlainError> {
        if container.is_task {
            return Ok(self.runtime().copy(container.task, copy).await?);
        }
        let entry = self.entry(container)?;
        let turn = entry.turn().await?;
        match entry.now().state.phase {
            Phase::Running => Ok(self.runtime().copy(container.task, copy).await?),
            Phase::Paused => {
                Err(PlainError::Conflict(format!("Container {} is paused, unpause the container before copying", container.id)))
            }
            _ => {
                let visit = self.runtime().visit(container.task, copy)?;
                Ok(Execution { ended: visit.ended.inspect(move |_| drop(turn)).boxed(), ..visit })
            }
        }
    }
}
