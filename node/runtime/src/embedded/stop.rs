//! Stops a container with its stop signal, followed by SIGKILL after the grace period.

use std::sync::Arc;
use std::time::Duration;

use cluster_types::{ContainerPhase, TaskId};
use tokio::time::timeout;

use super::Shared;
use super::container::Container;
use crate::RuntimeError;
use crate::fence::Fence;
use crate::record::StartRecord;
use crate::signal;

/// How long to wait after SIGKILL before reporting the container as stuck.
const KILL_TIMEOUT: Duration = Duration::from_secs(10);

/// Starts stopping a running container. Does nothing if a stop is already in progress.
pub(super) fn stop(shared: &Arc<Shared>, task: TaskId) -> Result<(), RuntimeError> {
    let container = shared.find(task)?;
    let Some(started) = container.started() else { return Ok(()) };
    if container.phase() != ContainerPhase::Running || !container.begin_stop() {
        return Ok(());
    }
    container.sleep.end();
    let (signal, has_hooks) = (stop_signal(&container), !container.record.config.spec.container.pre_stop_timeout().is_zero());
    tracing::debug!(%task, signal, "stopping");
    if !has_hooks {
        started.init.signal(signal);
    }
    let shared = shared.clone();
    cluster_async::spawn(async move {
        if has_hooks {
            super::hooks::pre_stop(&shared, &container).await;
            started.init.signal(signal);
        }
        kill_after_grace_period(&shared, &container, &started).await;
    });
    Ok(())
}

/// Returns the stop signal of the spec or else the image. The default is SIGTERM.
fn stop_signal(container: &Container) -> i32 {
    let given = container.record.config.spec.container.stop_signal.as_deref().unwrap_or(&container.record.image.stop_signal);
    signal::number(given).unwrap_or(libc::SIGTERM)
}

async fn kill_after_grace_period(shared: &Shared, container: &Container, started: &StartRecord) {
    let spec = &container.record.config.spec.container;
    if timeout(spec.stop_grace, container.wait_for_exit()).await.is_ok() {
        return;
    }
    kill(container, started);
    if timeout(KILL_TIMEOUT, container.wait_for_exit()).await.is_err() {
        shared.layout.kill(&container.record.cgroup);
        let state = if started.init.is_stuck() {
            "its main process is in uninterruptible sleep (state D)"
        } else {
            "one of its processes has not exited"
        };
        let error = format!("stuck: SIGKILL had no effect for {} s, {state}", KILL_TIMEOUT.as_secs());
        tracing::warn!(task = %container.record.config.task, error);
        container.set_error(error);
        shared.notify(container.record.config.task);
    }
}

/// Sends SIGKILL to PID 1, which makes the kernel kill the whole PID namespace.
pub(super) fn kill(container: &Container, started: &StartRecord) {
    tracing::debug!(task = %container.record.config.task, "killing");
    container.sleep.end();
    started.init.signal(libc::SIGKILL);
    if !Fence::of(&container.record).is_empty() {
        // The other processes would otherwise run until the kernel has killed them.
        container.record.layout.kill(&container.record.cgroup);
        // This fails if the container has exited.
        let _ = container.record.freezer().map(|freezer| freezer.release_killed());
    }
}
