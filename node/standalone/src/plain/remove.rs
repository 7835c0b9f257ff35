//! Removes containers, including their files, logs and names.

use cluster_runtime::Runtime as _;

use super::Plain;
use super::entry::Entry;
use crate::{Container, Phase, PlainError};

impl Plain {
    /// Removes a container. `force` kills it if it is running, and `volumes` also removes its
    /// anonymous volumes. A task's container is only killed, because the agent removes it.
    ///
    /// # Errors
    /// Fails if the container is running without `force`, or on an I/O error.
    pub async fn remove(&self, container: &Container, force: bool, volumes: bool) -> Result<(), PlainError> {
        if force && container.is_task && container.state.phase.is_up() {
            return self.end(container).await;
        }
        let entry = self.entry(container)?;
        if force {
            self.end(container).await?;
        }
        // The exit may have removed the container automatically.
        let Ok(_turn) = entry.turn().await else { return Ok(()) };
        let advice = match entry.now().state.phase {
            Phase::Paused => "paused and must be unpaused first",
            Phase::Running => "running: stop the container before removing or force remove",
            Phase::Restarting => "restarting: stop the container before removing or force remove",
            Phase::Created | Phase::Exited | Phase::Removing | Phase::Removed => return self.take_away(&entry, volumes).await,
        };
        Err(PlainError::Conflict(format!("cannot remove container \"/{}\": container is {advice}", container.wish.name)))
    }

    /// Removes all standalone containers but keeps their volumes.
    pub async fn clear(&self) {
        for container in self.containers() {
            if let Err(error) = self.remove(&container, true, false).await {
                tracing::warn!(%error, container = container.wish.name, "failed to remove a container");
            }
        }
    }

    /// Removes a stopped container. The caller must hold its operation lock.
    pub(super) async fn take_away(&self, entry: &Entry, volumes: bool) -> Result<(), PlainError> {
        let phase = entry.now().state.phase;
        entry.change(|now| now.state.phase = Phase::Removing);
        self.discard(entry, volumes).await.inspect_err(|_| drop(entry.change(|now| now.state.phase = phase)))?;
        let now = entry.now();
        self.book().names.remove(&now.wish.name);
        self.tell(&now, "destroy", &[]);
        entry.end();
        Ok(())
    }

    /// Deletes a container's resources. Its state file goes first, because after a crash the next
    /// daemon removes containers that have none.
    pub(super) async fn discard(&self, entry: &Entry, volumes: bool) -> Result<(), PlainError> {
        let now = entry.now();
        self.containers.forget(&now.task.to_string())?;
        self.runtime().remove(now.task).await?;
        self.book().containers.remove(&now.id);
        for volume in now.wish.anonymous.iter().filter(|_| volumes) {
            // This fails if another container uses the volume.
            drop(self.remove_volume(volume).await);
        }
        Ok(())
    }
}
