//! Detects container exits by waiting for the container monitor to exit and then reading its exit
//! file.

use std::io;
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use super::container::Container;
use super::{Shared, hooks, listening, release, uploads};
use crate::async_fd;
use crate::log::send::{ContainerMetadata, LogForwarder, attributes};
use crate::process_id::ProcessId;
use crate::record::{self, ExitRecord, StartRecord};
use crate::shim::message::{Reply, Request, ShimOperation};
use crate::shim::{UNKNOWN_EXIT_CODE, UNKNOWN_EXIT_REASON};

/// Starts forwarding the container's output if its log driver requires it.
pub(super) fn start_log_forwarding(container: &Container) {
    let (record, directory) = (&container.record, &container.directory);
    let logging = &record.config.spec.container.logging;
    if !logging.driver.forwards() {
        return;
    }
    let source = ContainerMetadata {
        name: record.config.name.clone(),
        id: record.config.task.to_string(),
        image: record.config.spec.container.image.clone(),
        image_id: record.image_id.clone(),
        host: rustix::system::uname().nodename().to_string_lossy().into_owned(),
        attributes: attributes::of(logging, &record.config.spec.container, &record.image.env),
    };
    let sending = LogForwarder { dir: directory.0.clone(), end_mark: directory.exit(), logging: logging.clone(), source };
    cluster_async::spawn(sending.run());
}

/// Logs, once, the cgroup settings that the monitor could not apply.
fn warn_about_skipped_settings(container: &Container) {
    let file = container.directory.0.join(crate::cgroup::SKIPPED_SETTINGS_FILE);
    if let Ok(settings) = std::fs::read_to_string(&file) {
        tracing::warn!(name = container.record.config.name, settings, "ignoring cgroup settings that this host does not support");
        let _ = std::fs::remove_file(file);
    }
}

/// Spawns a task that watches a running container until it exits.
pub(super) fn spawn(shared: &Arc<Shared>, container: &Arc<Container>) {
    start_log_forwarding(container);
    warn_about_skipped_settings(container);
    listening::watch(shared, container);
    listening::count_ports(shared, container);
    super::sleep::watch(shared, container);
    uploads::watch_copies(shared, container);
    hooks::post_start(shared, container);
    // Hold a weak reference: the runtime may be dropped while containers keep running.
    let (shared, container) = (Arc::downgrade(shared), container.clone());
    cluster_async::spawn(async move {
        while let Some(started) = container.started() {
            if let Err(error) = wait_for_process_exit(started.monitor).await {
                tracing::warn!(%error, task = %container.record.config.task, "cannot watch the container monitor");
            }
            let Some(shared) = shared.upgrade() else { return };
            let exit = match record::load::<ExitRecord>(&container.directory.exit()) {
                Ok(Some(exit)) => exit,
                Ok(None) | Err(_) if started.init.is_alive() => match adopt(&shared, &container).await {
                    Some(again) => {
                        container.set_running(&again);
                        continue;
                    }
                    None => record_unknown_exit(&shared, &container, &started),
                },
                Ok(None) | Err(_) => record_unknown_exit(&shared, &container, &started),
            };
            release::exited(&shared, &container, &exit).await;
            shared.notify(container.record.config.task);
            return;
        }
    });
}

/// Waits until a process has exited.
pub(super) async fn wait_for_process_exit(process: ProcessId) -> io::Result<()> {
    let Some(fd) = process.open() else { return Ok(()) };
    let _ended = async_fd::readable(fd)?.readable().await?;
    Ok(())
}

/// Starts a new monitor for a container whose monitor was killed.
async fn adopt(shared: &Shared, container: &Container) -> Option<StartRecord> {
    let request = Request { verb: ShimOperation::Adopt, dir: container.directory.0.clone() };
    tracing::warn!(task = %container.record.config.task, "the container monitor has exited; starting a new one");
    match shared.spawner.call(&request, &[]).await {
        Ok(Some(Reply::Started(started))) => Some(started),
        Ok(_) | Err(_) => None,
    }
}

/// Records an exit whose status is unknown. Remaining processes are killed, so that nothing runs
/// unmonitored.
fn record_unknown_exit(shared: &Shared, container: &Container, started: &StartRecord) -> ExitRecord {
    super::stop::kill(container, started);
    shared.layout.kill(&container.record.cgroup);
    let oom = shared.layout.oom_kills(&container.record.cgroup) > 0;
    let exit = ExitRecord { code: UNKNOWN_EXIT_CODE, oom, at: now_ms(), error: Some(UNKNOWN_EXIT_REASON.to_owned()) };
    if let Err(error) = record::save(&container.directory.exit(), &exit, true) {
        tracing::warn!(%error, task = %container.record.config.task, "failed to record the container's exit");
    }
    exit
}

/// Returns the milliseconds since the Unix epoch.
pub(super) fn now_ms() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}
