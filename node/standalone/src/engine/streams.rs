//! Operations on an existing container: attaching, resizing its terminal, waiting for it and
//! copying files.

use cluster_archive::CopyOperation;
use cluster_async::compile_once;
use cluster_runtime::{Control, Execution, Runtime as _, TerminalSize};
use futures::FutureExt as _;
use futures::future::BoxFuture;

use super::StandaloneEngine;
use crate::{Container, Phase, StandaloneError, State};

/// Resolves to a container's streams once it runs, or to `None` if it fails to start.
pub type PendingAttach = BoxFuture<'static, Option<Execution>>;

/// The condition to wait for, as in Docker's wait API.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WaitCondition {
    /// The container is not running.
    NotRunning,
    /// The container's next exit has occurred.
    NextExit,
    /// The container is removed.
    Removed,
}

impl StandaloneEngine {
    /// Attaches to a running container, or else to its next start. The first client attached to a
    /// start receives all output.
    ///
    /// # Errors
    /// Fails if the container is paused or restarting.
    #[compile_once]
    pub async fn attach(&self, container: &Container) -> Result<PendingAttach, StandaloneError> {
        let running = async || self.runtime().attach(container.task).map(|execution| std::future::ready(execution.ok()).boxed()).await;
        if container.is_task {
            return Ok(running().await);
        }
        let entry = self.entry(container)?;
        let _turn = entry.lock_operations().await?;
        let now = entry.current();
        let attaching = match now.state.phase {
            Phase::Running => running().await,
            Phase::Created | Phase::Exited => entry.await_start().map(Result::ok).boxed(),
            phase => {
                return Err(StandaloneError::Conflict(format!("cannot attach to container {} because it is {}", now.id, phase.as_str())));
            }
        };
        self.emit(&now, "attach", &[]);
        Ok(attaching)
    }

    /// Resizes a container's terminal.
    ///
    /// # Errors
    /// Fails if the container is not running.
    #[compile_once]
    pub async fn resize(&self, container: &Container, size: TerminalSize) -> Result<(), StandaloneError> {
        container.ensure_running()?;
        (self.runtime().attach(container.task).await?.control)(Control::Size(size));
        Ok(())
    }

    /// Waits for a condition and returns the exit code. Exits are counted from the state snapshot
    /// in `container`.
    pub fn wait(&self, container: &Container, until: WaitCondition) -> BoxFuture<'static, i32> {
        let (before, runtime, task) = (container.state.clone(), self.runtime().clone(), container.task);
        let Ok(entry) = self.entry(container) else {
            let mut changes = runtime.events();
            let exit = async move {
                let code = runtime.wait_for_exit(task).await.container.exit_code.unwrap_or(before.code);
                while matches!(until, WaitCondition::Removed) && runtime.record(task).is_ok() {
                    // Any change, and a missed one too, is a reason to look again.
                    let _ = changes.recv().await;
                }
                code
            };
            return exit.boxed();
        };
        let is_over = move |state: &State| match until {
            WaitCondition::NotRunning => !before.phase.is_up() || !state.phase.is_up() || state.ends > before.ends,
            WaitCondition::NextExit => state.ends > before.ends,
            WaitCondition::Removed => false,
        };
        async move { entry.wait_until(is_over).await.state.code }.boxed()
    }

    /// Copies files into or out of a container. A stopped container cannot start until the copy
    /// finishes or is dropped.
    ///
    /// # Errors
    /// Fails if the container is paused, or belongs to a task and has exited.
    #[compile_once]
    pub async fn copy(&self, container: &Container, copy: CopyOperation) -> Result<Execution, StandaloneError> {
        if container.is_task {
            return Ok(self.runtime().copy(container.task, copy).await?);
        }
        let entry = self.entry(container)?;
        let turn = entry.lock_operations().await?;
        match entry.current().state.phase {
            Phase::Running => Ok(self.runtime().copy(container.task, copy).await?),
            Phase::Paused => {
                Err(StandaloneError::Conflict(format!("Container {} is paused, unpause the container before copying", container.id)))
            }
            _ => {
                let visit = self.runtime().copy_offline(container.task, copy)?;
                Ok(Execution { ended: visit.ended.inspect(move |_| drop(turn)).boxed(), ..visit })
            }
        }
    }
}
