//! Freezes a container while its writable layer is read. The container is thawed afterwards; if the
//! daemon exits first, the next daemon thaws it at startup.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use cluster_async::compile_once;
use cluster_types::{ContainerPhase, TaskId};
use tokio::sync::OwnedMutexGuard;

use super::{EmbeddedRuntime, failed};
use crate::RuntimeError;
use crate::cgroup::Freezer;
use crate::record::Record;

/// How many times, and at what interval, to check whether all processes are frozen.
const FREEZE_POLL_ATTEMPTS: u32 = 1_000;
const FREEZE_POLL_INTERVAL: Duration = Duration::from_millis(5);

/// A guard that keeps a container frozen until it is dropped.
#[derive(Debug)]
pub struct FrozenContainer {
    written: PathBuf,
    /// `None` if the container was not frozen.
    freezer: Option<Freezer>,
    /// Blocks probes, which would time out in a frozen container.
    _no_check: Option<OwnedMutexGuard<()>>,
}

impl FrozenContainer {
    /// Returns the overlay upper directory, which holds the container's writes outside of mounts.
    #[must_use]
    pub fn upper_dir(&self) -> &Path {
        &self.written
    }
}

impl Drop for FrozenContainer {
    fn drop(&mut self) {
        if let Some(Err(error)) = self.freezer.as_ref().map(|freezer| freezer.set_frozen(false)) {
            // This happens if the container has exited.
            tracing::debug!(%error, "failed to thaw a container");
        }
    }
}

impl EmbeddedRuntime {
    /// Returns the record that a container was started from.
    ///
    /// # Errors
    /// Returns [`RuntimeError::Missing`] if there is no such container.
    pub fn record(&self, task: TaskId) -> Result<Record, RuntimeError> {
        Ok(self.shared.find(task)?.record.clone())
    }

    /// Gives access to a container's writable layer. Unless `goes_on` is set, a running container
    /// is frozen and its probes are delayed until the result is dropped.
    ///
    /// # Errors
    /// Fails if a task's container is not running, or if its processes cannot be frozen.
    #[compile_once]
    pub async fn freeze(&self, task: TaskId, goes_on: bool) -> Result<FrozenContainer, RuntimeError> {
        let container = self.shared.find(task)?;
        let runs = container.phase() == ContainerPhase::Running;
        if !runs && !container.is_standalone() {
            return Err(RuntimeError::Failed("the container is not running".to_owned()));
        }
        let written = container.directory.upper();
        if goes_on || !runs {
            crate::record::private_dir(&written).map_err(failed("read the container's files"))?;
            return Ok(FrozenContainer { written, freezer: None, _no_check: None });
        }
        let _awake = container.sleep.keep_awake();
        let no_check = Arc::clone(&container.probing).lock_owned().await;
        let freezer = container.record.freezer();
        let freezer =
            freezer.ok_or_else(|| RuntimeError::Failed("cannot pause the container: this host has no cgroup freezer".to_owned()))?;
        let frozen = FrozenContainer { written, freezer: Some(freezer.clone()), _no_check: Some(no_check) };
        let mut is_still = freezer.set_frozen(true).map(|()| false);
        for _ in 0..FREEZE_POLL_ATTEMPTS {
            is_still = is_still.and_then(|_| freezer.is_frozen());
            match &is_still {
                Ok(true) => return Ok(frozen),
                Ok(false) => {}
                // The last process has just exited and the cgroup was removed.
                Err(error) if error.kind() == std::io::ErrorKind::NotFound && container.is_standalone() => return Ok(frozen),
                Err(error) => return Err(failed("pause the container")(error)),
            }
            tokio::time::sleep(FREEZE_POLL_INTERVAL).await;
        }
        Err(RuntimeError::Failed("timed out pausing the container: a process may be blocked on disk I/O".to_owned()))
    }
}
