//! Holds a container where it is while somebody reads what it has written. It goes on when that is done, also when the daemon ends before: the next
//! one lets go of what it finds.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use cluster_types::{ContainerPhase, TaskId};
use tokio::sync::OwnedMutexGuard;

use super::{EmbeddedRuntime, failed};
use crate::RuntimeError;
use crate::cgroup::Freezer;
use crate::record::Record;

/// How often, and after what time each, it is looked whether all processes stand still.
const TRIES: u32 = 1_000;
const PAUSE: Duration = Duration::from_millis(5);

/// A container that stands still until this is dropped.
#[derive(Debug)]
pub struct Frozen {
    written: PathBuf,
    /// None for one that goes on.
    freezer: Option<Freezer>,
    /// A check that is held too would count as one that takes too long.
    _no_check: Option<OwnedMutexGuard<()>>,
}

impl Frozen {
    /// The folder with what it has written outside of its mounts, on top of its image's layers.
    #[must_use]
    pub fn written(&self) -> &Path {
        &self.written
    }
}

impl Drop for Frozen {
    fn drop(&mut self) {
        if let Some(Err(error)) = self.freezer.as_ref().map(|freezer| freezer.hold(false)) {
            // Then it has ended.
            tracing::debug!(%error, "a container could not be let go");
        }
    }
}

impl EmbeddedRuntime {
    /// What a container was started from.
    ///
    /// # Errors
    /// [`RuntimeError::Missing`].
    pub fn record(&self, task: TaskId) -> Result<Record, RuntimeError> {
        Ok(self.shared.find(task)?.record.clone())
    }

    /// Gives what a running container has written, and holds it there unless it is to go on. Its checks wait meanwhile.
    ///
    /// # Errors
    /// When that of a task does not run, or its processes do not stand still.
    pub async fn freeze(&self, task: TaskId, goes_on: bool) -> Result<Frozen, RuntimeError> {
        let container = self.shared.find(task)?;
        let runs = container.phase() == ContainerPhase::Running;
        if !runs && !container.is_standalone() {
            return Err(RuntimeError::Failed("the container does not run".to_owned()));
        }
        let written = container.folder.upper();
        if goes_on || !runs {
            crate::record::private_dir(&written).map_err(failed("read the container's files"))?;
            return Ok(Frozen { written, freezer: None, _no_check: None });
        }
        let no_check = Arc::clone(&container.probing).lock_owned().await;
        let freezer = self.shared.layout.freezer(&container.record.cgroup);
        let freezer = freezer.ok_or_else(|| RuntimeError::Failed("this host cannot pause containers".to_owned()))?;
        let frozen = Frozen { written, freezer: Some(freezer.clone()), _no_check: Some(no_check) };
        let mut is_still = freezer.hold(true).map(|()| false);
        for _ in 0..TRIES {
            is_still = is_still.and_then(|_| freezer.is_still());
            match &is_still {
                Ok(true) => return Ok(frozen),
                Ok(false) => {}
                // Its group has just gone with its last process.
                Err(error) if error.kind() == std::io::ErrorKind::NotFound && container.is_standalone() => return Ok(frozen),
                Err(error) => return Err(failed("pause the container")(error)),
            }
            tokio::time::sleep(PAUSE).await;
        }
        Err(RuntimeError::Failed("the container's processes do not stand still: one may wait for a disk".to_owned()))
    }
}
