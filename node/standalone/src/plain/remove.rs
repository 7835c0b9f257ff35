//! Takes a container away, with its files, its log and its name.

use cluster_runtime::Runtime as _;

use super::Plain;
use super::entry::Entry;
use crate::{Container, Phase, PlainError};

impl Plain {
    /// Removes it; with `force` also one that runs, with `volumes` also those that were made for it. That of a task is only killed: its agent removes it.
    ///
    /// # Errors
    /// When it runs, or the disk fails.
    pub async fn remove(&self, container: &Container, force: bool, volumes: bool) -> Result<(), PlainError> {
        if force && container.is_task && container.state.phase.is_up() {
            return self.end(container).await;
        }
        let entry = self.entry(container)?;
        if force {
            self.end(container).await?;
        }
        // Its end may have removed it.
        let Ok(_turn) = entry.turn().await else { return Ok(()) };
        let advice = match entry.now().state.phase {
            Phase::Paused => "paused and must be unpaused first",
            Phase::Running => "running: stop the container before removing or force remove",
            Phase::Restarting => "restarting: stop the container before removing or force remove",
            Phase::Created | Phase::Exited | Phase::Removing | Phase::Removed => return self.take_away(&entry, volumes).await,
        };
        Err(PlainError::Conflict(format!("cannot remove container \"/{}\": container is {advice}", container.wish.name)))
    }

    /// Removes all of them. Their volumes stay.
    pub async fn clear(&self) {
        for container in self.containers() {
            if let Err(error) = self.remove(&container, true, false).await {
                tracing::warn!(%error, container = container.wish.name, "it could not be removed");
            }
        }
    }

    /// Removes one that does not run, in somebody's turn.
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

    /// Its file goes first: the next daemon removes what the runtime has without one.
    pub(super) async fn discard(&self, entry: &Entry, volumes: bool) -> Result<(), PlainError> {
        let now = entry.now();
        self.containers.forget(&now.task.to_string())?;
        self.runtime().remove(now.task).await?;
        self.book().containers.remove(&now.id);
        for volume in now.wish.anonymous.iter().filter(|_| volumes) {
            // Another container may have taken it over.
            drop(self.remove_volume(volume).await);
        }
        Ok(())
    }
}
