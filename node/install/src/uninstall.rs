//! Uninstalls `cluster` from this host, keeping only volumes. The host leaves its cluster; then the
//! daemon, its kernel resources and its files are removed.

use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use cluster_api::pb;
use cluster_api::status::code;
use cluster_async::compile_once;
use cluster_client::{Client, Exit, Failure, NodeView, call_with_timeout, leave, request_id};
use cluster_host::socket::GROUP;
use nix::unistd::Group;
use tokio::time::sleep;

use crate::{Reporter, service};
use cluster_client::setup::{BINARY_PATH, HostState, ReportLine, STAGED_BINARY_PATH, StepStatus};

/// The subdirectories of the data directory that are kept, because they can have the only copy of some data.
const KEPT_DIRS: [&str; 2] = ["volumes", "backups"];
/// This file exists if the binary was installed from the Debian package.
const DPKG_FILE_LIST: &str = "/var/lib/dpkg/info/cluster.list";
/// How long a manager may take to become a worker.
const DEMOTION_TIMEOUT: Duration = Duration::from_secs(60);

/// Uninstalls this host.
pub async fn remove(force: bool, tell: Reporter<'_>) -> Result<(), Failure> {
    let config = service::config()?;
    leave(force, tell).await?;
    halt().await?;
    if config.data_dir.exists() {
        tell(ReportLine::new(StepStatus::Ok, "kernel", "removed all containers, interfaces, rules and cgroups"));
    }
    if Path::new(service::UNIT_PATH).exists() {
        service::run("systemctl", &["disable", "--quiet", "cluster"]).await?;
    }
    if Path::new(DPKG_FILE_LIST).exists() {
        service::run("dpkg", &["--purge", "cluster"]).await?;
    } else if service::run("rpm", &["--query", "--quiet", "cluster"]).await.is_ok() {
        service::run("rpm", &["--erase", "cluster"]).await?;
    }
    let kept = clear_dir_except(&config.data_dir, &KEPT_DIRS)?;
    for path in [
        service::UNIT_PATH,
        service::LOG_PATH,
        "/etc/cluster",
        "/run/cluster",
        STAGED_BINARY_PATH,
        BINARY_PATH,
        "/usr/bin/cluster.old",
        "/usr/bin/cluster.new",
    ] {
        remove_path(Path::new(path))?;
    }
    cluster_host::needrestart::remove()?;
    if service::has_systemd() {
        service::run("systemctl", &["daemon-reload"]).await?;
    }
    // Keep the group if an administrator has added users to it.
    if Group::from_name(GROUP).is_ok_and(|group| group.is_some_and(|group| group.mem.is_empty()))
        && let Err(failure) = service::run("groupdel", &[GROUP]).await
    {
        tell(ReportLine::new(StepStatus::Warn, "group", format!("cannot remove the group {GROUP}: {}", failure.what)));
    }
    let kept: String = kept.iter().map(|name| format!("; {name} were kept in {}", config.data_dir.join(name).display())).collect();
    tell(ReportLine::new(StepStatus::Ok, "files", format!("removed{kept}")));
    Ok(())
}

/// Returns this host's node ID, and those of all managers if it is one.
pub async fn describe() -> Result<HostState, Failure> {
    if service::daemon_pid().await.is_none() {
        return Ok(HostState::default());
    }
    let client = service::client().await?;
    let status = call_with_timeout(client.local()?.status(pb::StatusRequest {})).await?;
    let nodes = if status.role == i32::from(pb::Role::ManagerNode) { client.allow_stale().all::<NodeView>().await? } else { Vec::new() };
    let managers = nodes.iter().filter(|view| view.node.is_manager()).map(|view| view.node.id.to_string()).collect();
    Ok(HostState { node: status.node_id, managers, ..HostState::default() })
}

/// Stops the daemon and removes its containers, interfaces, rules and cgroups. Its files are kept.
#[compile_once]
pub async fn halt() -> Result<(), Failure> {
    service::stop().await?;
    if service::has_systemd() {
        // Ignore errors, because the transient unit does not exist if the daemon has not run since
        // boot.
        let _ = service::run("systemctl", &["stop", cluster_daemon::shutdown_unit::UNIT]).await;
    }
    let config = service::config()?;
    if !config.data_dir.exists() {
        return Ok(());
    }
    cluster_daemon::clean_up_host(&config).await.map_err(|error| Failure::new("E0206", error.to_string()))
}

/// Leaves the cluster. The managers must agree, unless `force` is set.
async fn leave(force: bool, tell: Reporter<'_>) -> Result<(), Failure> {
    if service::daemon_pid().await.is_none() {
        return check_leave_without_daemon(force);
    }
    let client = service::client().await?;
    let status = match call_with_timeout(client.local()?.status(pb::StatusRequest {})).await {
        // The daemon is locked and the key is unavailable, so the cluster cannot be notified.
        Err(failure) if force && failure.code.as_deref() == Some(code::LOCKED) => return Ok(()),
        status => status?,
    };
    if status.node_id.is_empty() {
        return Ok(());
    }
    let anyway = |failure: Failure, note: &str| {
        failure.fix("or uninstall regardless of the effect on the cluster: cluster uninstall --force").note(note)
    };
    let mut note = "Nothing was changed on that host.";
    if status.role == i32::from(pb::Role::ManagerNode) && !force {
        demote(&client, status.node_id).await.map_err(|failure| anyway(failure, note))?;
        note = "That host was demoted to a worker, but was not uninstalled.";
        await_demotion(&client).await.map_err(|failure| anyway(failure, note))?;
        tell(ReportLine::new(StepStatus::Ok, "manager", "demoted to a worker"));
    }
    let waiting = |work: &str| tell(ReportLine::new(StepStatus::Warn, "cluster", format!("waiting, because {work}")));
    let left = leave::leave(&client, force, leave::DEFAULT_TIMEOUT, &waiting).await;
    left.map_err(|failure| if failure.note.is_some() { failure } else { anyway(failure, note) })?;
    tell(ReportLine::new(StepStatus::Ok, "cluster", "left the cluster and removed this host's service containers"));
    Ok(())
}

/// Fails if the host is a node and `force` is not set, because without a daemon it cannot notify
/// the managers.
fn check_leave_without_daemon(force: bool) -> Result<(), Failure> {
    if force || !service::config()?.data_dir.join("identity.json").exists() {
        return Ok(());
    }
    let failure = Failure::new("E0101", "this host is a node, but cannot leave the cluster because its daemon is not running");
    let failure = failure.exit(Exit::Unavailable).fix("start the daemon: systemctl start cluster (without systemd: cluster daemon)");
    Err(failure
        .fix("or uninstall without notifying the cluster: cluster uninstall --force, then on a manager: cluster node rm --force HOST")
        .note("Nothing was changed on that host."))
}

/// Requests the node's demotion. The managers reject it if they would lose the quorum.
async fn demote(client: &Client, node: String) -> Result<(), Failure> {
    let request =
        pb::UpdateNodeRequest { reference: node, role: Some(pb::Role::WorkerNode.into()), request_id: request_id(), ..Default::default() };
    call_with_timeout(client.control().update_node(request)).await.map(drop)
}

async fn await_demotion(client: &Client) -> Result<(), Failure> {
    let begun = Instant::now();
    while call_with_timeout(client.local()?.status(pb::StatusRequest {})).await?.role == i32::from(pb::Role::ManagerNode) {
        if begun.elapsed() > DEMOTION_TIMEOUT {
            return Err(Failure::new("E0504", "timed out waiting for this host to be demoted")
                .exit(Exit::Timeout)
                .fix("check its status: cluster status"));
        }
        sleep(Duration::from_millis(100)).await;
    }
    Ok(())
}

/// Empties a directory, except for those of the subdirectories `kept` that have contents, and removes the
/// directory if nothing is left. Returns the subdirectories that were kept.
pub(crate) fn clear_dir_except<'k>(directory: &Path, kept: &[&'k str]) -> Result<Vec<&'k str>, Failure> {
    let has_files = |name: &&str| fs::read_dir(directory.join(name)).is_ok_and(|mut inside| inside.next().is_some());
    let kept = Vec::from_iter(kept.iter().copied().filter(has_files));
    for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
        if kept.iter().all(|name| entry.file_name() != *name) {
            remove_path(&entry.path())?;
        }
    }
    // This fails, harmlessly, if the directory is a mount point or not empty.
    let _ = fs::remove_dir(directory);
    Ok(kept)
}

/// Removes a file or directory, if it exists.
pub(crate) fn remove_path(path: &Path) -> Result<(), Failure> {
    let removed = if path.is_dir() && !path.is_symlink() { fs::remove_dir_all(path) } else { fs::remove_file(path) };
    match removed {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
            Err(Failure::new("E0206", format!("cannot remove {}: {error}", path.display())))
        }
        Ok(()) | Err(_) => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clearing_the_data_directory_keeps_only_volumes_and_backups() {
        let dir = tempfile::tempdir().unwrap();
        let data = dir.path().join("data");
        fs::create_dir_all(data.join("volumes/db")).unwrap();
        fs::create_dir_all(data.join("raft/log")).unwrap();
        fs::write(data.join("identity.json"), "{}").unwrap();
        fs::create_dir_all(data.join("backups/target")).unwrap();
        assert_eq!(clear_dir_except(&data, &KEPT_DIRS).unwrap(), KEPT_DIRS);
        assert_eq!(fs::read_dir(&data).unwrap().count(), 2);
        fs::remove_dir(data.join("backups/target")).unwrap();
        fs::remove_dir(data.join("volumes/db")).unwrap();
        assert!(clear_dir_except(&data, &KEPT_DIRS).unwrap().is_empty() && !data.exists());
    }
}
