//! A transient systemd unit that stops the containers at host shutdown when the daemon cannot,
//! because the daemon is stopped, is failing to start, or is waiting for its unlock key.
//!
//! The unit has no process. Its stop command runs after `cluster.service` has stopped, and before
//! the network and the containers' scope are stopped.

use std::path::Path;
use std::process::Stdio;
use std::{fs, io};

use cluster_async::compile_once;
use tokio::process::Command;

use crate::containers;
use cluster_host::config::DaemonConfig;
use cluster_host::error::DaemonError;
use cluster_host::{files, machine};

/// The unit's name.
pub const UNIT: &str = "cluster-shutdown.service";
/// A marker file that the daemon creates after it has stopped the containers itself.
const STOPPED_MARKER: &str = "/run/cluster/containers-stopped";

const PROPERTIES: [&str; 5] = [
    "Type=oneshot",
    "RemainAfterExit=yes",
    "Before=cluster.service",
    "After=network-online.target remote-fs.target",
    // No timeout is needed, because the containers' grace periods already limit the wait.
    "TimeoutStopSec=infinity",
];

/// Starts the shutdown unit in the background if this daemon runs as `cluster.service`.
pub(crate) fn install(data_dir: &Path) {
    // Remove any stale marker. Errors are ignored, because the file normally does not exist.
    let _ = fs::remove_file(STOPPED_MARKER);
    if !machine::is_in_service("self") {
        return;
    }
    let data_dir = data_dir.to_owned();
    cluster_async::spawn(async move {
        if let Err(error) = start(&data_dir).await {
            tracing::warn!(%error, "could not start {UNIT}; containers get no stop signal if the host shuts down while the daemon is stopped");
        }
    });
}

async fn start(data_dir: &Path) -> io::Result<()> {
    // Try to start the existing unit first, because an earlier daemon may have created it.
    if run(Command::new("systemctl").args(["start", UNIT])).await.is_ok() {
        return Ok(());
    }
    let stop = format!("ExecStop={} stop-containers {}", quote(&machine::executable("self")?), quote(data_dir));
    let mut command = Command::new("systemd-run");
    command.args(["--quiet", "--collect", "--description=Stop cluster's containers at shutdown", "--unit", UNIT]);
    command.args(PROPERTIES.into_iter().chain([stop.as_str()]).map(|property| format!("--property={property}")));
    run(command.arg("/bin/true")).await
}

async fn run(command: &mut Command) -> io::Result<()> {
    let output = command.env_remove("NOTIFY_SOCKET").stdin(Stdio::null()).output().await?;
    if output.status.success() { Ok(()) } else { Err(io::Error::other(String::from_utf8_lossy(&output.stderr).trim())) }
}

/// Quotes a path as one word of a systemd command line.
fn quote(path: &Path) -> String {
    format!("\"{}\"", path.to_string_lossy().replace('\\', "\\\\").replace('"', "\\\"").replace('$', "$$"))
}

/// Records that the daemon has stopped the containers. The shutdown unit then skips opening the
/// runtime, which would restart containers according to their restart policies.
pub(crate) fn mark_stopped() {
    if let Err(error) = fs::write(STOPPED_MARKER, "") {
        tracing::debug!(%error, "could not write {STOPPED_MARKER}");
    }
}

/// The unit's stop command. It does nothing unless the host is shutting down.
///
/// # Errors
/// A daemon is still running, or the runtime cannot be opened.
#[compile_once]
pub async fn stop_containers(config: &DaemonConfig) -> Result<(), DaemonError> {
    if Path::new(STOPPED_MARKER).exists() || !config.data_dir.exists() || !machine::is_shutting_down().await {
        return Ok(());
    }
    let _lock = files::lock(config)?;
    containers::open(config).await?.runtime.stop_for_shutdown().await;
    Ok(())
}
