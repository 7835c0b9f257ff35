//! What the runtime does for the volumes that have a standby: it starts their containers only with a permit, and ends
//! them when the node gives the volumes up.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use cluster_async::compile_once;
use cluster_types::{Cause, ContainerPhase};
use futures::future::join_all;
use tokio::time::{Instant, sleep, timeout};

use super::super::container::Container;
use super::super::{EmbeddedRuntime, stop};
use crate::RuntimeError;
use crate::fence::{Fence, PoolPath};
use crate::record::Record;

/// How long a start waits for a permit, as it must after a reboot.
const PERMIT_TIMEOUT: Duration = Duration::from_secs(15);
const POLL_INTERVAL: Duration = Duration::from_millis(20);
const KILL_TIMEOUT: Duration = Duration::from_secs(10);

/// Waits until a container may start on its volumes.
pub(crate) async fn await_permit(record: &Record) -> Result<(), String> {
    let (fence, deadline) = (Fence::of(record), Instant::now() + PERMIT_TIMEOUT);
    while !fence.allows_start() {
        if Instant::now() >= deadline || Fence::of(record) != fence {
            return Err("one of its volumes has a standby, and this node has no lease on it; see `cluster status`".to_owned());
        }
        sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

/// Checks that a volume's name leads to the data that is replicated.
pub(crate) fn check_replicated(volumes: &Path, name: &str) -> Result<(), RuntimeError> {
    if PoolPath::of_link(&volumes.join(super::validate_name(name)?)).is_some_and(|place| place.is_live()) {
        return Ok(());
    }
    Err(RuntimeError::Failed(format!("volume {name} has a standby, and this node has only an outdated copy; see `cluster status`")))
}

impl EmbeddedRuntime {
    /// Returns the prepared and running containers that mount any of these volumes, each with whether it is standalone.
    #[must_use]
    pub fn volume_users(&self, volumes: &[String]) -> Vec<(String, bool)> {
        self.users(volumes).iter().map(|container| (container.record.config.name.clone(), container.is_standalone())).collect()
    }

    /// Returns a container that keeps a volume whose tasks have all ended from getting another directory. Such a task can
    /// leave a prepared container behind, which never starts.
    #[must_use]
    pub fn remaining_volume_user(&self, volume: &str) -> Option<String> {
        let user = self.users(&[volume.to_owned()]).into_iter().find(|it| it.is_standalone() || it.phase() == ContainerPhase::Running);
        user.map(|container| container.record.config.name.clone())
    }

    fn users(&self, volumes: &[String]) -> Vec<Arc<Container>> {
        let uses = |container: &&Arc<Container>| {
            matches!(container.phase(), ContainerPhase::Prepared | ContainerPhase::Running)
                && container.record.config.spec.container.volumes().any(|volume| volumes.contains(&volume.name))
        };
        self.shared.map().values().filter(uses).cloned().collect()
    }

    /// Ends the containers that run on these volumes, and returns whether all have exited. Those that are not frozen get
    /// `grace` to stop by themselves.
    #[compile_once]
    pub async fn evict_from_volumes(&self, volumes: &[String], grace: Duration) -> bool {
        let evict = async |container: Arc<Container>| {
            let task = container.record.config.task;
            // A start may be in progress.
            drop(self.shared.lock(task).await);
            let Some(started) = container.started().filter(|_| container.phase() == ContainerPhase::Running) else { return true };
            // A task that exits with 0 would otherwise count as completed, and would not start again.
            container.set_exit_error(Cause::Fenced, "stopped because this node no longer replicates its volume");
            if Fence::of(&container.record).allows_writes() && stop::stop(&self.shared, task).is_ok() {
                let _ = timeout(grace, container.wait_for_exit()).await;
            }
            stop::kill(&container, &started);
            timeout(KILL_TIMEOUT, container.wait_for_exit()).await.is_ok()
        };
        join_all(self.users(volumes).into_iter().map(evict)).await.into_iter().all(|has_exited| has_exited)
    }

    /// Keeps the leader's requests from listing, renaming or removing a volume while its link is being replaced.
    pub async fn lock_volume_entries(&self) -> tokio::sync::MutexGuard<'_, ()> {
        self.shared.volume_entries.lock().await
    }

    /// Deletes an entry of the directory of volumes in the background, with the data that it links to.
    ///
    /// # Errors
    /// It exists and cannot be renamed.
    pub fn discard_volume_directory(&self, name: &str, entry: PathBuf) -> io::Result<()> {
        super::discard(&self.shared.config.volumes_dir, name, [entry])
    }
}
