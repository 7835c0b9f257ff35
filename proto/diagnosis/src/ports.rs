//! Refines a diagnosis with what a client has found out about the ports inside the containers.

use std::collections::{BTreeMap, BTreeSet};

use cluster_types::{Protocol, PublishMode, PublishedPort, Route, TaskId};

use crate::exits::with_change_step;
use crate::phrases::list;
use crate::traffic::{Entrance, entrances, port_name};
use crate::{Finding, FindingKind, Focus, ServiceFacts, Severity, Snapshot};

/// A port inside a container.
pub type Port = (u16, Protocol);

/// Whether a port accepts connections.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PortState {
    /// It accepts them.
    Open,
    /// Only processes in the container can connect.
    LoopbackOnly,
    /// Nothing listens on it.
    Closed,
    /// The check was not possible, for this reason.
    Unknown(String),
}

/// The result of checking the target ports of one task.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PortProbe {
    /// The task.
    pub task: TaskId,
    /// The state of each port that was checked.
    pub targets: BTreeMap<Port, PortState>,
    /// The ports on which the container listens, if its socket tables could be read.
    pub listening: Option<BTreeMap<Port, PortState>>,
    /// The ports that the image exposes, if they were looked up.
    pub exposed: BTreeSet<Port>,
}

/// Returns the container ports to which traffic is forwarded.
#[must_use]
pub fn target_ports(service: &ServiceFacts, focus: &Focus) -> BTreeSet<Port> {
    entrances(service, focus).into_iter().map(Entrance::target).collect()
}

/// Adds the results of some checks to the findings about a service.
pub fn refine(findings: &mut Vec<Finding>, snapshot: &Snapshot, (service, focus): (&ServiceFacts, &Focus), probes: &[PortProbe]) {
    let entrances = entrances(service, focus);
    let first_of_each = target_ports(service, focus).into_iter().filter_map(|target| entrances.iter().find(|it| it.target() == target));
    let closed = Vec::from_iter(first_of_each.filter_map(|entrance| closed_port(snapshot, service, *entrance, probes)));
    if !closed.is_empty() {
        findings.retain(|finding| !matches!(finding.kind, FindingKind::PortClosed | FindingKind::Healthy));
        findings.extend(closed);
        findings.sort_by_key(Finding::rank);
    }
    for healthy in findings.iter_mut().filter(|finding| finding.kind == FindingKind::Healthy) {
        healthy.evidence.extend(entrances.iter().map(|entrance| describe_check(snapshot, *entrance, probes)));
    }
}

/// Reports a target port on which a container accepts no connections from outside.
fn closed_port(snapshot: &Snapshot, service: &ServiceFacts, entrance: Entrance<'_>, probes: &[PortProbe]) -> Option<Finding> {
    let (target, port) = (entrance.target(), port_name(entrance.target()));
    let is_closed = |probe: &&PortProbe| matches!(probe.targets.get(&target), Some(PortState::Closed | PortState::LoopbackOnly));
    let probe = probes.iter().find(is_closed)?;
    let task = service.tasks().find(|task| task.id == probe.task)?;
    let (name, source) = (snapshot.task_name(service, task), entrance.name());
    let checked = format!("{name} has been running on {} for {}.", snapshot.hostname(task.node), snapshot.since(task.status.at));
    let report =
        |summary: String| Finding::new(FindingKind::PortClosed, Severity::Failing, service.name(), summary).with_evidence([checked]);
    if probe.targets.get(&target) == Some(&PortState::LoopbackOnly) {
        let summary =
            format!("{source} forwards to port {port}, but {name} listens on that port only on its loopback address (127.0.0.1).");
        return Some(with_change_step(report(summary), service, "make the program listen on 0.0.0.0", "--args ARGUMENTS"));
    }
    let ports_in = |state: PortState| -> Vec<Port> {
        let found = probe.listening.iter().flatten().filter(|(other, found)| other.1 == target.1 && **found == state);
        found.map(|(other, _)| *other).collect()
    };
    let (open, local) = (ports_in(PortState::Open), ports_in(PortState::LoopbackOnly));
    let exposed: Vec<Port> = probe.exposed.iter().copied().filter(|other| other.1 == target.1 && *other != target).collect();
    let names = |ports: &[Port]| format!("port{} {}", if ports.len() == 1 { "" } else { "s" }, list(ports.iter().copied().map(port_name)));
    let instead = match (open.as_slice(), exposed.as_slice()) {
        ([], []) => String::new(),
        ([], exposed) => format!("; the image exposes {}", names(exposed)),
        (open, _) => format!("; the container listens on {}", names(open)),
    };
    let mut finding = report(format!("{source} forwards to port {port}, but nothing listens on that port in {name}{instead}."))
        .with_evidence((!local.is_empty()).then(|| format!("It listens on {} only on its loopback address.", names(&local))));
    // If the container has no other listener, the program is more likely to be stuck than the port
    // to be wrong.
    if open.is_empty() && (probe.listening.is_some() || exposed.is_empty()) {
        finding = Finding { log_task: Some(task.id), ..finding }.with_logs_step();
    }
    let Some((number, _)) = open.first().or(exposed.first()).copied() else { return Some(finding) };
    Some(with_port_step(finding, service, entrance, number))
}

fn with_port_step(finding: Finding, service: &ServiceFacts, entrance: Entrance<'_>, port: u16) -> Finding {
    match entrance {
        Entrance::Route(Route { label: Some(_), .. }) => {
            let flags = format!("--label-add traefik.http.services.NAME.loadbalancer.server.port={port}");
            with_change_step(finding, service, &format!("set the Traefik label loadbalancer.server.port to {port}"), &flags)
        }
        Entrance::Route(route) => {
            // Middleware is left out, because it may hold credentials.
            let plain = Route { port: route.port, path: route.path.clone(), ..Route::new(route.scheme, &route.host) };
            let options = if plain == *route { "" } else { ",OTHER-OPTIONS" };
            let flags = format!("--route-add '{},port={port}{options}'", route.url());
            with_change_step(finding, service, &format!("set `port={port}` on the route"), &flags)
        }
        Entrance::Port(PublishedPort { target, published, protocol, mode, .. }) => {
            let (protocol, mode) = (protocol.as_str(), if *mode == PublishMode::Host { ",mode=host" } else { "" });
            let flags =
                format!("--publish-rm {target}/{protocol} --publish-add published={published},target={port},protocol={protocol}{mode}");
            with_change_step(finding, service, &format!("change the target port to {port}"), &flags)
        }
    }
}

fn describe_check(snapshot: &Snapshot, entrance: Entrance<'_>, probes: &[PortProbe]) -> String {
    let forwards = format!("{} forwards to port {}", entrance.name(), port_name(entrance.target()));
    match probes.iter().filter_map(|probe| probe.targets.get(&entrance.target())).min_by_key(|state| **state != PortState::Open) {
        Some(PortState::Open) => format!("{forwards}, which is open."),
        Some(PortState::Unknown(reason)) => format!("{forwards}, which could not be checked: {}.", snapshot.quote(reason)),
        _ => format!("{forwards}, which was not checked."),
    }
}
