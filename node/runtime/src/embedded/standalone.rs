//! The verbs that no task needs, for containers that people run by hand: another start, signals, new limits, and their files while they do not run.

use std::fs;
use std::io;
use std::os::fd::OwnedFd;
use std::path::Path;

use cluster_types::{ContainerPhase, Limits, Observed, TaskId};

use super::streams::Streams;
use super::{EmbeddedRuntime, attach, exec, failed, prepare, remove, start};
use crate::record::Folder;
use crate::shim::message::Verb;
use crate::{ContainerConfig, Execution, RuntimeError, overlay, signal};
use cluster_archive::Copy;

impl EmbeddedRuntime {
    /// Prepares a container, also one that was prepared before or has ended: that keeps its files and its log.
    ///
    /// # Errors
    /// When it runs, or as [`crate::Runtime::prepare`].
    pub async fn renew(&self, config: &ContainerConfig) -> Result<(), RuntimeError> {
        let _one = self.shared.lock(config.task).await;
        let Ok(old) = self.shared.find(config.task) else { return prepare::prepare(&self.shared, config).await };
        if old.phase() == ContainerPhase::Running {
            return Err(RuntimeError::Rejected("the container runs".to_owned()));
        }
        remove::end(&self.shared, &old).await?;
        remove::detach(&self.shared, config.task).await?;
        let (record, hold) = prepare::gather(&self.shared, config).await?;
        if let Err(error) = forget_run(&old.folder).and_then(|()| prepare::write_folder(&self.shared, &record)) {
            remove::detach(&self.shared, config.task).await?;
            return Err(failed("write the container's folder")(error));
        }
        prepare::enter(&self.shared, record, hold);
        Ok(())
    }

    /// Starts a prepared container for a caller who misses nothing of its output: it waits for him. With `once` its input ends with his.
    ///
    /// # Errors
    /// As [`crate::Runtime::start`].
    pub async fn start_attached(&self, task: TaskId, once: bool) -> Result<Execution, RuntimeError> {
        let _one = self.shared.lock(task).await;
        let container = self.shared.find(task)?;
        let streams = Streams::pipes().map_err(failed("connect the caller"))?;
        start::launch(&self.shared, &container, Verb::StartAttached { once }, &streams.theirs).await?;
        Ok(attach::execution(container, streams))
    }

    /// Waits until a container does not run, and says how it is then.
    pub async fn ended(&self, task: TaskId) -> Observed {
        let Ok(container) = self.shared.find(task) else { return Observed::default() };
        if container.phase() == ContainerPhase::Running {
            container.ended().await;
        }
        container.observed()
    }

    /// Sends a container's first process a signal.
    ///
    /// # Errors
    /// When it does not run.
    pub fn signal(&self, task: TaskId, number: i32) -> Result<(), RuntimeError> {
        exec::running(&self.shared, task)?.init.signal(number);
        Ok(())
    }

    /// The number of a signal as users write it.
    #[must_use]
    pub fn signal_number(name: &str) -> Option<i32> {
        signal::number(name)
    }

    /// The processes of a container, as the host numbers them.
    ///
    /// # Errors
    /// [`RuntimeError::Missing`].
    pub fn processes(&self, task: TaskId) -> Result<Vec<i32>, RuntimeError> {
        Ok(self.shared.layout.processes(&self.shared.find(task)?.record.cgroup))
    }

    /// Holds a running container to other limits.
    ///
    /// # Errors
    /// When the kernel refuses one: the container may use more than that already.
    pub fn limit(&self, task: TaskId, limits: &Limits, more: &crate::Standalone) -> Result<(), RuntimeError> {
        let group = &self.shared.find(task)?.record.cgroup;
        self.shared.layout.limit(group, limits, more).map_err(failed("change the container's limits"))
    }

    /// Copies files into or out of a container that does not run. Nobody may start it meanwhile.
    ///
    /// # Errors
    /// When the shim cannot be reached.
    pub fn visit(&self, task: TaskId, copy: Copy) -> Result<Execution, RuntimeError> {
        exec::put(&self.shared, task, Verb::Visit(copy), Streams::pipes())
    }

    /// The files of a container without its mounts, to be read.
    ///
    /// # Errors
    /// When the kernel cannot stack them.
    pub fn files(&self, task: TaskId) -> Result<OwnedFd, RuntimeError> {
        let container = self.shared.find(task)?;
        let written = Some(container.folder.upper()).filter(|upper| upper.exists());
        let layers: Vec<_> = container.record.layers.iter().cloned().chain(written).collect();
        overlay::readable(&layers).map_err(failed("read the container's files"))
    }

    /// All containers that belong to no task.
    #[must_use]
    pub fn standalones(&self) -> Vec<TaskId> {
        self.shared.map().iter().filter(|(_, container)| container.is_standalone()).map(|(task, _)| *task).collect()
    }

    /// The folder with a folder for each volume.
    #[must_use]
    pub fn volumes_dir(&self) -> &Path {
        &self.shared.config.volumes_dir
    }
}

/// The start goes first: one that is left without its end would count as running.
fn forget_run(folder: &Folder) -> io::Result<()> {
    [folder.state(), folder.exit()].into_iter().try_for_each(|file| match fs::remove_file(file) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        Ok(()) | Err(_) => Ok(()),
    })
}
