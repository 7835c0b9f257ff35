//! The checks of `cluster doctor`: the host's requirements, the session with the managers, the clock
//! and the network.

use cluster_api::pb;
use cluster_network::health::{Check, Outcome};
use cluster_runtime::confinement::{self, HostSupport, Support};
use cluster_types::NetworkPart;
use cluster_types::confinement::DEFAULT_PROFILE;
use cluster_types::{ClockOffset, NodeNetwork, REGISTRY_PORT, Timestamp};

use crate::containers::Containers;
use cluster_host::DaemonConfig;
use cluster_host::error::DaemonError;
use cluster_host::requirements;

/// The ports of HTTP routes.
const ROUTE_PORTS: [u16; 2] = [80, 443];
/// The maximum number of paths that are shown. `node inspect` shows the others.
const MAX_PATHS: usize = 32;

/// Runs all checks. `status` is the daemon's current status.
pub(crate) async fn diagnose(config: &DaemonConfig, containers: &Containers, status: pb::StatusResponse) -> pb::DiagnoseResponse {
    let mut checks = vec![session(&status)];
    checks.extend(clock(&status, Timestamp::from_unix(std::time::UNIX_EPOCH.elapsed().unwrap_or_default())));
    match &containers.network {
        Some(network) => {
            checks.insert(0, host_requirements().await);
            checks.insert(1, confinement(confinement::host_support(true).await));
            let ports = [[config.listen.port(), REGISTRY_PORT], ROUTE_PORTS].concat();
            checks.extend(network.diagnose(&ports).await);
            checks.extend(tunnels(network).await);
            checks.extend(port_conflicts(&containers.data_path.report().borrow(), &containers.data_path.problems()));
        }
        None => checks.push(Check::new("network", Outcome::Skipped, "this daemon uses the fake runtime")),
    }
    pb::DiagnoseResponse { hostname: status.hostname, checks: checks.into_iter().map(message).collect() }
}

async fn host_requirements() -> Check {
    match requirements::check().await {
        Ok(()) => Check::new("host", Outcome::Passed, "the kernel and the installed programs support containers"),
        Err(DaemonError::MissingRequirement { what, fix }) => {
            Check::new("host", Outcome::Failed, format!("this host lacks {what}")).fix(fix)
        }
        Err(error) => Check::new("host", Outcome::Failed, error.to_string()),
    }
}

fn confinement(HostSupport { apparmor, selinux }: HostSupport) -> Check {
    let check = |outcome, detail: String| Check::new("confinement", outcome, detail);
    match (apparmor, selinux) {
        (_, Support::Ready(policy)) if policy.is_enforcing => {
            check(Outcome::Passed, format!("new containers get their own SELinux labels, of the type {}", policy.process_type))
        }
        (_, Support::Ready(_)) => {
            check(Outcome::Warning, "SELinux is permissive, so it does not confine containers".to_owned()).fix("enforce it: setenforce 1")
        }
        (_, Support::Unusable(reason)) => check(Outcome::Warning, format!("SELinux is active, but containers get no labels: {reason}"))
            .fix("install the package container-selinux or policycoreutils, and run this command again"),
        (Support::Ready(_), _) => check(Outcome::Passed, format!("new containers get the AppArmor profile {DEFAULT_PROFILE}")),
        (Support::Unusable(reason), _) => check(Outcome::Warning, format!("AppArmor is active, but containers get no profile: {reason}"))
            .fix("install the package apparmor, and run this command again"),
        (Support::Inactive, Support::Inactive) => check(Outcome::Skipped, "this host uses neither AppArmor nor SELinux".to_owned()),
    }
}

fn session(status: &pb::StatusResponse) -> Check {
    if status.node_id.is_empty() {
        return Check::new("session", Outcome::Skipped, "this host is not in a cluster, so its network is not checked");
    }
    if status.session_open {
        return Check::new("session", Outcome::Passed, format!("connected to the manager at {}", status.leader_address));
    }
    Check::new("session", Outcome::Failed, format!("not connected to a manager: {}", status.last_error))
        .fix(format!("make sure that a majority of the managers is running and reachable: {}", status.manager_addresses.join(", ")))
}

fn clock(status: &pb::StatusResponse, wall: Timestamp) -> Option<Check> {
    let failed = |detail: String| Check::new("clock", Outcome::Failed, detail).fix("synchronize the clock: timedatectl set-ntp true");
    let expired = ClockOffset::between(wall, Timestamp(status.certificate_expires_ms));
    Some(match status.clock_offset_ms.map(ClockOffset) {
        _ if status.node_id.is_empty() => return None,
        Some(offset) if offset.is_significant() => failed(format!("this host's clock is {offset} the cluster's time")),
        Some(_) => Check::new("clock", Outcome::Passed, "this host's clock agrees with the cluster's time"),
        // Such a clock prevents the session in which it would be measured.
        None if status.certificate_expires_ms > 0 && expired.0 > 0 => {
            failed(format!("this host's clock is {expired} the expiry of its certificate, and may be wrong"))
        }
        None => Check::new("clock", Outcome::Skipped, "no leader has compared this host's clock with the cluster's time"),
    })
}

/// Describes the encryption and the path to each peer, starting with the peers that have none.
async fn tunnels(network: &cluster_network::HostNetwork) -> Vec<Check> {
    let own = cluster_network::rules::desired::own_view(&network.view()).copied();
    let Some(port) = own.filter(|own| own.sending_generation().is_some()).map(|own| own.overlay_port()) else { return Vec::new() };
    let place = if cluster_network::wireguard::is_in_kernel() { "in the kernel" } else { "in user space, because the kernel lacks it" };
    let mut paths = network.paths().await;
    paths.sort_by_key(|path| path.kind.is_some() || path.is_down);
    let paths = paths.into_iter().take(MAX_PATHS).map(|path| {
        let detail = crate::data_path::path_message(path.clone()).to_string();
        match (path.kind, path.is_down) {
            (Some(_), _) => Check::new("path", Outcome::Passed, detail),
            (None, true) => Check::new("path", Outcome::Skipped, format!("{detail}, because the node is down")),
            (None, false) => {
                Check::new("path", Outcome::Warning, detail).fix(format!("open UDP port {port} between this host and {}", path.hostname))
            }
        }
    });
    [Check::new("encryption", Outcome::Passed, format!("WireGuard uses UDP port {port} and runs {place}"))]
        .into_iter()
        .chain(paths)
        .collect()
}

/// Returns a check result for each required port that another program uses.
fn port_conflicts(report: &NodeNetwork, problems: &[(NetworkPart, String)]) -> Vec<Check> {
    let published =
        report.conflicts.iter().map(|(port, protocol)| format!("another program uses the published port {port}/{}", protocol.as_str()));
    let of =
        |is_selected: fn(NetworkPart) -> bool| problems.iter().filter(move |(part, _)| is_selected(*part)).map(|(_, text)| text.clone());
    let warnings = published.chain(of(NetworkPart::is_router)).map(|text| (Outcome::Warning, text));
    let failures = of(|part| part == NetworkPart::Dns).map(|text| (Outcome::Failed, text));
    let check = |(outcome, detail)| Check::new("ports", outcome, detail).fix("find the program that uses the port: ss -lntup");
    failures.chain(warnings).map(check).collect()
}

fn message(Check { name, outcome, detail, fixes }: Check) -> pb::HostCheck {
    let outcome = match outcome {
        Outcome::Passed => pb::CheckOutcome::Passed,
        Outcome::Skipped => pb::CheckOutcome::Skipped,
        Outcome::Warning => pb::CheckOutcome::Warning,
        Outcome::Failed => pb::CheckOutcome::Failed,
    };
    pb::HostCheck { name: name.to_owned(), outcome: outcome.into(), detail, fixes }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_taken_dns_port_is_a_failure_and_other_taken_ports_are_warnings() {
        let problems = [NetworkPart::Dns, NetworkPart::DataPath, NetworkPart::RouterPort].map(|part| (part, "in use".to_owned()));
        let report = NodeNetwork { conflicts: vec![(8080, cluster_types::Protocol::Tcp)], ..NodeNetwork::default() };
        let outcomes: Vec<Outcome> = port_conflicts(&report, &problems).iter().map(|check| check.outcome).collect();
        assert_eq!(outcomes, [Outcome::Failed, Outcome::Warning, Outcome::Warning]);
    }
}
