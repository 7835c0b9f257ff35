//! Starts a prepared container by sending a request to the shim.

use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::time::Duration;

use cluster_network::namespace;
use cluster_types::{Cause, ContainerPhase, Payload, TaskId};
use rustix::fs::{FlockOperation, flock};
use tokio::time::timeout;

use super::container::Container;
use super::{Shared, failed, inherit, release, secrets, twins, uploads, volume_plugins, volumes, watch};
use crate::record::{self, ContainerDir, ExitRecord, StartRecord};
use crate::shim::message::{Reply, Request, ShimOperation};
use crate::shim::versioned_files;
use crate::{Cut, OutputMask, RuntimeError};

/// Starts a container. Does nothing if it is running or has exited.
pub(super) async fn start(shared: &Arc<Shared>, task: TaskId, values: &[Payload]) -> Result<(), RuntimeError> {
    let container = shared.find(task)?;
    match container.phase() {
        ContainerPhase::Prepared => {}
        ContainerPhase::Absent | ContainerPhase::Running | ContainerPhase::Exited => return Ok(()),
    }
    container.set_output_mask(secrets::at_start(&container.record, values));
    inherit::volumes(shared, &container).await?;
    if let Err(reason) = prepare_volumes(&container, values).await {
        record_start_failure(shared, &container, Cause::Other, &reason).await;
        return Err(RuntimeError::Failed(reason));
    }
    let (contents, sizes) = versioned_files::pack(values).map_err(failed("pass the secrets and configs to the container"))?;
    launch(shared, &container, ShimOperation::Start(sizes), &contents).await
}

/// Creates a container's new volumes with the data that they would get at its start. The launcher adds
/// the image's files to those that are still empty.
pub(super) async fn create_volumes(shared: &Arc<Shared>, task: TaskId, names: &[String], values: &[Payload]) -> Result<(), RuntimeError> {
    let container = shared.find(task)?;
    inherit::volumes(shared, &container).await?;
    uploads::merge_all(&container, values).await.map_err(RuntimeError::Failed)?;
    let (directory, names) = (shared.config.volumes_dir.clone(), names.to_vec());
    let created = cluster_async::spawn_blocking(move || volumes::create(&directory, &names)).await;
    created.unwrap_or_else(|error| Err(error.into())).map_err(failed("create a volume"))
}

async fn prepare_volumes(container: &Arc<Container>, values: &[Payload]) -> Result<(), String> {
    uploads::merge_all(container, values).await?;
    volume_plugins::mount_all(container).await
}

/// Sends the start request for a prepared container to the shim and handles the reply.
pub(super) async fn launch(
    shared: &Arc<Shared>,
    container: &Arc<Container>,
    verb: ShimOperation,
    given: &[OwnedFd],
) -> Result<(), RuntimeError> {
    let launching = shared.launches.read().await;
    if shared.is_shutting_down.load(std::sync::atomic::Ordering::SeqCst) {
        drop(launching);
        // The host is shutting down, so block forever. Returning an error would be recorded as a
        // failed start, and could keep the container from starting after the reboot.
        return std::future::pending().await;
    }
    if container.record.config.spec.sidecar_of().is_some() && !container.record.netns.as_deref().is_some_and(namespace::is_alive) {
        let reason = "cannot share the network of another container: that container has exited".to_owned();
        record_start_failure(shared, container, Cause::Other, &reason).await;
        return Err(RuntimeError::Failed(reason));
    }
    if let Err(reason) = twins::check(shared, &container.record.config) {
        record_start_failure(shared, container, Cause::Other, &reason).await;
        return Err(RuntimeError::Failed(reason));
    }
    if let Err(reason) = volumes::await_permit(&container.record).await {
        record_start_failure(shared, container, Cause::Fenced, &reason).await;
        return Err(RuntimeError::Caused(Cause::Fenced, Box::new(RuntimeError::Failed(reason))));
    }
    if crate::cgroup::scope::contains(&container.record.cgroup) {
        shared.spawner.join_scope().await.map_err(failed("start the systemd scope for containers"))?;
    }
    let request = Request { verb, dir: container.directory.0.clone() };
    let reply = shared.spawner.call(&request, given).await.map_err(failed("contact the shim"))?;
    if let Some(Reply::Started(started)) = &reply {
        container.set_running(started);
        watch::spawn(shared, container);
        shared.notify(container.record.config.task);
        return Ok(());
    }
    let (cause, error) = start_error(reply, &container.output_mask()).split_cause();
    record_start_failure(shared, container, cause.clone(), &error.to_string()).await;
    Err(RuntimeError::Caused(cause, Box::new(error)))
}

fn start_error(reply: Option<Reply>, mask: &OutputMask) -> RuntimeError {
    match reply {
        Some(Reply::Rejected(reason)) => RuntimeError::Rejected(mask.apply(&reason, Cut::Nowhere)),
        Some(Reply::Failed(reason)) => RuntimeError::Failed(mask.apply(&reason, Cut::Nowhere)),
        Some(Reply::Caused(cause, reply)) => RuntimeError::Caused(cause, Box::new(start_error(Some(*reply), mask))),
        Some(Reply::Started(_) | Reply::Probed(_) | Reply::Executed(_)) | None => {
            RuntimeError::Failed("the shim exited before the container was started".to_owned())
        }
    }
}

/// How long to wait for a start that is still in progress although its caller, such as a previous
/// agent, is gone.
const PENDING_START_TIMEOUT: Duration = Duration::from_secs(10);

/// Waits until no start is in progress in a container's directory. The monitor holds a lock there
/// during the start.
pub(super) async fn wait_for_pending_start(directory: &ContainerDir) {
    let Ok(file) = std::fs::File::open(directory.lock()) else { return };
    let locked = cluster_async::spawn_blocking(move || flock(&file, FlockOperation::LockShared));
    if timeout(PENDING_START_TIMEOUT, locked).await.is_err() {
        tracing::warn!(directory = %directory.0.display(), "timed out waiting for a container to finish starting");
    }
}

/// Records a failed start as an exit. If PID 1 was already created, it exits by itself and the
/// monitor records its exit code.
async fn record_start_failure(shared: &Arc<Shared>, container: &Arc<Container>, cause: Cause, reason: &str) {
    container.set_exit_error(cause, reason);
    container.set_never_started();
    match record::load::<StartRecord>(&container.directory.state()) {
        Ok(Some(started)) => {
            container.set_running(&started);
            watch::spawn(shared, container);
        }
        Ok(None) | Err(_) => {
            let exit =
                ExitRecord { code: crate::shim::START_FAILED_EXIT_CODE, oom: false, at: watch::now_ms(), error: Some(reason.to_owned()) };
            if let Err(error) = record::save(&container.directory.exit(), &exit, true) {
                tracing::warn!(%error, task = %container.record.config.task, "failed to record a failed start");
            }
            release::exited(shared, container, &exit).await;
        }
    }
    shared.notify(container.record.config.task);
}
