//! Operations that only standalone containers need: restarting, sending signals, updating limits,
//! and accessing the files of a stopped container.

use std::fs;
use std::io;
use std::os::fd::OwnedFd;
use std::path::Path;

use cluster_async::compile_once;
use cluster_types::{ContainerPhase, Limits, ObservedContainer, TaskId};

use super::streams::Streams;
use super::{EmbeddedRuntime, attach, exec, failed, prepare, remove, start};
use crate::record::ContainerDir;
use crate::shim::message::ShimOperation;
use crate::{ContainerConfig, Execution, RuntimeError, overlay, signal};
use cluster_archive::CopyOperation;

impl EmbeddedRuntime {
    /// Prepares a container even if it was prepared before or has exited. Its files and log are
    /// kept.
    ///
    /// # Errors
    /// Fails if the container is running, or for the same reasons as [`crate::Runtime::prepare`].
    #[compile_once]
    pub async fn prepare_again(&self, config: &ContainerConfig) -> Result<(), RuntimeError> {
        let _one = self.shared.lock(config.task).await;
        let Ok(old) = self.shared.find(config.task) else { return prepare::prepare(&self.shared, config).await };
        if old.phase() == ContainerPhase::Running {
            return Err(RuntimeError::Rejected("the container is running".to_owned()));
        }
        remove::kill_and_wait(&self.shared, &old).await?;
        remove::detach(&self.shared, config.task).await?;
        let (mut record, hold) = prepare::acquire_resources(&self.shared, config).await?;
        // A container of an earlier version may depend on being unconfined, and a restart does not replace it.
        record.confinement.take_if(|_| old.record.confinement.is_none());
        if let Err(error) = clear_run_state(&old.directory).and_then(|()| prepare::write_directory(&self.shared, &record)) {
            remove::detach(&self.shared, config.task).await?;
            return Err(failed("write the container's directory")(error));
        }
        prepare::register(&self.shared, record, hold);
        Ok(())
    }

    /// Starts a prepared container with a client attached. No output is lost: the container blocks
    /// if the client reads too slowly. With `once`, the container's stdin is closed when the
    /// client's is.
    ///
    /// # Errors
    /// See [`crate::Runtime::start`].
    #[compile_once]
    pub async fn start_attached(&self, task: TaskId, once: bool) -> Result<Execution, RuntimeError> {
        let _one = self.shared.lock(task).await;
        let container = self.shared.find(task)?;
        let streams = Streams::pipes().map_err(failed("create pipes for the client"))?;
        start::launch(&self.shared, &container, ShimOperation::StartAttached { once }, &streams.theirs).await?;
        Ok(attach::execution(container, streams))
    }

    /// Waits until a container is not running and returns its status.
    #[compile_once]
    pub async fn wait_for_exit(&self, task: TaskId) -> ObservedContainer {
        let Ok(container) = self.shared.find(task) else { return ObservedContainer::default() };
        if container.phase() == ContainerPhase::Running {
            container.wait_for_exit().await;
        }
        container.observed()
    }

    /// Sends a signal to a container's PID 1.
    ///
    /// # Errors
    /// Fails if the container is not running.
    pub fn signal(&self, task: TaskId, number: i32) -> Result<(), RuntimeError> {
        exec::running(&self.shared, task)?.init.signal(number);
        Ok(())
    }

    /// Makes the next exit of a container count as a failure, whatever its exit code.
    ///
    /// # Errors
    /// Returns [`RuntimeError::Missing`] if there is no such container.
    pub fn fail_at_exit(&self, task: TaskId, reason: &str) -> Result<(), RuntimeError> {
        self.shared.find(task).map(|container| container.set_exit_error(cluster_types::Cause::Exit, reason))
    }

    /// Parses a signal name or number.
    #[must_use]
    pub fn signal_number(name: &str) -> Option<i32> {
        signal::number(name)
    }

    /// Returns the host PIDs of a container's processes.
    ///
    /// # Errors
    /// Returns [`RuntimeError::Missing`] if there is no such container.
    pub fn processes(&self, task: TaskId) -> Result<Vec<i32>, RuntimeError> {
        Ok(self.shared.layout.processes(&self.shared.find(task)?.record.cgroup))
    }

    /// Updates the resource limits of a running container.
    ///
    /// # Errors
    /// Fails if the kernel rejects a limit, for example because the container already uses more.
    pub fn update_limits(&self, task: TaskId, limits: &Limits, more: &crate::StandaloneOptions) -> Result<(), RuntimeError> {
        let group = &self.shared.find(task)?.record.cgroup;
        self.shared.layout.update_limits(group, limits, more).map_err(failed("change the container's limits"))
    }

    /// Copies files into or out of a stopped container. The caller must ensure that it is not
    /// started during the copy.
    ///
    /// # Errors
    /// Fails if the shim is unreachable.
    pub fn copy_offline(&self, task: TaskId, copy: CopyOperation) -> Result<Execution, RuntimeError> {
        exec::submit(&self.shared, task, ShimOperation::Visit(copy), Streams::pipes())
    }

    /// Opens a read-only view of a container's root file system, without its mounts.
    ///
    /// # Errors
    /// Fails if the overlay cannot be mounted.
    pub fn files(&self, task: TaskId) -> Result<OwnedFd, RuntimeError> {
        let container = self.shared.find(task)?;
        let written = Some(container.directory.upper()).filter(|upper| upper.exists());
        let layers: Vec<_> = container.record.layers.iter().cloned().chain(written).collect();
        overlay::readable(&layers).map_err(failed("read the container's files"))
    }

    /// Returns the IDs of all standalone containers.
    #[must_use]
    pub fn standalone_containers(&self) -> Vec<TaskId> {
        self.shared.map().iter().filter(|(_, container)| container.is_standalone()).map(|(task, _)| *task).collect()
    }

    /// Returns the names of the containers of a stack's tasks that run or are about to.
    #[must_use]
    pub fn containers_of_stack(&self, stack: &str) -> Vec<String> {
        let all = self.shared.map();
        let active = all.values().filter(|container| !container.is_standalone() && container.phase() != ContainerPhase::Exited);
        let configs = active.map(|container| &container.record.config);
        configs.filter(|config| cluster_types::stack_of(&config.spec.container.labels) == Some(stack)).map(|it| it.name.clone()).collect()
    }

    /// Returns the names of the running standalone containers whose spec is wanted.
    #[must_use]
    pub fn running_standalone(&self, is_wanted: impl Fn(&cluster_types::ContainerSpec) -> bool) -> Vec<String> {
        let all = self.shared.map();
        let running = all.values().filter(|container| container.is_standalone() && container.phase() == ContainerPhase::Running);
        let configs = running.map(|container| &container.record.config);
        configs.filter(|config| is_wanted(&config.spec.container)).map(|it| it.name.clone()).collect()
    }

    /// Returns the directory that has one subdirectory per volume.
    #[must_use]
    pub fn volumes_dir(&self) -> &Path {
        &self.shared.config.volumes_dir
    }
}

/// Removes the state and exit files. The state file is removed first, because after a crash a state
/// file without an exit file would mean that the container is running.
fn clear_run_state(directory: &ContainerDir) -> io::Result<()> {
    [directory.state(), directory.exit()].into_iter().try_for_each(|file| match fs::remove_file(file) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        Ok(()) | Err(_) => Ok(()),
    })
}
