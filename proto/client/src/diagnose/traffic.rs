//! Diagnoses the way from a client to a service's containers: the nodes' networks, the published
//! ports, the routes and their certificates, and the ports on which the containers listen.

use std::collections::{BTreeMap, BTreeSet};

use cluster_types::{Node, NodeState, Protocol, PublishMode, PublishedPort, Route};

use super::exits::with_change_step;
use super::phrases::list;
use super::sockets::{Port, PortProbe, PortState};
use super::{Finding, FindingKind, Focus, Severity, Snapshot};
use crate::ServiceView;

/// A route or a published port.
#[derive(Clone, Copy)]
enum Entrance<'a> {
    Route(&'a Route),
    Port(&'a PublishedPort),
}

impl Entrance<'_> {
    fn target(self) -> Port {
        match self {
            Self::Route(route) => (route.port, Protocol::Tcp),
            Self::Port(port) => (port.target, port.protocol),
        }
    }

    fn name(self) -> String {
        match self {
            Self::Route(route) => format!("The route {}", route.name()),
            Self::Port(port) if port.published == 0 => "An automatically published port".to_owned(),
            Self::Port(port) => format!("The published port {}", port_name((port.published, port.protocol))),
        }
    }
}

fn port_name((number, protocol): Port) -> String {
    if protocol == Protocol::Tcp { number.to_string() } else { format!("{number}/{}", protocol.as_str()) }
}

/// Returns a service's published ports, with the numbers that were assigned to its ingress ports.
pub(super) fn published_ports(service: &ServiceView) -> impl Iterator<Item = &PublishedPort> {
    service.service.endpoint.ports.iter().filter(|port| port.mode == PublishMode::Ingress).chain(service.spec().host_ports())
}

fn entrances<'a>(service: &'a ServiceView, focus: &'a Focus) -> Vec<Entrance<'a>> {
    match focus {
        Focus::Route(route) => vec![Entrance::Route(route)],
        Focus::Port(port) => vec![Entrance::Port(port)],
        Focus::Service | Focus::Task(_) => {
            service.spec().routes.iter().map(Entrance::Route).chain(published_ports(service).map(Entrance::Port)).collect()
        }
    }
}

/// Returns the container ports to which traffic is forwarded.
pub(super) fn target_ports(service: &ServiceView, focus: &Focus) -> BTreeSet<Port> {
    entrances(service, focus).into_iter().map(Entrance::target).collect()
}

pub(super) fn findings(snapshot: &Snapshot, service: &ServiceView, focus: &Focus) -> Vec<Finding> {
    let (name, entrances) = (service.name(), entrances(service, focus));
    let mut findings = node_problems(snapshot, service, focus, &entrances);
    findings.extend(target_ports(service, focus).into_iter().filter_map(|target| {
        let entrance = entrances.iter().find(|entrance| entrance.target() == target)?;
        closed_port(snapshot, service, *entrance)
    }));
    if matches!(focus, Focus::Task(_)) {
        return findings;
    }
    findings.extend(service.service.endpoint.error.iter().map(|error| {
        let summary = format!("{name} is missing an address or a port: {}.", snapshot.quote(error));
        Finding::new(FindingKind::PortConflict, Severity::Failing, name, summary).with_step("check the ports in use", "cluster service ls")
    }));
    findings.extend(entrances.iter().filter_map(|entrance| match entrance {
        Entrance::Route(route) => blocked_route(snapshot, service, route),
        Entrance::Port(port) => port_conflict(snapshot, service, port),
    }));
    if *focus == Focus::Service {
        findings.extend(unapplied_labels(snapshot, service));
    }
    if !snapshot.ejections.is_empty() && !findings.iter().any(|finding| finding.kind == FindingKind::PortClosed) {
        let finding = Finding::new(FindingKind::RouteBlocked, Severity::Failing, name, format!("Recent requests to {name} have failed."));
        let finding = finding.with_evidence(snapshot.ejections.iter().map(|line| format!("Reported {line}.")));
        findings.push(finding.with_step("read the access log", format!("cluster logs --access-log {name}")).with_logs_step());
    }
    findings
}

/// Reports network failures on the nodes that run the tasks, and any problem on the nodes that serve
/// the routes. Nodes with the same problem share a finding.
fn node_problems(snapshot: &Snapshot, service: &ServiceView, focus: &Focus, entrances: &[Entrance<'_>]) -> Vec<Finding> {
    let only_task = if let Focus::Task(id) = focus { Some(*id) } else { None };
    let tasks = snapshot.tasks_of(service).filter(|task| task.should_run() && task.holds_resources());
    let hosts: BTreeSet<_> = tasks.filter(|task| only_task.is_none_or(|id| id == task.id)).filter_map(|task| task.node).collect();
    let has_routes = only_task.is_none() && entrances.iter().any(|entrance| matches!(entrance, Entrance::Route(_)));
    let mut problems: BTreeMap<(FindingKind, &str), Vec<&str>> = BTreeMap::new();
    for node in live_nodes(snapshot) {
        let problem = match (node.network_fault(), node.network.trouble.as_deref()) {
            (Some(fault), _) if hosts.contains(&node.id) => (FindingKind::NetworkFailure, fault),
            (_, Some(trouble)) if has_routes && node.spec.serves_routes() => {
                (if trouble.starts_with("port ") { FindingKind::PortConflict } else { FindingKind::RouteBlocked }, trouble)
            }
            _ => continue,
        };
        problems.entry(problem).or_default().push(&node.description.hostname);
    }
    let describe = |((kind, problem), hosts): ((FindingKind, &str), Vec<&str>)| {
        let (name, problem, first) = (service.name(), snapshot.quote(problem), hosts[0]);
        let summary = match kind {
            FindingKind::NetworkFailure => format!("{name} runs on {}, where the network is failing: {problem}.", list(&hosts)),
            _ => format!("The routes of {name} have a problem on {}: {problem}.", list(&hosts)),
        };
        let finding = Finding::new(kind, Severity::Failing, name, summary).with_step("check the node", format!("cluster doctor {first}"));
        match kind {
            FindingKind::NetworkFailure => {
                finding.with_step("or move its tasks", format!("cluster node update --availability drain {first}"))
            }
            _ => finding,
        }
    };
    problems.into_iter().map(describe).collect()
}

/// Returns the nodes whose reports are current.
fn live_nodes(snapshot: &Snapshot) -> impl Iterator<Item = &Node> {
    snapshot.nodes.values().map(|view| &view.node).filter(|node| node.status.state != NodeState::Down)
}

fn port_conflict(snapshot: &Snapshot, service: &ServiceView, port: &PublishedPort) -> Option<Finding> {
    let has_conflict =
        |node: &&Node| port.mode == PublishMode::Ingress && node.network.conflicts.contains(&(port.published, port.protocol));
    if let Some((node, held)) =
        live_nodes(snapshot).filter(has_conflict).find_map(|node| Some((node, node.description.standalone.conflict(port)?)))
    {
        let (name, host, container) = (service.name(), &node.description.hostname, &held.container);
        let summary =
            format!("{} of {name} is not open on {host}: the standalone container {container} publishes it.", Entrance::Port(port).name());
        let finding = Finding::new(FindingKind::PortConflict, Severity::Failing, name, summary);
        return Some(finding.with_step(format!("stop that container on {host}"), format!("docker stop {container}")));
    }
    let hosts: Vec<&str> = live_nodes(snapshot).filter(has_conflict).map(|node| node.description.hostname.as_str()).collect();
    let (first, name) = (hosts.first()?, service.name());
    let summary = format!("{} of {name} is not open on {}: another program is using it.", Entrance::Port(port).name(), list(&hosts));
    let finding = Finding::new(FindingKind::PortConflict, Severity::Failing, name, summary)
        .with_evidence(["The port is published there once it has been free for one minute.".to_owned()]);
    Some(finding.with_step(format!("find that program on {first}, and stop it"), format!("ss -lnp 'sport = :{}'", port.published)))
}

/// Reports the obstacles that the managers list for a route, other than the lack of ready replicas,
/// which has its own findings.
fn blocked_route(snapshot: &Snapshot, service: &ServiceView, route: &Route) -> Option<Finding> {
    let prefix = format!("{}: ", route.name());
    let status = snapshot.route_status.iter().find_map(|line| line.strip_prefix(&prefix))?;
    // Older managers write "leads to port".
    let is_obstacle =
        |part: &&str| !part.starts_with("forwards to port") && !part.starts_with("leads to port") && !part.contains("cluster service ps");
    let obstacles = snapshot.quote(&status.split("; ").filter(is_obstacle).collect::<Vec<_>>().join("; "));
    if obstacles.is_empty() {
        return None;
    }
    let severity =
        if obstacles.ends_with("an order is in progress") && !obstacles.contains("; ") { Severity::Waiting } else { Severity::Failing };
    let summary = format!("The route {} of {} has a problem: {obstacles}.", route.name(), service.name());
    let report = |kind| Finding::new(kind, severity, service.name(), summary);
    Some(match obstacles.contains("certificate") {
        true => report(FindingKind::Certificate).with_step("check the certificates", "cluster certificate ls"),
        false => report(FindingKind::RouteBlocked).with_step("check the routes", "cluster route ls"),
    })
}

/// Reports the managers' status lines that belong to no route or node. They describe Traefik labels
/// that did not result in a route.
fn unapplied_labels(snapshot: &Snapshot, service: &ServiceView) -> Option<Finding> {
    let is_of_route = |line: &str| service.spec().routes.iter().any(|route| line.starts_with(&format!("{}: ", route.name())));
    let is_repeated = |line: &str| snapshot.route_status.iter().any(|other| is_of_route(other) && other.contains(line));
    let mut lines = snapshot.route_status.iter().filter(|line| !line.starts_with("on ") && !is_repeated(line));
    let (name, first) = (service.name(), snapshot.quote(lines.next()?));
    let finding =
        Finding::new(FindingKind::RouteBlocked, Severity::Failing, name, format!("A label of {name} cannot be applied: {first}."));
    Some(finding.with_evidence(lines.cloned()).with_step("check the routes", "cluster route ls"))
}

/// Reports a target port on which a container accepts no connections from outside.
fn closed_port(snapshot: &Snapshot, service: &ServiceView, entrance: Entrance<'_>) -> Option<Finding> {
    let (target, port) = (entrance.target(), port_name(entrance.target()));
    let is_closed = |probe: &&PortProbe| matches!(probe.targets.get(&target), Some(PortState::Closed | PortState::LoopbackOnly));
    let probe = snapshot.probes.iter().find(is_closed)?;
    let task = snapshot.tasks_of(service).find(|task| task.id == probe.task)?;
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

fn with_port_step(finding: Finding, service: &ServiceView, entrance: Entrance<'_>, port: u16) -> Finding {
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

/// Adds the result of each port check to the finding of a healthy service.
pub(super) fn describe_working(finding: Finding, snapshot: &Snapshot, service: &ServiceView, focus: &Focus) -> Finding {
    let describe = |entrance: Entrance<'_>| {
        let forwards = format!("{} forwards to port {}", entrance.name(), port_name(entrance.target()));
        let states = snapshot.probes.iter().filter_map(|probe| probe.targets.get(&entrance.target()));
        match states.min_by_key(|state| **state != PortState::Open) {
            Some(PortState::Open) => format!("{forwards}, which is open."),
            Some(PortState::Unknown(reason)) => format!("{forwards}, which could not be checked: {}.", snapshot.quote(reason)),
            _ => format!("{forwards}, which was not checked."),
        }
    };
    let is_running = finding.kind == FindingKind::Healthy;
    finding.with_evidence(entrances(service, focus).into_iter().filter(|_| is_running).map(describe))
}
