//! Removes containers, including their files, logs and names.

use cluster_async::compile_once;
use cluster_runtime::Runtime as _;

use super::StandaloneEngine;
use super::entry::Entry;
use crate::{Container, Phase, StandaloneError};

impl StandaloneEngine {
    /// Removes a container. `force` kills it if it is running, and `volumes` also removes its
    /// anonymous volumes.
    ///
    /// # Errors
    /// Fails if the container is running without `force`, or on an I/O error.
    #[compile_once]
    pub async fn remove(&self, container: &Container, force: bool, volumes: bool) -> Result<(), StandaloneError> {
        if container.is_task {
            return self.remove_task(container, force).await;
        }
        let entry = self.entry(container)?;
        if force {
            self.kill_and_wait(container).await?;
        }
        // Locking fails if the container was auto-removed when it exited, and then there is nothing
        // left to do.
        let Ok(_turn) = entry.lock_operations().await else { return Ok(()) };
        let advice = match entry.current().state.phase {
            Phase::Paused => "paused and must be unpaused first",
            Phase::Running => "running: stop the container before removing or force remove",
            Phase::Restarting => "restarting: stop the container before removing or force remove",
            Phase::Created | Phase::Exited | Phase::Removing | Phase::Removed => return self.remove_locked(&entry, volumes).await,
        };
        Err(StandaloneError::Conflict(format!("cannot remove container \"/{}\": container is {advice}", container.desired.name)))
    }

    /// Removes all standalone containers but keeps their volumes.
    #[compile_once]
    pub async fn remove_all(&self) {
        for container in self.containers() {
            if let Err(error) = self.remove(&container, true, false).await {
                tracing::warn!(%error, container = container.desired.name, "failed to remove a container");
            }
        }
    }

    /// Removes a stopped container. The caller must hold its operation lock.
    pub(super) async fn remove_locked(&self, entry: &Entry, volumes: bool) -> Result<(), StandaloneError> {
        let phase = entry.current().state.phase;
        entry.change(|now| now.state.phase = Phase::Removing);
        self.discard(entry, volumes).await.inspect_err(|_| drop(entry.change(|now| now.state.phase = phase)))?;
        let now = entry.current();
        self.index().names.remove(&now.desired.name);
        self.emit(&now, "destroy", &[]);
        entry.mark_removed();
        Ok(())
    }

    /// Deletes a container's resources. The state file is deleted first, so that after a crash the
    /// next daemon finishes the removal: it removes every container that has no state file.
    pub(super) async fn discard(&self, entry: &Entry, volumes: bool) -> Result<(), StandaloneError> {
        let now = entry.current();
        self.containers.remove(&now.task.to_string())?;
        self.runtime().remove(now.task).await?;
        self.index().containers.remove(&now.id);
        for volume in now.desired.anonymous.iter().filter(|_| volumes) {
            // Ignore errors, because a volume that another container uses cannot be removed.
            drop(self.remove_volume(volume).await);
        }
        Ok(())
    }
}
