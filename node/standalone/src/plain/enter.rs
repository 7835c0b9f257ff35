//! The ways to a container that is there: its streams, its end, its files.

use cluster_archive::Copy;
use cluster_runtime::{Control, Execution, Runtime as _, TerminalSize};
use futures::FutureExt as _;
use futures::future::BoxFuture;

use super::Plain;
use crate::{Container, Phase, PlainError, State};

/// The streams of a container, once it runs; none when it does not come to that.
pub type Attaching = BoxFuture<'static, Option<Execution>>;

/// What somebody waits for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Until {
    /// It does not run.
    NotRunning,
    /// It ends once more.
    NextExit,
    /// It is gone.
    Removed,
}

impl Plain {
    /// Attaches somebody to a container that runs, or else to its next start. The first of these misses nothing.
    ///
    /// # Errors
    /// When it is paused or restarting.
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
            phase => return Err(PlainError::Conflict(format!("container {} is {}, and cannot be attached to now", now.id, phase.word()))),
        };
        self.tell(&now, "attach", &[]);
        Ok(attaching)
    }

    /// Gives its terminal another size.
    ///
    /// # Errors
    /// When it does not run.
    pub async fn resize(&self, container: &Container, size: TerminalSize) -> Result<(), PlainError> {
        container.must_run()?;
        (self.runtime().attach(container.task).await?.control)(Control::Size(size));
        Ok(())
    }

    /// Waits from the moment when a container was looked at, and gives its code.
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

    /// Copies files into or out of it. One that does not run starts only when the result is dropped.
    ///
    /// # Errors
    /// When it is paused, or is a task's that has ended.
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
