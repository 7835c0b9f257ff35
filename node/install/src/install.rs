//! Installs a node: missing packages, the binary and its systemd unit. Then starts the daemon and
//! creates or joins the cluster.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use cluster_api::pb;
use cluster_client::{Failure, call_without_timeout};
use cluster_host::needrestart;
use cluster_host::socket::GROUP;
use futures::StreamExt as _;
use nix::unistd::Group;

use crate::undo_log::{Change, UndoLog};
use crate::{Reporter, check, service};
use cluster_client::setup::sha256_hex;
use cluster_client::setup::{BINARY_PATH, HostState, ReportLine, STAGED_BINARY_PATH, SetupRole, StepStatus};

/// The paths that the daemon creates.
const DAEMON_PATHS: [&str; 3] = ["/var/lib/cluster", "/run/cluster", service::LOG_PATH];
/// The path at which the Debian package installs the unit.
const PACKAGED_UNIT_PATH: &str = "/lib/systemd/system/cluster.service";

/// The SHA-256 digests of the systemd unit files that earlier releases installed.
/// `deploy/debian/postinst` has the same list.
const RELEASED_UNITS: [&str; 2] = [
    "491eb0ca1993e56f74ba36c237ff459fc5dc78b41583fdec6ff3b20c64be94b0",
    "92a830972a79650d1c19c23764d44504b31afe4fdc32b8fd55aae3ceb4521f14",
];

/// Installs the daemon and makes this host a node.
pub(crate) async fn install_and_join(part: SetupRole, begun: &mut UndoLog, tell: Reporter<'_>) -> Result<HostState, Failure> {
    install_packages(begun, tell).await?;
    create_group(begun, tell).await;
    start(begun, tell).await?;
    let host_state = check::host_state(&part).await?;
    if !host_state.node.is_empty() {
        return Ok(host_state);
    }
    begun.record(Change::Joined);
    let client = service::client().await?;
    match part {
        SetupRole::First(first) => {
            let made = call_without_timeout(client.local()?.init(pb::InitRequest::from(first))).await?;
            let pb::InitResponse { cluster_name: cluster, node_id: node, advertise_address: address, advertise_reason: reason, .. } = made;
            Ok(HostState { node, cluster, address, reason, unlock_key: made.unlock_key, ..host_state })
        }
        SetupRole::Further { token, address, advertise, .. } => {
            let request = pb::JoinRequest { token, address, advertise_address: advertise };
            let mut checks = client.local()?.join(request).await?.into_inner();
            while let Some(told) = checks.next().await {
                let told = told?;
                if !told.node_id.is_empty() {
                    return Ok(HostState { node: told.node_id, ..host_state });
                }
            }
            Err(Failure::new("E0503", "the daemon closed the join request without a result"))
        }
    }
}

/// Installs the packages that `check` found missing.
async fn install_packages(begun: &mut UndoLog, tell: Reporter<'_>) -> Result<(), Failure> {
    let missing = check::missing_packages();
    if missing.is_empty() {
        return Ok(());
    }
    let fix = format!("install the packages on the host, then run the command again: apt-get install {}", missing.join(" "));
    match apt_install(&missing, begun).await {
        Ok(new) => tell(ReportLine::new(StepStatus::Ok, "packages", format!("installed: {}", new.join(" ")))),
        Err(failure) if check::lacks_nft() => return Err(failure.fix(fix)),
        // This is only a warning, because a host without internet access does not need public CA
        // certificates.
        Err(failure) => {
            tell(ReportLine::new(StepStatus::Warn, "packages", format!("{}: public registries need {}", failure.what, missing.join(" "))))
        }
    }
    Ok(())
}

/// Installs `packages` and returns those that are new, including dependencies.
async fn apt_install(packages: &[&str], begun: &mut UndoLog) -> Result<Vec<String>, Failure> {
    let install =
        |flags: &[&'static str]| [&["install", "--no-install-recommends", "-o", "DPkg::Lock::Timeout=300"], flags, packages].concat();
    service::run("apt-get", &["update", "--quiet"]).await?;
    let plan = service::run("apt-get", &install(&["--simulate"])).await?;
    let new = new_packages(&String::from_utf8_lossy(&plan.stdout));
    begun.record(Change::Packages(new.clone()));
    service::run("apt-get", &install(&["--yes", "--quiet"])).await.map(|_| new)
}

/// Creates the group whose members may use the daemon's socket, as the package does.
async fn create_group(begun: &mut UndoLog, tell: Reporter<'_>) {
    if Group::from_name(GROUP).is_ok_and(|group| group.is_some()) {
        return;
    }
    match service::run("groupadd", &["--system", GROUP]).await {
        Ok(_) => {
            begun.record(Change::Group);
            tell(ReportLine::new(StepStatus::Ok, "group", format!("{GROUP}: members of this group can use the daemon")));
        }
        Err(failure) => tell(ReportLine::new(StepStatus::Warn, "group", format!("{}: only root can use the daemon", failure.what))),
    }
}

/// Returns whether the systemd unit file must be written. That is the case if the host has no unit
/// file, or has an unmodified one from an earlier release.
fn needs_unit() -> bool {
    match fs::read(service::UNIT_PATH) {
        Ok(unit) => RELEASED_UNITS.contains(&sha256_hex(&unit).as_str()),
        Err(_) => !Path::new(PACKAGED_UNIT_PATH).exists(),
    }
}

/// Returns the newly installed packages in the output of `apt-get --simulate`. Upgraded packages,
/// which are listed with their old version in brackets, are skipped.
fn new_packages(plan: &str) -> Vec<String> {
    let installed = plan.lines().filter_map(|line| line.strip_prefix("Inst "));
    installed.filter_map(|rest| rest.split_once(' ')).filter(|(_, rest)| !rest.starts_with('[')).map(|(name, _)| name.to_owned()).collect()
}

/// Installs the binary and the unit, then starts or restarts the daemon.
async fn start(begun: &mut UndoLog, tell: Reporter<'_>) -> Result<(), Failure> {
    let runs = service::daemon_pid().await;
    let is_new = Path::new(STAGED_BINARY_PATH).exists();
    if runs.is_some() && is_new {
        begun.record(Change::Restarted);
    }
    if runs.is_none() {
        let is_empty = |path: &PathBuf| fs::read_dir(path).map_or(!path.exists(), |mut inside| inside.next().is_none());
        DAEMON_PATHS.into_iter().map(PathBuf::from).filter(is_empty).for_each(|path| begun.record(Change::Created(path)));
    }
    if is_new {
        begun.install_file(Path::new(STAGED_BINARY_PATH), Path::new(BINARY_PATH))?;
        tell(ReportLine::new(StepStatus::Ok, "program", BINARY_PATH));
    }
    let units = Path::new(service::UNIT_PATH);
    if service::has_systemd() && needs_unit() {
        let fresh = units.with_extension("new");
        fs::write(&fresh, service::UNIT_TEXT)?;
        fs::set_permissions(&fresh, Permissions::from_mode(0o644))?;
        begun.install_file(&fresh, units)?;
        tell(ReportLine::new(StepStatus::Ok, "unit", service::UNIT_PATH));
    }
    if needrestart::install()? {
        begun.record(Change::RestartExemption);
    }
    let how = match (runs, is_new) {
        (Some(_), false) => return Ok(()),
        (Some(_), true) => service::restart().await?,
        (None, _) => {
            begun.record(Change::Started);
            service::start().await?
        }
    };
    tell(ReportLine::new(StepStatus::Ok, "daemon", how));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_newly_installed_packages_are_removed() {
        let plan = "Reading package lists...\nInst libnftables1 (1.0.6-2 Debian:12/stable [amd64])\nInst libc6 [2.36-9] (2.36-10 Debian:12/stable [amd64])\n\
                    Inst nftables (1.0.6-2 Debian:12/stable [amd64])\nConf nftables (1.0.6-2 Debian:12/stable [amd64])\n";
        assert_eq!(new_packages(plan), ["libnftables1", "nftables"]);
    }
}
